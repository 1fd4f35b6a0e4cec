package secret_test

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
	"github.com/beckon-fleet/beckon/agent/internal/secret"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// node is an agent as far as programs that want secrets see it.
func node(t *testing.T) (*secret.Service, localapi.PublicDir) {
	t.Helper()
	dir, log := filepath.Join(t.TempDir(), "state"), slog.New(slog.DiscardHandler)
	folder, err := state.Open(dir, time.Now, log)
	if err != nil {
		t.Fatal(err)
	}
	j, err := journal.Open(folder.Path("journal.db"), time.Now)
	if err != nil {
		t.Fatal(err)
	}
	s := &secret.Service{Node: "node_1", Folder: folder, Journal: j, Clock: time.Now, Noted: func() {}}
	server := localapi.NewServer(localapi.PublicDirFor(dir), log)
	localapi.Handle(server, secret.ReadEndpoint, s.Read)
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- server.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := errors.Join(<-ended, j.Close()); err != nil {
			t.Error(err)
		}
	})
	wait.For(t, "the agent", func() error {
		_, err := localapi.Call(t.Context(), localapi.PublicDirFor(dir), secret.ReadEndpoint, secret.ReadRequest{})
		if errors.Is(err, localapi.ErrAgentUnavailable) {
			return err
		}
		return nil
	})
	return s, localapi.PublicDirFor(dir)
}

// All sets or none; and who read them is told once, with what was refused.
func TestGive(t *testing.T) {
	t.Parallel()
	s, here := node(t)
	take := func(code api.Code, sets ...string) api.SecretSets {
		t.Helper()
		got, err := localapi.Call(t.Context(), here, secret.ReadEndpoint, secret.ReadRequest{Sets: sets, Command: "psql"})
		if code == "" && err != nil || code != "" && !errors.Is(err, code) || err != nil && len(got.Sets) > 0 {
			t.Errorf("%v: %+v, %v", sets, got, err)
		}
		return got
	}
	take(api.Unavailable, "db")
	keep := func(node string, sets ...api.SecretSet) {
		t.Helper()
		if err := s.Folder.SaveSecrets(state.Secrets{NodeID: node, Seq: 1, Sets: sets}); err != nil {
			t.Fatal(err)
		}
	}
	db := api.SecretSet{Name: "db", Version: 3, Values: map[string]string{"PASSWORD": "p"}}
	keep("node_0", db)
	take(api.Unavailable, "db") // the machine was another node then
	keep("node_1", db, api.SecretSet{Name: "mail", Version: 1})
	take(api.Invalid, "no name")
	take(api.Invalid, "db", "db")
	take(api.NotFound, "db", "gone")
	if got := take("", "mail", "db"); len(got.Sets) != 2 || got.Sets[1].Values["PASSWORD"] != "p" {
		t.Errorf("got %+v", got)
	}
	if err := os.WriteFile(s.Folder.Path("secrets.json"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	take(api.Unavailable, "db")

	var told []api.SecretRead
	tell := func(reads []api.SecretRead) error {
		if err := (api.SecretReadsRequest{Reads: reads}).Validate(); err != nil {
			t.Error(err)
		}
		told = append(told, reads...)
		return nil
	}
	if err := s.Tell(func([]api.SecretRead) error { return errors.New("offline") }); err == nil {
		t.Error("it was told to nobody")
	}
	if err := errors.Join(s.Tell(tell), s.Tell(tell)); err != nil {
		t.Error(err)
	}
	if len(told) != 3 || told[0].Set != "mail" || told[1].Version != 3 || told[1].Command != "psql" || told[1].User == "" || told[2].Set != "gone" || !told[2].Denied {
		t.Errorf("told was %+v", told)
	}
}

// Whoever asks again and again has the agent do one thing for him, and not many.
func TestGivesOneByOne(t *testing.T) {
	t.Parallel()
	s, here := node(t)
	if err := s.Folder.SaveSecrets(state.Secrets{NodeID: "node_1", Seq: 1}); err != nil {
		t.Fatal(err)
	}
	var inside, most atomic.Int64
	s.Clock = func() time.Time { // of the note of each refusal
		if n := inside.Add(1); n > 1 {
			most.Store(n)
		}
		defer inside.Add(-1)
		for range 1000 {
			runtime.Gosched() // to others, if there are any
		}
		return time.Now()
	}
	var askers sync.WaitGroup
	for range 16 {
		askers.Go(func() {
			_, err := localapi.Call(t.Context(), here, secret.ReadEndpoint, secret.ReadRequest{Sets: []string{"a", "b"}})
			if !errors.Is(err, api.NotFound) {
				t.Error(err)
			}
		})
	}
	askers.Wait()
	if n := most.Load(); n > 0 {
		t.Errorf("%d were served at a time", n)
	}
}
