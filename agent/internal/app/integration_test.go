package app

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/docker/dockertest"
	"github.com/beckon-fleet/beckon/agent/internal/process"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == "supervise" {
		if err := process.Supervise(os.Args[2], slog.Default()); err != nil {
			panic(err)
		}
		return
	}
	m.Run()
}

// newRealFixture returns a node with real runtimes, and the test workload as an
// image and an archive.
func newRealFixture(t *testing.T) (f *fixture, image string) {
	engine := dockertest.Engine(t)
	f = &fixture{t: t, dir: t.TempDir(), nodeID: "node_1", images: engine}
	f.must(nil, errors.Join(os.Chmod(filepath.Dir(f.dir), 0o711), os.Chmod(f.dir, 0o711)))
	f.runtimes = map[api.Runtime]workload.Runtime{
		api.RuntimeDocker:  engine,
		api.RuntimeProcess: process.NewRuntime(process.New(process.Config{Dir: f.path("processes")})),
	}
	image, archive := dockertest.Image(t)
	data, err := os.ReadFile(archive)
	f.must(nil, err)
	f.archive = data
	f.boot()
	t.Cleanup(func() {
		defer f.shutDown()
		f.must(f.Remove(f.ctx, api.RemovePayload{App: "shop", Volumes: true}))
	})
	return f, image
}

// An app keeps its address while it moves between runtimes and deploys fail.
func TestDeploySwitchesRuntime(t *testing.T) {
	testenv.SkipUnlessFull(t)
	f, image := newRealFixture(t)
	spec := func(runtime api.Runtime, args ...string) api.AppSpec {
		s := api.Service{
			Ports: []api.Port{{Target: 8080, HostIP: "127.0.0.1"}}, Readiness: &api.Readiness{HTTP: "/"},
			Env: map[string]string{"TEXT": string(runtime)}, Restart: api.RestartAlways,
		}
		if runtime == api.RuntimeDocker {
			s.Image, s.PullPolicy, s.Command, s.Env["PORT"] = image, api.PullNever, args, "8080"
		} else {
			s.Archive, s.Command = f.archiveRef(), append([]string{"./program"}, args...)
		}
		return webOnlySpec(s)
	}
	var address string
	for i, runtime := range []api.Runtime{api.RuntimeProcess, api.RuntimeDocker, api.RuntimeProcess} {
		revision := int64(2*i + 1)
		result, err := f.deploy(revision, spec(runtime, "serve"))
		f.must(nil, err)
		address = cmp.Or(address, result.Instances[0].Ports[0].Address())
		_, err = f.deploy(revision+1, spec(runtime, "echo", "broken", "exit", "3"))
		f.wantText(err, "exited with code 3", fmt.Sprint("restored revision ", revision), "\nbroken")
		f.must(f.Restart(f.command(fmt.Sprint("restart", i)), servicesPayload()))

		res, err := http.Get("http://" + address)
		f.must(nil, err)
		body, err := io.ReadAll(res.Body)
		f.must(nil, errors.Join(err, res.Body.Close()))
		f.wantText(string(body), string(runtime))
		if all, err := f.Instances(f.ctx, "shop"); err != nil || len(all) != 1 {
			t.Errorf("Instances() = %+v, %v, want one", all, err)
		}
	}

	// If another process binds the automatic port, the next deploy assigns a new port.
	f.must(f.Stop(f.ctx, servicesPayload()))
	listener, err := net.Listen("tcp", address)
	f.must(nil, err)
	defer listener.Close()
	_, err = f.Start(f.command("start"), servicesPayload())
	f.wantText(err, "in use")
	f.must(f.deploy(7, spec(api.RuntimeProcess, "serve")))
}
