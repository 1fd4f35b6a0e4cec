package secret

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/agent/internal/localapi"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// startService serves a Service on a local API socket.
func startService(t *testing.T) (*Service, localapi.PublicDir) {
	t.Helper()
	dir, log := filepath.Join(t.TempDir(), "state"), slog.New(slog.DiscardHandler)
	stateDir, err := state.Open(dir, time.Now, log)
	if err != nil {
		t.Fatal(err)
	}
	j, err := journal.Open(stateDir.Path("journal.db"), time.Now)
	if err != nil {
		t.Fatal(err)
	}
	s := New(Config{NodeID: "node_1", Dir: stateDir, Journal: j, Clock: time.Now, Log: log})
	server := localapi.NewServer(localapi.PublicDirFor(dir), log)
	localapi.Handle(server, ReadEndpoint, s.Read)
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- server.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := errors.Join(<-done, j.Close()); err != nil {
			t.Error(err)
		}
	})
	wait.For(t, "the agent", func() error {
		_, err := localapi.Call(t.Context(), localapi.PublicDirFor(dir), ReadEndpoint, ReadRequest{})
		if errors.Is(err, localapi.ErrAgentUnavailable) {
			return err
		}
		return nil
	})
	return s, localapi.PublicDirFor(dir)
}

// A request returns all of the requested secret sets or none. Each read and each
// denial is reported to the server once.
func TestRead(t *testing.T) {
	t.Parallel()
	s, publicDir := startService(t)
	read := func(code api.Code, sets ...string) api.SecretSets {
		t.Helper()
		got, err := localapi.Call(t.Context(), publicDir, ReadEndpoint, ReadRequest{Sets: sets, Command: "psql"})
		if code == "" && err != nil || code != "" && !errors.Is(err, code) || err != nil && len(got.Sets) > 0 {
			t.Errorf("Read(%v) = %+v, %v; want error code %q", sets, got, err, code)
		}
		return got
	}
	read(api.Unavailable, "db")
	save := func(node string, sets ...api.SecretSet) {
		t.Helper()
		if err := s.cfg.Dir.SaveSecrets(state.Secrets{NodeID: node, Seq: 1, Sets: sets}); err != nil {
			t.Fatal(err)
		}
	}
	db := api.SecretSet{Name: "db", Version: 3, Values: map[string]string{"PASSWORD": "p"}}
	save("node_0", db)
	read(api.Unavailable, "db") // the stored sets belong to another node
	save("node_1", db, api.SecretSet{Name: "mail", Version: 1})
	read(api.Invalid, "invalid name")
	read(api.Invalid, "db", "db")
	read(api.NotFound, "db", "gone")
	if got := read("", "mail", "db"); len(got.Sets) != 2 || got.Sets[1].Values["PASSWORD"] != "p" {
		t.Errorf("Read() = %+v, want the sets mail and db", got)
	}
	if err := os.WriteFile(s.cfg.Dir.Path("secrets.json"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	read(api.Unavailable, "db")

	var sent []api.SecretRead
	send := func(reads []api.SecretRead) error {
		if err := (api.SecretReadsRequest{Reads: reads}).Validate(); err != nil {
			t.Error(err)
		}
		sent = append(sent, reads...)
		return nil
	}
	if err := s.Flush(func([]api.SecretRead) error { return errors.New("offline") }); err == nil {
		t.Error("Flush did not return the send error")
	}
	if err := errors.Join(s.Flush(send), s.Flush(send)); err != nil {
		t.Error(err)
	}
	if len(sent) != 3 || sent[0].Set != "mail" || sent[1].Version != 3 ||
		sent[1].Command != "psql" || sent[1].User == "" || sent[2].Set != "gone" || !sent[2].Denied {
		t.Errorf("sent %+v, want reads of mail and db and one denial", sent)
	}
}

func TestReadsAreSerialized(t *testing.T) {
	t.Parallel()
	s, publicDir := startService(t)
	if err := s.cfg.Dir.SaveSecrets(state.Secrets{NodeID: "node_1", Seq: 1}); err != nil {
		t.Fatal(err)
	}
	var inFlight, peak atomic.Int64
	s.cfg.Clock = func() time.Time { // called for each denial
		if n := inFlight.Add(1); n > 1 {
			peak.Store(n)
		}
		defer inFlight.Add(-1)
		for range 1000 {
			runtime.Gosched() // give concurrent requests a chance to run
		}
		return time.Now()
	}
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			_, err := localapi.Call(t.Context(), publicDir, ReadEndpoint, ReadRequest{Sets: []string{"a", "b"}})
			if !errors.Is(err, api.NotFound) {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if n := peak.Load(); n > 0 {
		t.Errorf("%d requests ran concurrently, want 1", n)
	}
}
