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

type question struct {
	Name string `json:"name"`
}

func (q question) Validate() error {
	if q.Name == "" {
		return api.Errorf(api.Invalid, "name must be given")
	}
	return nil
}

type answer struct {
	Greeting string `json:"greeting"`
	User     int    `json:"user"`
}

var (
	greet = api.Endpoint[question, answer]{Method: http.MethodPost, Path: "/greet"}
	newer = api.Endpoint[question, answer]{Method: http.MethodPost, Path: "/newer"}
)

// serve runs a server until the test ends, or stop is called.
func serve(t *testing.T, f localapi.PublicDir) (stop func()) {
	t.Helper()
	s := localapi.NewServer(f, slog.New(slog.DiscardHandler))
	localapi.Handle(s, greet, func(ctx context.Context, q question) (answer, error) {
		switch q.Name {
		case "nobody":
			return answer{}, api.Errorf(api.NotFound, "there is nobody")
		case "trouble":
			return answer{}, errors.New("the disk has secrets")
		}
		return answer{"hello " + q.Name, localapi.CallerUID(ctx)}, nil
	})
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx) }()
	stop = func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("the server ended with %v", err)
		}
		ended <- nil
	}
	t.Cleanup(stop)
	wait.For(t, "the server", func() error { return ask(t, f) })
	return stop
}

func ask(t *testing.T, f localapi.PublicDir) error {
	_, err := localapi.Call(t.Context(), f, greet, question{"you"})
	return err
}

func TestAsk(t *testing.T) {
	t.Parallel()
	f := localapi.PublicDirFor(filepath.Join(t.TempDir(), "state"))
	if err := ask(t, f); !errors.Is(err, localapi.ErrAgentUnavailable) {
		t.Errorf("before there is an agent: %v", err)
	}
	stop := serve(t, f)

	got, err := localapi.Call(t.Context(), f, greet, question{"you"})
	if want := (answer{"hello you", os.Getuid()}); err != nil || got != want {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	for name, code := range map[string]api.Code{"": api.Invalid, "nobody": api.NotFound, "trouble": api.Internal} {
		_, err := localapi.Call(t.Context(), f, greet, question{name})
		if !errors.Is(err, code) || strings.Contains(err.Error(), "secrets") {
			t.Errorf("%q: got %v, want %s", name, err, code)
		}
	}
	if _, err := localapi.Call(t.Context(), f, newer, question{"you"}); !errors.Is(err, api.NotFound) {
		t.Errorf("what a newer program asks: %v", err)
	}

	stop()
	if err := ask(t, f); !errors.Is(err, localapi.ErrAgentUnavailable) {
		t.Errorf("after the agent has ended: %v", err)
	}
}

// A killed agent leaves its socket behind, on which nobody answers.
func TestDeadSocketIsReplaced(t *testing.T) {
	t.Parallel()
	f := localapi.PublicDirFor(filepath.Join(t.TempDir(), "state"))
	if err := f.Create(); err != nil {
		t.Fatal(err)
	}
	dead, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(string(f), "agent.sock"), Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	dead.SetUnlinkOnClose(false)
	dead.Close()
	serve(t, f)
	if err := ask(t, f); err != nil {
		t.Error(err)
	}
}

// One user cannot keep the agent busy with connections that say nothing, and what
// is said is bounded.
func TestManyConnections(t *testing.T) {
	t.Parallel()
	f := localapi.PublicDirFor(filepath.Join(t.TempDir(), "state"))
	serve(t, f)
	var open []net.Conn
	wait.For(t, "a user to have too many", func() error {
		for range 40 {
			c, err := net.Dial("unix", filepath.Join(string(f), "agent.sock"))
			if err != nil {
				return err
			}
			open = append(open, c)
		}
		if ask(t, f) == nil {
			return errors.New("one more is answered")
		}
		return nil
	})
	for _, c := range open {
		c.Close()
	}
	wait.For(t, "the others to be gone", func() error { return ask(t, f) })
	if _, err := localapi.Call(t.Context(), f, greet, question{strings.Repeat("x", 1<<20)}); err == nil {
		t.Error("a request of a MiB was taken")
	}
}

func TestFolder(t *testing.T) {
	t.Parallel()
	f := localapi.PublicDirFor(filepath.Join(t.TempDir(), "state/"))
	if _, err := f.Read("keys"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("before there is anything: %v", err)
	}
	if err := f.Write("keys", []byte("some")); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(string(f), "keys")
	for _, at := range []struct {
		path string
		mode fs.FileMode
	}{{string(f), 0o755}, {path, 0o644}} {
		if info, err := os.Stat(at.path); err != nil || info.Mode().Perm() != at.mode {
			t.Errorf("%s: got %v, %v, want %v", at.path, info.Mode(), err, at.mode)
		}
		if text, err := f.Read("keys"); err != nil || string(text) != "some" {
			t.Errorf("got %q, %v", text, err)
		}
		if err := os.Chmod(at.path, at.mode|0o020); err != nil {
			t.Fatal(err)
		}
		if text, err := f.Read("keys"); err == nil {
			t.Errorf("%s, which others may write, was believed: %q", at.path, text)
		}
		if err := os.Chmod(at.path, at.mode); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(path, filepath.Join(string(f), "link")); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Read("link"); err == nil {
		t.Error("a link was followed")
	}
	if err := errors.Join(f.Remove("keys"), f.Remove("keys")); err != nil {
		t.Error(err)
	}
	if _, err := f.Read("keys"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("once it is removed: %v", err)
	}
}
