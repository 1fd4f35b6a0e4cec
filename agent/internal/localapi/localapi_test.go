package localapi_test

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

type greetRequest struct {
	Name string `json:"name"`
}

func (r greetRequest) Validate() error {
	if r.Name == "" {
		return api.Errorf(api.Invalid, "name is required")
	}
	return nil
}

type greetResponse struct {
	Greeting string `json:"greeting"`
	User     int    `json:"user"`
}

var (
	greet   = api.Endpoint[greetRequest, greetResponse]{Method: http.MethodPost, Path: "/greet"}
	unknown = api.Endpoint[greetRequest, greetResponse]{Method: http.MethodPost, Path: "/newer"}
)

// serve runs a server until the test ends or stop is called.
func serve(t *testing.T, dir localapi.PublicDir) (stop func()) {
	t.Helper()
	s := localapi.NewServer(dir, slog.New(slog.DiscardHandler))
	localapi.Handle(s, greet, func(ctx context.Context, req greetRequest) (greetResponse, error) {
		switch req.Name {
		case "nobody":
			return greetResponse{}, api.Errorf(api.NotFound, "no such name")
		case "failure":
			return greetResponse{}, errors.New("internal error containing secrets")
		}
		return greetResponse{"hello " + req.Name, localapi.CallerUID(ctx)}, nil
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	stop = func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run() = %v, want nil", err)
		}
		done <- nil
	}
	t.Cleanup(stop)
	wait.For(t, "the server", func() error { return ping(t, dir) })
	return stop
}

func ping(t *testing.T, dir localapi.PublicDir) error {
	_, err := localapi.Call(t.Context(), dir, greet, greetRequest{"you"})
	return err
}

func TestCall(t *testing.T) {
	t.Parallel()
	dir := localapi.PublicDirFor(filepath.Join(t.TempDir(), "state"))
	if err := ping(t, dir); !errors.Is(err, localapi.ErrAgentUnavailable) {
		t.Errorf("before start: got %v, want ErrAgentUnavailable", err)
	}
	stop := serve(t, dir)

	got, err := localapi.Call(t.Context(), dir, greet, greetRequest{"you"})
	if want := (greetResponse{"hello you", os.Getuid()}); err != nil || got != want {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	for name, code := range map[string]api.Code{"": api.Invalid, "nobody": api.NotFound, "failure": api.Internal} {
		_, err := localapi.Call(t.Context(), dir, greet, greetRequest{name})
		if !errors.Is(err, code) || strings.Contains(err.Error(), "secrets") {
			t.Errorf("%q: got %v, want %s", name, err, code)
		}
	}
	if _, err := localapi.Call(t.Context(), dir, unknown, greetRequest{"you"}); !errors.Is(err, api.NotFound) {
		t.Errorf("unknown endpoint: got %v, want not_found", err)
	}

	stop()
	if err := ping(t, dir); !errors.Is(err, localapi.ErrAgentUnavailable) {
		t.Errorf("after stop: got %v, want ErrAgentUnavailable", err)
	}
}

// A killed agent leaves its socket file behind.
func TestStaleSocketIsReplaced(t *testing.T) {
	t.Parallel()
	dir := localapi.PublicDirFor(filepath.Join(t.TempDir(), "state"))
	if err := dir.Create(); err != nil {
		t.Fatal(err)
	}
	stale, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(string(dir), "agent.sock"), Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	stale.SetUnlinkOnClose(false)
	stale.Close()
	serve(t, dir)
	if err := ping(t, dir); err != nil {
		t.Error(err)
	}
}

// A local user cannot exhaust the agent's resources with idle connections or large
// requests.
func TestLimits(t *testing.T) {
	t.Parallel()
	dir := localapi.PublicDirFor(filepath.Join(t.TempDir(), "state"))
	serve(t, dir)
	var open []net.Conn
	wait.For(t, "the per-user limit to be reached", func() error {
		for range 40 {
			c, err := net.Dial("unix", filepath.Join(string(dir), "agent.sock"))
			if err != nil {
				return err
			}
			open = append(open, c)
		}
		if ping(t, dir) == nil {
			return errors.New("request succeeded")
		}
		return nil
	})
	for _, c := range open {
		c.Close()
	}
	wait.For(t, "the connections to be released", func() error { return ping(t, dir) })
	if _, err := localapi.Call(t.Context(), dir, greet, greetRequest{strings.Repeat("x", 1<<20)}); err == nil {
		t.Error("a 1 MiB request was accepted")
	}
}

func TestPublicDir(t *testing.T) {
	t.Parallel()
	dir := localapi.PublicDirFor(filepath.Join(t.TempDir(), "state/"))
	if _, err := dir.Read("keys"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Read() before Write = %v, want ErrNotExist", err)
	}
	if err := dir.Write("keys", []byte("some")); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(string(dir), "keys")
	for _, entry := range []struct {
		path string
		mode fs.FileMode
	}{{string(dir), 0o755}, {path, 0o644}} {
		if info, err := os.Stat(entry.path); err != nil || info.Mode().Perm() != entry.mode {
			t.Errorf("%s: got %v, %v, want %v", entry.path, info.Mode(), err, entry.mode)
		}
		if data, err := dir.Read("keys"); err != nil || string(data) != "some" {
			t.Errorf("Read() = %q, %v; want the written content", data, err)
		}
		if err := os.Chmod(entry.path, entry.mode|0o020); err != nil {
			t.Fatal(err)
		}
		if data, err := dir.Read("keys"); err == nil {
			t.Errorf("%s is group-writable, but Read() = %q", entry.path, data)
		}
		if err := os.Chmod(entry.path, entry.mode); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(path, filepath.Join(string(dir), "link")); err != nil {
		t.Fatal(err)
	}
	if _, err := dir.Read("link"); err == nil {
		t.Error("Read followed a symlink")
	}
	if err := errors.Join(dir.Remove("keys"), dir.Remove("keys")); err != nil {
		t.Error(err)
	}
	if _, err := dir.Read("keys"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Read() after Remove = %v, want ErrNotExist", err)
	}
}
