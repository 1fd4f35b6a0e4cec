package docker

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/distribution/reference"
)

func TestNewValidatesHost(t *testing.T) {
	for _, host := range []string{"nonsense", "ssh://root@example.com", "unix://", "npipe:////./pipe/docker_engine"} {
		if _, err := New(Config{Host: host}); err == nil || !strings.Contains(err.Error(), "DOCKER_HOST") {
			t.Errorf("New(%q) = %v, want an error that mentions DOCKER_HOST", host, err)
		}
	}
	t.Setenv("DOCKER_HOST", "unix:///nowhere/docker.sock")
	d, err := New(Config{})
	if err != nil {
		t.Fatal(err)
	}
	_, err = d.Version(t.Context())
	if !errors.Is(err, Absent) || !strings.Contains(err.Error(), "/nowhere/docker.sock") {
		t.Errorf("Version() = %v, want Absent for the socket in DOCKER_HOST", err)
	}
}

func TestDialError(t *testing.T) {
	d := &Driver{host: "unix:///x.sock"}
	for cause, want := range map[error]Reason{
		fs.ErrPermission:           Forbidden,
		fs.ErrNotExist:             Absent,
		syscall.ECONNREFUSED:       Absent,
		errors.New("no such host"): Absent,
	} {
		err := d.dialError(&net.OpError{Op: "dial", Net: "unix", Err: cause})
		if !errors.Is(err, want) || !strings.Contains(err.Error(), "unix:///x.sock") ||
			!strings.Contains(err.Error(), ": ") {
			t.Errorf("dialError(%v) = %v (%s), want %s", cause, err, err.Reason, want)
		}
	}
}

// fakeEngine returns a driver connected to handler, for failures that cannot be
// triggered in a real engine.
func fakeEngine(t *testing.T, handler http.HandlerFunc) *Driver {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "docker.sock")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Second}
	served := make(chan error)
	go func() { served <- server.Serve(l) }()
	t.Cleanup(func() {
		_ = server.Close()
		<-served
	})
	d, err := New(Config{Host: "unix://" + socket})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	return d
}

func TestOldEngineIsRejected(t *testing.T) {
	d := fakeEngine(t, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Api-Version", "1.24") })
	if _, err := d.Version(t.Context()); !errors.Is(err, TooOld) {
		t.Errorf("Version() = %v, want TooOld", err)
	}
}

func TestDroppedConnectionIsUnresponsive(t *testing.T) {
	d := fakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		if !strings.HasSuffix(r.URL.Path, "/_ping") {
			panic(http.ErrAbortHandler)
		}
	})
	if _, err := d.Version(t.Context()); !errors.Is(err, Unresponsive) {
		t.Errorf("Version() = %v, want Unresponsive", err)
	}
}

// An engine upgraded while the agent is running may reject the previously
// negotiated API version.
func TestRenegotiatesAfterEngineUpgrade(t *testing.T) {
	var upgraded atomic.Bool
	d := fakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
		version := "1.41"
		if upgraded.Load() {
			version = "1.50"
		}
		w.Header().Set("Api-Version", version)
		w.Header().Set("Content-Type", "application/json")
		switch {
		case strings.HasSuffix(r.URL.Path, "/_ping"):
		case !strings.HasPrefix(r.URL.Path, "/v"+version+"/"):
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprint(w, `{"message":"client version 1.41 is too old. `+
				`Minimum supported API version is 1.44, please upgrade your client to a newer version"}`)
		default:
			fmt.Fprintf(w, `{"Version":"engine %s"}`, version)
		}
	})
	for _, want := range []string{"engine 1.41", "engine 1.50"} {
		if got, err := d.Version(t.Context()); got != want {
			t.Errorf("Version() = %q, %v; want %q", got, err, want)
		}
		upgraded.Store(true)
	}
}

// Version requests are expensive on Podman, even if the client abandons them. The
// test simulates an engine restart by changing the ID of the default bridge network.
func TestInfoRequestsVersionOncePerBoot(t *testing.T) {
	var requests, boots atomic.Int32
	ctx, cancel := context.WithCancel(t.Context())
	release := make(chan struct{})
	d := fakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		if r.URL.Path != "/v1.41/version" {
			fmt.Fprintf(w, `{"Id":"bridge-%d"}`, boots.Load())
			return
		}
		n := requests.Add(1)
		cancel()
		<-release
		fmt.Fprintf(w, `{"Version":"%d+dfsg1"}`, n)
	})
	if _, err := d.Info(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("Info() = %v, want context.Canceled", err)
	}
	close(release)
	wantVersion := func(want string) {
		t.Helper()
		if info, err := d.Info(t.Context()); err != nil || info.Version != want {
			t.Fatalf("Info() = %+v, %v; want version %s", info, err, want)
		}
	}
	wantVersion("1")
	wantVersion("1")
	boots.Add(1)
	wantVersion("2")
	d.features.detectedAt = time.Now().Add(-featuresTTL)
	wantVersion("3")
}

// A request to a hung engine must not keep other requests from timing out.
func TestHungEngineHonorsContext(t *testing.T) {
	release := make(chan struct{})
	d := fakeEngine(t, func(_ http.ResponseWriter, _ *http.Request) { <-release })
	defer close(release)
	longCtx, cancelLong := context.WithCancel(t.Context())
	done := make(chan error)
	go func() {
		_, err := d.Version(longCtx)
		done <- err
	}()
	shortCtx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if _, err := d.Version(shortCtx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Version() = %v, want context.DeadlineExceeded", err)
	}
	cancelLong()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("Version() = %v, want context.Canceled", err)
	}
}

// With the containerd store, the engine repeats its last message while stalled.
func TestStalledPullTimesOut(t *testing.T) {
	d := fakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		for strings.HasSuffix(r.URL.Path, "/images/create") && r.Context().Err() == nil {
			fmt.Fprintln(w, `{"status":"Downloading","id":"1","progressDetail":{"current":5,"total":9}}`)
			_ = http.NewResponseController(w).Flush()
			time.Sleep(10 * time.Millisecond)
		}
	})
	d.stallTimeout = 200 * time.Millisecond
	ref, _ := reference.ParseDockerRef("web:1")
	err := d.pull(t.Context(), ref, ImageRequest{})
	if !errors.Is(err, RegistryUnreachable) || !strings.Contains(err.Error(), "no progress for 200ms") {
		t.Errorf("Pull() = %v, want a stall error", err)
	}
}

// Canceling Follow must close the request, or the engine would keep streaming.
func TestFollowCancelClosesRequest(t *testing.T) {
	started, done := make(chan struct{}), make(chan struct{})
	d := fakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		if strings.HasSuffix(r.URL.Path, "/json") {
			fmt.Fprint(w, `{"State":{},"Config":{},"HostConfig":{}}`)
		}
		if strings.HasSuffix(r.URL.Path, "/logs") {
			_ = http.NewResponseController(w).Flush()
			close(started)
			<-r.Context().Done()
			close(done)
		}
	})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-started
		cancel()
	}()
	if err := d.Follow(ctx, "x", time.Time{}, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("Follow() = %v, want context.Canceled", err)
	}
	<-done
}

func TestPortInUse(t *testing.T) {
	const prefix = "driver failed programming external connectivity on endpoint x: "
	for _, text := range []string{
		prefix + "Bind for 0.0.0.0:80 failed: port is already allocated",
		prefix + "Error starting userland proxy: listen tcp4 0.0.0.0:80: bind: address already in use",
		"failed to set up container networking: " + prefix + "failed to bind host port 0.0.0.0:80/tcp",
	} {
		d := &Driver{}
		err := d.translateError(t.Context(), errors.New("Error response from daemon: "+text))
		if !errors.Is(err, PortInUse) || strings.HasPrefix(err.Error(), "Error response") {
			t.Errorf("translateError(%q) = %v, want PortInUse without the daemon prefix", text, err)
		}
	}
}

func TestEngineMessage(t *testing.T) {
	got := engineMessage(errors.New("Error response from daemon: two\n  lines " + strings.Repeat("é", 1000)))
	if !strings.HasPrefix(got, "two lines é") || len(got) > 610 {
		t.Errorf("engineMessage() = %q, want one truncated line", got)
	}
}

// The messages come from several Docker versions.
func TestRegistryError(t *testing.T) {
	for want, messages := range map[Reason][]string{
		ImageUnknown: {
			"manifest for x:nope not found: manifest unknown: manifest unknown",
			"manifest unknown",
			`failed to resolve reference "docker.io/library/x:nope": docker.io/library/x:nope: not found`,
		},
		ImageDenied: {
			"pull access denied for x, repository does not exist or may require 'docker login': " +
				"denied: requested access to the resource is denied",
			`Get "https://r.example/v2/x/manifests/1": unauthorized: authentication required`,
			`Get "https://r.example/v2/x/manifests/1": no basic auth credentials`,
		},
		RegistryBusy: {
			"toomanyrequests: You have reached your pull rate limit.",
			"received unexpected HTTP status: 503 Service Unavailable",
			"unexpected status from HEAD request to http://r.example/v2/x/manifests/1: 503 Service Unavailable",
		},
		RegistryUnreachable: {
			`Get "https://r.example/v2/": dial tcp: lookup r.example on 10.0.0.1:53: no such host`,
			`Get "https://r.example/v2/": dial tcp 10.0.0.2:443: connect: connection refused`,
			`Get "https://r.example/v2/": net/http: TLS handshake timeout`,
			`Get "https://r.example/v2/": context deadline exceeded (Client.Timeout exceeded while awaiting headers)`,
			"unexpected EOF",
		},
		RegistryUntrusted: {
			`Get "https://r.example/v2/": x509: certificate signed by unknown authority`,
			`Get "https://r.example/v2/": http: server gave HTTP response to HTTPS client`,
		},
		ImageCorrupt:  {"filesystem layer verification failed for digest sha256:00"},
		DiskFull:      {"no space left on device"},
		WrongPlatform: {"no matching manifest for linux/s390x", "no match for platform in manifest: not found"},
		Refused:       {"invalid tar header"},
	} {
		for _, text := range messages {
			if err := registryError("x", text); err.Reason != want || !strings.Contains(err.Detail, text) {
				t.Errorf("registryError(%q) = %s, want %s", text, err.Reason, want)
			}
		}
	}
}

func TestListInspectsOnlyChangedContainers(t *testing.T) {
	const labels = `"Labels":{"beckon.namespace":"beckon"}`
	var state, status atomic.Value
	var inspections atomic.Int32
	d := fakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		switch r.URL.Path {
		case "/v1.41/containers/json":
			fmt.Fprintf(w, `[{"Id":"c","Names":["/c"],"Status":%q,%s}]`, status.Load(), labels)
		case "/v1.41/containers/c/json":
			inspections.Add(1)
			fmt.Fprintf(w, `{"Name":"/c","State":{"Status":%q},"Config":{%s},"HostConfig":{}}`, state.Load(), labels)
		default:
			fmt.Fprint(w, `{}`)
		}
	})
	for _, step := range []struct {
		state, status          string
		inspections, instances int
	}{
		{"running", "Up 2 hours", 1, 1},
		{"running", "Up 2 hours", 0, 1},
		{"running", "Up 1 second", 1, 1},
		{"running", "Up 1 second", 1, 1}, // It may have restarted again.
		{"dead", "Dead", 1, 0},
	} {
		state.Store(step.state)
		status.Store(step.status)
		all, err := d.List(t.Context(), "")
		if n := int(inspections.Swap(0)); err != nil || n != step.inspections || len(all) != step.instances {
			t.Errorf("%+v: got %d inspections, %d instances, %v", step, n, len(all), err)
		}
	}
}
