package audit_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// begin starts the audit of a fleet, with a file of its own.
func begin(t *testing.T, f *servertest.Fleet, file string) *audit.Service {
	t.Helper()
	s := audit.New(f.Store, f.Authority, filepath.Join(file, audit.CheckpointFile), slog.New(slog.DiscardHandler))
	if err := s.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s
}

// change makes n changes, each of which has an entry.
func change(t *testing.T, f *servertest.Fleet, s *audit.Service, n int) {
	t.Helper()
	for i := range n {
		ctx := s.WithAction(t.Context(), audit.Action{Actor: "ci", Call: "POST /api/v1/test", Target: fmt.Sprint(i)})
		// Only Mutate writes an entry; the follow-up Update does not.
		for _, write := range []func(context.Context, func(*store.Tx) error) error{f.Store.Mutate, f.Store.Update} {
			if err := write(ctx, func(tx *store.Tx) error { tx.Note("changed"); return nil }); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// verify looks through an export, as an operator does who has the pin.
func verify(t *testing.T, f *servertest.Fleet, s *audit.Service, marks ...api.AuditCheckpoint) seal.AuditReport {
	t.Helper()
	var export bytes.Buffer
	if err := s.Export(t.Context(), &export); err != nil {
		t.Fatal(err)
	}
	report, err := seal.VerifyAudit(&export, f.Authority.Pin(), marks...)
	if err != nil {
		t.Fatal(err)
	}
	return report
}

// rehash makes the chain whole again from seq on, as who may write to the database
// can: all but the signatures.
func rehash(t *testing.T, f *servertest.Fleet, s *audit.Service, seq int64) {
	t.Helper()
	page, err := s.List(t.Context(), api.ListAuditRequest{PageRequest: api.PageRequest{Limit: api.MaxPage, After: fmt.Sprint(seq - 1)}})
	if err != nil {
		t.Fatal(err)
	}
	previous := page.Items[0].Previous
	for _, e := range page.Items {
		e.Previous = previous
		previous = seal.AuditHash(e)
		f.Exec(t, `UPDATE audit SET previous_hash = $2, hash = $3 WHERE seq = $1`, e.Seq, e.Previous, previous)
	}
}

// shift makes room for an entry, or closes the gap that one has left.
func shift(t *testing.T, f *servertest.Fleet, from, by int) {
	t.Helper()
	f.Exec(t, `UPDATE audit SET seq = -seq WHERE seq >= $1`, from)
	f.Exec(t, `UPDATE audit SET seq = $1 - seq WHERE seq < 0`, by)
}

const insert = `
	INSERT INTO audit (seq, at, actor_id, actor, address, operation, target, outcome, summary, request_count, previous_hash, hash, signature, key_id)
	SELECT %d, at, actor_id, 'eve', address, operation, target, outcome, summary, request_count, previous_hash, hash, signature, key_id FROM audit WHERE seq = 4`

// Whoever may write to the database is found out, and where.
func TestTampering(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		for _, c := range []struct {
			what, want string
			do         func(*audit.Service)
		}{
			{"nothing", "", func(*audit.Service) {}},
			{"edited", "entry 5 was changed", func(*audit.Service) { f.Exec(t, `UPDATE audit SET actor = 'eve' WHERE seq = 5`) }},
			{"edited, the last one", "entry 10 was changed", func(*audit.Service) { f.Exec(t, `UPDATE audit SET summary = '' WHERE seq = 10`) }},
			{"edited and hashed", "entry 5 was not written by this server", func(s *audit.Service) {
				f.Exec(t, `UPDATE audit SET actor = 'eve' WHERE seq = 5`)
				rehash(t, f, s, 5)
			}},
			{"edited as if by an older key", "entry 5 was not written by this server", func(s *audit.Service) {
				f.Exec(t, `UPDATE audit SET actor = 'eve', key_id = 'older' WHERE seq = 5`)
				rehash(t, f, s, 5)
			}},
			{"removed", "entries 5 to 5 are missing", func(*audit.Service) { f.Exec(t, `DELETE FROM audit WHERE seq = 5`) }},
			{"removed and closed", "entry 5 does not follow entry 4", func(*audit.Service) {
				f.Exec(t, `DELETE FROM audit WHERE seq = 5`)
				shift(t, f, 6, -1)
			}},
			{"removed, closed and hashed", "entry 5 was not written by this server", func(s *audit.Service) {
				f.Exec(t, `DELETE FROM audit WHERE seq = 5`)
				shift(t, f, 6, -1)
				f.Exec(t, `UPDATE audit SET previous_hash = (SELECT hash FROM audit WHERE seq = 4) WHERE seq = 5`)
				rehash(t, f, s, 5)
			}},
			{"inserted", "entry 5 does not follow entry 4", func(*audit.Service) {
				shift(t, f, 5, 1)
				f.Exec(t, fmt.Sprintf(insert, 5))
			}},
			{"inserted at the end", "entry 11 does not follow entry 10", func(*audit.Service) { f.Exec(t, fmt.Sprintf(insert, 11)) }},
			{"reordered", "entry 5 does not follow entry 4", func(*audit.Service) {
				f.Exec(t, `UPDATE audit SET seq = -5 WHERE seq = 5`)
				f.Exec(t, `UPDATE audit SET seq = 5 WHERE seq = 6`)
				f.Exec(t, `UPDATE audit SET seq = 6 WHERE seq = -5`)
			}},
			{"cut off", "entries 8 to 10 are missing at the end", func(*audit.Service) { f.Exec(t, `DELETE FROM audit WHERE seq > 7`) }},
			{"cut off, and gone on", "entry 10 does not match the checkpoint", func(s *audit.Service) {
				f.Exec(t, `DELETE FROM audit WHERE seq > 7`)
				change(t, f, s, 5)
			}},
			{"removed as a whole", "entries 1 to 10 are missing at the end", func(*audit.Service) { f.Exec(t, `DELETE FROM audit`) }},
		} {
			f.Exec(t, `DELETE FROM audit`)
			file := t.TempDir()
			s := begin(t, f, file)
			change(t, f, s, 10)
			if report := verify(t, f, s); len(report.Problems) > 0 || report.Entries != 10 || report.Head.Seq != 10 {
				t.Fatalf("before it is %s: %+v", c.what, report)
			}
			c.do(s)
			for _, s := range []*audit.Service{s, begin(t, f, file)} { // also after a restart
				problems := verify(t, f, s).Problems
				if c.want == "" && len(problems) > 0 || c.want != "" && (len(problems) == 0 || !strings.HasPrefix(problems[0], c.want)) {
					t.Errorf("%s: want %q, got %q", c.what, c.want, problems)
				}
			}
		}
	})
}

// What an operator has noted is enough, where also the server's own mark is gone.
func TestNotedMark(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	s := begin(t, f, t.TempDir())
	change(t, f, s, 5)
	noted := verify(t, f, s).Head
	f.Exec(t, `DELETE FROM audit WHERE seq = 5`)
	s = begin(t, f, t.TempDir())
	if problems := verify(t, f, s).Problems; len(problems) > 0 {
		t.Errorf("a server that knows no better says %q", problems)
	}
	again, err := api.ParseAuditCheckpoint(noted.String())
	if err != nil {
		t.Fatal(err)
	}
	if problems := verify(t, f, s, again).Problems; len(problems) != 1 || !strings.Contains(problems[0], "entries 5 to 5 are missing at the end") {
		t.Errorf("with the mark: %q", problems)
	}
}

// A rotation replaces the key that signs; what came before holds all the same.
func TestAuditOutlivesARotation(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	file := t.TempDir()
	s := begin(t, f, file)
	change(t, f, s, 3)
	old := f.Authority.Pin()
	for _, step := range []func() (bool, error){f.Authority.Stage, f.Authority.Finish} {
		if done, err := step(); !done || err != nil {
			t.Fatalf("%v, %v", done, err)
		}
		s = begin(t, f, file) // as after a kill: nobody has written of the change
		if problems := verify(t, f, s).Problems; len(problems) > 0 {
			t.Errorf("%q", problems)
		}
		change(t, f, s, 3)
	}
	if report := verify(t, f, s); len(report.Problems) > 0 || report.Entries != 10 {
		t.Errorf("after the rotation: %+v", report)
	}
	var export bytes.Buffer
	if err := s.Export(t.Context(), &export); err != nil {
		t.Fatal(err)
	}
	if _, err := seal.VerifyAudit(&export, old); err == nil {
		t.Error("the old pin proves what the new keys say")
	}
	f.Exec(t, `UPDATE audit SET actor = 'eve' WHERE seq = 2`)
	rehash(t, f, s, 2)
	if problems := verify(t, f, s).Problems; len(problems) == 0 {
		t.Error("who has no key made the entries of before the rotation anew")
	}
}

// Many who write at once, by several servers where the database takes them, make
// one chain.
func TestOneChain(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		s, file := begin(t, f, t.TempDir()), t.TempDir()
		other := begin(t, f, file)
		var wg sync.WaitGroup
		for i := range 12 {
			wg.Go(func() { change(t, f, []*audit.Service{s, other}[i%2], 5) })
		}
		wg.Wait()
		if report := verify(t, f, s); len(report.Problems) > 0 || report.Entries != 60 {
			t.Errorf("%+v", report)
		}
	})
}

// Refusals that come too often are counted, and nobody is forgotten.
func TestFloodOfRefusals(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	s := begin(t, f, t.TempDir())
	for range 500 {
		s.RecordRejection(t.Context(), audit.Action{Call: "GET /api/v1/nodes"}, api.Errorf(api.OperatorTokenInvalid, "no"))
	}
	s.RecordRejection(t.Context(), audit.Action{ActorID: "opt_1", Call: "GET /api/v1/nodes"}, api.Errorf(api.NotFound, "no"))
	s.RecordRejection(t.Context(), audit.Action{ActorID: "opt_1"}, api.Errorf(api.Unavailable, "a failure of ours is no refusal"))
	for range 2 {
		if err := s.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	page, err := s.List(t.Context(), api.ListAuditRequest{NewestFirst: true})
	if err != nil || len(page.Items) != 22 {
		t.Fatalf("%d entries, %v", len(page.Items), err)
	}
	if last := page.Items[0]; last.Outcome != api.AuditAggregated || last.Count != 480 || !strings.Contains(last.Summary, "480 × operator_token_invalid") {
		t.Errorf("%+v", last)
	}
}
