package audit_test

import (
	"bytes"
	"context"
	"errors"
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

// startService starts an audit service with its checkpoint in dir.
func startService(t *testing.T, f *servertest.Fleet, dir string) *audit.Service {
	t.Helper()
	s := audit.New(f.Store, f.Authority, filepath.Join(dir, audit.CheckpointFile), slog.New(slog.DiscardHandler))
	if err := s.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s
}

// mutate makes n audited changes.
func mutate(t *testing.T, f *servertest.Fleet, s *audit.Service, n int) {
	t.Helper()
	for i := range n {
		ctx := s.WithAction(t.Context(), audit.Action{Actor: "ci", Operation: "POST /api/v1/test", Target: fmt.Sprint(i)})
		// Only Mutate writes an entry; the follow-up Update does not.
		for _, write := range []func(context.Context, func(*store.Tx) error) error{f.Store.Mutate, f.Store.Update} {
			if err := write(ctx, func(tx *store.Tx) error { tx.AddAuditNote("changed"); return nil }); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// verify exports the log and verifies it against the CA pin.
func verify(t *testing.T, f *servertest.Fleet, s *audit.Service, checkpoints ...api.AuditCheckpoint) seal.AuditReport {
	t.Helper()
	var export bytes.Buffer
	if err := s.Export(t.Context(), &export); err != nil {
		t.Fatal(err)
	}
	report, err := seal.VerifyAudit(&export, f.Authority.Pin(), checkpoints...)
	if err != nil {
		t.Fatal(err)
	}
	return report
}

// rehash recomputes the hash chain from seq onward, as an attacker with write
// access to the database could. It cannot recompute the signatures.
func rehash(t *testing.T, f *servertest.Fleet, s *audit.Service, seq int64) {
	t.Helper()
	page, err := s.List(t.Context(), api.ListAuditRequest{
		PageRequest: api.PageRequest{Limit: api.MaxPage, After: fmt.Sprint(seq - 1)},
	})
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

// renumber adds delta to the sequence numbers starting at from.
func renumber(t *testing.T, f *servertest.Fleet, from, delta int) {
	t.Helper()
	f.Exec(t, `UPDATE audit SET seq = -seq WHERE seq >= $1`, from)
	f.Exec(t, `UPDATE audit SET seq = $1 - seq WHERE seq < 0`, delta)
}

const insertForgedEntry = `
	INSERT INTO audit (seq, at, actor_id, actor, address, operation, target, outcome, summary,
		request_count, previous_hash, hash, signature, key_id)
	SELECT %d, at, actor_id, 'eve', address, operation, target, outcome, summary,
		request_count, previous_hash, hash, signature, key_id
	FROM audit WHERE seq = 4`

// Verification detects each kind of tampering and names the affected entry.
func TestVerifyDetectsTampering(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		for _, c := range []struct {
			name, want string
			tamper     func(*audit.Service)
		}{
			{"unmodified", "", func(*audit.Service) {}},
			{
				"edited", "entry 5 was changed",
				func(*audit.Service) { f.Exec(t, `UPDATE audit SET actor = 'eve' WHERE seq = 5`) },
			},
			{
				"last entry edited", "entry 10 was changed",
				func(*audit.Service) { f.Exec(t, `UPDATE audit SET summary = '' WHERE seq = 10`) },
			},
			{"edited and rehashed", "entry 5 was not written by this server", func(s *audit.Service) {
				f.Exec(t, `UPDATE audit SET actor = 'eve' WHERE seq = 5`)
				rehash(t, f, s, 5)
			}},
			{"edited and attributed to an old key", "entry 5 was not written by this server", func(s *audit.Service) {
				f.Exec(t, `UPDATE audit SET actor = 'eve', key_id = 'older' WHERE seq = 5`)
				rehash(t, f, s, 5)
			}},
			{"removed", "entry 5 is missing", func(*audit.Service) { f.Exec(t, `DELETE FROM audit WHERE seq = 5`) }},
			{"removed and renumbered", "entry 5 does not follow entry 4", func(*audit.Service) {
				f.Exec(t, `DELETE FROM audit WHERE seq = 5`)
				renumber(t, f, 6, -1)
			}},
			{"removed, renumbered and rehashed", "entry 5 was not written by this server", func(s *audit.Service) {
				f.Exec(t, `DELETE FROM audit WHERE seq = 5`)
				renumber(t, f, 6, -1)
				f.Exec(t, `UPDATE audit SET previous_hash = (SELECT hash FROM audit WHERE seq = 4) WHERE seq = 5`)
				rehash(t, f, s, 5)
			}},
			{"inserted", "entry 5 does not follow entry 4", func(*audit.Service) {
				renumber(t, f, 5, 1)
				f.Exec(t, fmt.Sprintf(insertForgedEntry, 5))
			}},
			{
				"inserted at the end", "entry 11 does not follow entry 10",
				func(*audit.Service) { f.Exec(t, fmt.Sprintf(insertForgedEntry, 11)) },
			},
			{"reordered", "entry 5 does not follow entry 4", func(*audit.Service) {
				f.Exec(t, `UPDATE audit SET seq = -5 WHERE seq = 5`)
				f.Exec(t, `UPDATE audit SET seq = 5 WHERE seq = 6`)
				f.Exec(t, `UPDATE audit SET seq = 6 WHERE seq = -5`)
			}},
			{
				"truncated", "entries 8 to 10 are missing at the end",
				func(*audit.Service) { f.Exec(t, `DELETE FROM audit WHERE seq > 7`) },
			},
			{"truncated and then appended to", "entry 10 does not match the checkpoint", func(s *audit.Service) {
				f.Exec(t, `DELETE FROM audit WHERE seq > 7`)
				mutate(t, f, s, 5)
			}},
			{
				"all entries removed", "entries 1 to 10 are missing at the end",
				func(*audit.Service) { f.Exec(t, `DELETE FROM audit`) },
			},
		} {
			f.Exec(t, `DELETE FROM audit`)
			dir := t.TempDir()
			s := startService(t, f, dir)
			mutate(t, f, s, 10)
			if report := verify(t, f, s); len(report.Problems) > 0 || report.Entries != 10 || report.Head.Seq != 10 {
				t.Fatalf("%s: report before tampering = %+v, want 10 valid entries", c.name, report)
			}
			c.tamper(s)
			for _, s := range []*audit.Service{s, startService(t, f, dir)} { // also after a restart
				problems := verify(t, f, s).Problems
				if c.want == "" && len(problems) > 0 ||
					c.want != "" && (len(problems) == 0 || !strings.HasPrefix(problems[0], c.want)) {
					t.Errorf("%s: problems = %q, want %q", c.name, problems, c.want)
				}
			}
		}
	})
}

// An operator's saved checkpoint detects truncation even if the server's
// checkpoint file is lost.
func TestSavedCheckpointDetectsTruncation(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	s := startService(t, f, t.TempDir())
	mutate(t, f, s, 5)
	saved := verify(t, f, s).Head
	f.Exec(t, `DELETE FROM audit WHERE seq = 5`)
	s = startService(t, f, t.TempDir())
	if problems := verify(t, f, s).Problems; len(problems) > 0 {
		t.Errorf("problems without a checkpoint = %q, want none", problems)
	}
	parsed, err := api.ParseAuditCheckpoint(saved.String())
	if err != nil {
		t.Fatal(err)
	}
	problems := verify(t, f, s, parsed).Problems
	if len(problems) != 1 || !strings.Contains(problems[0], "entry 5 is missing at the end") {
		t.Errorf("problems with the saved checkpoint = %q, want entry 5 reported missing", problems)
	}
}

// Entries remain verifiable after a CA rotation replaces the signing key.
func TestVerifyAfterCARotation(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	dir := t.TempDir()
	s := startService(t, f, dir)
	mutate(t, f, s, 3)
	old := f.Authority.Pin()
	for _, step := range []func(*store.Tx) (bool, error){f.Authority.Stage, f.Authority.Finish} {
		err := f.Store.Mutate(s.WithAction(t.Context(), audit.Action{Operation: "rotate"}), func(tx *store.Tx) error {
			_, err := step(tx)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		if problems := verify(t, f, s).Problems; len(problems) > 0 {
			t.Errorf("problems = %q, want none", problems)
		}
		mutate(t, f, s, 3)
	}
	if report := verify(t, f, s); len(report.Problems) > 0 || report.Entries != 11 {
		t.Errorf("report after rotation = %+v, want 11 valid entries", report)
	}
	var export bytes.Buffer
	if err := s.Export(t.Context(), &export); err != nil {
		t.Fatal(err)
	}
	if _, err := seal.VerifyAudit(&export, old); err == nil {
		t.Error("VerifyAudit() succeeded with the retired CA's pin")
	}
	f.Exec(t, `UPDATE audit SET actor = 'eve' WHERE seq = 2`)
	rehash(t, f, s, 2)
	if problems := verify(t, f, s).Problems; len(problems) == 0 {
		t.Error("tampering with an entry from before the rotation was not detected")
	}
}

func TestConcurrentWritersProduceOneChain(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		s, dir := startService(t, f, t.TempDir()), t.TempDir()
		other := startService(t, f, dir)
		var wg sync.WaitGroup
		for i := range 12 {
			wg.Go(func() { mutate(t, f, []*audit.Service{s, other}[i%2], 5) })
		}
		wg.Wait()
		if report := verify(t, f, s); len(report.Problems) > 0 || report.Entries != 60 {
			t.Errorf("report = %+v, want 60 valid entries", report)
		}
	})
}

// Rejections over the limit are all counted in one summary entry.
func TestRejectionBurstIsSummarized(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	s := startService(t, f, t.TempDir())
	for range 500 {
		s.RecordRejection(t.Context(), audit.Action{Operation: "GET /api/v1/nodes"},
			api.Errorf(api.OperatorTokenInvalid, "no"))
	}
	s.RecordRejection(t.Context(), audit.Action{ActorID: "opt_1", Operation: "GET /api/v1/nodes"},
		api.Errorf(api.NotFound, "no"))
	s.RecordRejection(t.Context(), audit.Action{ActorID: "opt_1"},
		api.Errorf(api.Unavailable, "server errors are not audited"))
	for range 2 {
		if err := s.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	page, err := s.List(t.Context(), api.ListAuditRequest{NewestFirst: true})
	if err != nil || len(page.Items) != 22 {
		t.Fatalf("List() = %d entries, %v; want 22", len(page.Items), err)
	}
	last := page.Items[0]
	if last.Outcome != api.AuditAggregated || last.Count != 480 ||
		!strings.Contains(last.Summary, "480 × operator_token_invalid") {
		t.Errorf("last entry = %+v, want a summary of 480 rejections", last)
	}
}

func TestSustainedFloodIsRateLimited(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	s := startService(t, f, t.TempDir())
	long := strings.Repeat("x", 3000)
	simulate := func(minutes, requestsPerMinute int) (newEntries int) {
		before := f.Count(t, `FROM audit`)
		for range minutes {
			for range requestsPerMinute {
				s.RecordRejection(t.Context(), audit.Action{Target: long},
					&api.Error{Code: api.OperatorTokenInvalid, Detail: long})
			}
			if err := s.Tick(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		return f.Count(t, `FROM audit`) - before
	}

	const day = 24 * 60
	simulate(60, 30) // exhaust the burst allowances of the rate limits
	for _, rate := range []int{30, 1} {
		if n := simulate(day, rate); n != 120 {
			t.Errorf("a day at %d requests per minute added %d entries, want 120", rate, n)
		}
	}
	simulate(day, 0)
	if n := simulate(1, 20); n != 20 {
		t.Errorf("20 requests after a quiet day added %d entries, want 20", n)
	}

	var total, maxText int64
	err := f.Store.View(t.Context(), func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT SUM(request_count), MAX(LENGTH(target || summary)) FROM audit`).Scan(&total, &maxText)
	})
	if err != nil || maxText > 400 {
		t.Errorf("longest entry has %d characters, %v; want at most 400", maxText, err)
	}
	if want := int64(60*30 + day*31 + 20); total != want {
		t.Errorf("entries account for %d rejections, want %d", total, want)
	}
}

// A server that has not noticed a rotation must not sign with the retired key.
func TestStaleServerSignsWithCurrentKey(t *testing.T) {
	a, b := servertest.Pair(t)
	onA, onB := startService(t, a, t.TempDir()), startService(t, b, t.TempDir())
	_, stageErr := a.Enroll.StageCA(t.Context(), api.StageCARequest{})
	_, finishErr := a.Enroll.FinishCA(t.Context(), api.FinishCARequest{})
	if err := errors.Join(stageErr, finishErr); err != nil {
		t.Fatal(err)
	}
	mutate(t, a, onA, 1)
	mutate(t, b, onB, 1)
	if report := verify(t, a, onA); len(report.Problems) > 0 || report.Entries != 2 {
		t.Errorf("report = %+v, want 2 valid entries", report)
	}
	// Server A's checkpoint also covers the entry that server B wrote.
	mutate(t, b, onB, 1)
	if err := onA.Checkpoint(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.Exec(t, `DELETE FROM audit WHERE seq = 3`)
	if problems := verify(t, a, onA).Problems; len(problems) != 1 || !strings.Contains(problems[0], "entry 3 is missing") {
		t.Errorf("problems = %q, want entry 3 reported missing", problems)
	}
}
