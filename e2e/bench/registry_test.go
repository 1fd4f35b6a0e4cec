package bench

import (
	"archive/tar"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// startDockerRegistry starts Debian's docker-registry with plain HTTP, and returns
// its address on the node's network.
func startDockerRegistry(b *testing.B, bed *testbed.Testbed) string {
	_, port, _ := net.SplitHostPort(proc.FreeAddr(b))
	dir, address := b.TempDir(), net.JoinHostPort(bed.Engine.Network.GatewayIP, port)
	bed.Write("registry.yaml", fmt.Sprintf(
		"{version: 0.1, log: {level: error}, storage: {filesystem: {rootdirectory: %s}}, http: {addr: %q}}", dir, address))
	p, err := proc.Start(proc.Spec{
		Name: "registry", LogDir: dir, Env: proc.Environ(),
		Path: "docker-registry", Args: []string{"serve", filepath.Join(bed.Dir, "registry.yaml")},
	})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(p.Kill)
	wait.For(b, "docker-registry", func() error {
		res, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get("http://" + address + "/v2/")
		if err == nil {
			res.Body.Close()
		}
		return err
	})
	return address
}

// importRandomImage creates an image whose only layer holds BusyBox and random data.
func importRandomImage(b *testing.B, e *engine.Engine, name string, size int64) {
	path := filepath.Join(b.TempDir(), "rootfs.tar")
	defer os.Remove(path)
	f, err := os.Create(path)
	if err != nil {
		b.Fatal(err)
	}
	defer f.Close()
	rootfs, err := os.ReadFile(e.RootFS(engine.Image{}))
	if err != nil {
		b.Fatal(err)
	}
	w := tar.NewWriter(f)
	if err = w.WriteHeader(&tar.Header{Name: "noise", Size: size, Mode: 0o644}); err == nil {
		_, err = io.CopyN(w, rand.Reader, size)
	}
	if err == nil {
		err = w.Flush()
	}
	if err == nil {
		_, err = f.Write(rootfs)
	}
	if err != nil {
		b.Fatal(err)
	}
	e.Docker("import", "--change", `CMD ["/bin/sh", "-c", "trap exit TERM; /bin/sleep 86400 & wait"]`, path, name)
}

// BenchmarkRegistryPull times a deploy of an image that the node pulls through the
// agent, until its container is created. The baseline is "docker pull" alone, from
// Debian's docker-registry over plain HTTP. Every pull has a new image, so nothing is
// cached. The benchmark also compares peak memory after a small and a large image.
func BenchmarkRegistryPull(b *testing.B) {
	const rounds, small, large = 5, 20e6, 200e6
	bed := testbed.New(b, binaries.Dir(b), engine.Docker)
	bed.Env = []string{"DOCKER_HOST=" + bed.Engine.Host}
	baselineImage := startDockerRegistry(b, bed) + "/noise:latest"
	viaAgent := func(app string, size int64) float64 {
		importRandomImage(b, bed.Engine, app, size)
		bed.Beckon("image", "push", app)
		bed.Engine.Docker("rmi", app)
		bed.Beckon("app", "put", app, "--image", "beckon.internal/"+app)
		start := time.Now()
		bed.Beckon("deploy", app)
		created, err := time.Parse(time.RFC3339Nano,
			strings.TrimSpace(bed.Engine.Docker("inspect", "--format", "{{.Created}}", bed.Container(app, app))))
		if err != nil {
			b.Fatal(err)
		}
		return created.Sub(start).Seconds()
	}
	direct := func() float64 {
		importRandomImage(b, bed.Engine, baselineImage, large)
		bed.Engine.Docker("push", baselineImage)
		bed.Engine.Docker("rmi", baselineImage)
		start := time.Now()
		bed.Engine.Docker("pull", baselineImage)
		return time.Since(start).Seconds()
	}
	agentPID, serverPID := strconv.Itoa(bed.Node.Process.PID()), strconv.Itoa(bed.Server.ServerProcess.PID())
	viaAgent("small", small)
	agentSmall, serverSmall := peakMiB(b, agentPID), peakMiB(b, serverPID)
	var pulls, baselines []float64
	for i := range rounds {
		pulls, baselines = append(pulls, viaAgent(fmt.Sprint("large-", i), large)), append(baselines, direct())
	}
	b.Logf("through the agent: %.2f s; docker-registry: %.2f s", pulls, baselines)
	median := func(seconds []float64) float64 { return slices.Sorted(slices.Values(seconds))[rounds/2] }
	results.add(b, result{
		name: "Pull a 200 MB image through the agent (median)", unit: "s", metric: "s/pull",
		value: median(pulls), baseline: median(baselines), baselineName: "docker pull from docker-registry", target: 1.5,
	}, result{
		name: "Peak agent memory with 200 MB images", unit: "MiB", metric: "agent-MiB",
		value: peakMiB(b, agentPID), baseline: agentSmall, baselineName: "the same with a 20 MB image",
	}, result{
		name: "Peak server memory with 200 MB images", unit: "MiB", metric: "server-MiB",
		value: peakMiB(b, serverPID), baseline: serverSmall, baselineName: "the same with a 20 MB image",
	})
}
