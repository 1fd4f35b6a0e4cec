package journal_test

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/api"
)

var testTime = time.Date(2026, 11, 30, 12, 0, 0, 0, time.UTC)

// fixture is an on-disk journal with a manual clock.
type fixture struct {
	*journal.Journal
	t    *testing.T
	path string
	now  time.Time
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	f := &fixture{t: t, path: filepath.Join(t.TempDir(), "journal.db"), now: testTime}
	f.reopen()
	t.Cleanup(func() { f.must(f.Close()) })
	return f
}

// reopen simulates an agent restart.
func (f *fixture) reopen() {
	f.t.Helper()
	if f.Journal != nil {
		f.must(f.Close())
	}
	j, err := journal.Open(f.path, func() time.Time { return f.now })
	f.must(err)
	f.Journal = j
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) receive(id string, seq int64) {
	f.t.Helper()
	existing, err := f.Receive(id, seq, command(id, f.now.Add(time.Hour)))
	if err != nil || existing != nil {
		f.t.Fatalf("Receive(%s) = %v, %v; want nil, nil", id, existing, err)
	}
}

func (f *fixture) entry(id string) *journal.Entry {
	f.t.Helper()
	e, err := f.Get(id)
	f.must(err)
	return e
}

// ids returns the space-separated IDs of the entries at the given steps.
func (f *fixture) ids(steps ...journal.Step) string {
	f.t.Helper()
	list, err := f.List(steps...)
	f.must(err)
	var ids []string
	for _, e := range list {
		ids = append(ids, e.ID)
	}
	return strings.Join(ids, " ")
}

func command(id string, expires time.Time) string {
	data, err := json.Marshal(api.Command{
		ID: id, Kind: "stop", CreatedAt: testTime, ExpiresAt: expires, Payload: json.RawMessage(`{}`),
	})
	if err != nil {
		panic(err)
	}
	return string(data)
}

func TestEveryStepSurvivesARestart(t *testing.T) {
	f := newFixture(t)
	f.receive("cmd_1", 41)
	result := api.Result{Status: api.OutcomeFailed, Error: "no <image>", Output: json.RawMessage(`{"a":1}`), Attempt: 1}
	for _, step := range []struct {
		want journal.Step
		fn   func() error
	}{
		{journal.Received, func() error { return nil }},
		{journal.Accepted, func() error { return f.Accept("cmd_1") }},
		{journal.Started, func() error { _, err := f.Start("cmd_1", ""); return err }},
		{journal.Finished, func() error { return f.Finish("cmd_1", result) }},
		{journal.Confirmed, func() error { return f.Confirm("cmd_1") }},
	} {
		f.now = f.now.Add(time.Second)
		f.must(step.fn())
		before := f.entry("cmd_1")
		f.reopen()
		after := f.entry("cmd_1")
		if after.Step != step.want || toJSON(t, before) != toJSON(t, after) ||
			after.Data != command("cmd_1", testTime.Add(time.Hour)) || after.Seq != 41 {
			t.Errorf("want an identical %s entry before and after reopening:\n%s\n%s",
				step.want, toJSON(t, before), toJSON(t, after))
		}
	}
	e := f.entry("cmd_1")
	if toJSON(t, e.Result) != toJSON(t, result) || e.Attempt != 1 {
		t.Errorf("result = %s, want it unchanged", toJSON(t, e.Result))
	}
	for i, at := range []time.Time{e.ReceivedAt, e.AcceptedAt, e.StartedAt, e.EndedAt, e.ConfirmedAt} {
		if want := testTime.Add(time.Duration(i+1) * time.Second); i > 0 && !at.Equal(want) {
			t.Errorf("time %d is %v, want %v", i, at, want)
		}
	}
}

func toJSON(t *testing.T, v any) string {
	t.Helper()
	data, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestReopenKeepsEpochAndCountsStarts(t *testing.T) {
	f := newFixture(t)
	first := f.Session()
	if _, err := api.ParseAgentSession(first.String()); err != nil || first.Starts != 1 {
		t.Fatalf("Session() = %s, %v; want a valid first session", first, err)
	}
	if first != f.Session() {
		t.Error("Session() changed between calls")
	}
	for starts := int64(2); starts < 5; starts++ {
		f.reopen()
		next := f.Session()
		if next.Epoch != first.Epoch || next.Starts != starts || next.Random == first.Random || !next.CanTakeOverFrom(first) {
			t.Errorf("session after %s = %s, want its successor", first, next)
		}
	}
	if other := newFixture(t).Session(); other.Epoch == first.Epoch {
		t.Errorf("two journals share epoch %s", first.Epoch)
	}
}

func TestReceiveIsIdempotent(t *testing.T) {
	f := newFixture(t)
	f.receive("cmd_1", 7)
	f.must(f.Accept("cmd_1"))
	existing, err := f.Receive("cmd_1", 9, `{"id":"cmd_1","other":true}`)
	if err != nil || existing == nil || existing.Seq != 7 || existing.Step != journal.Accepted ||
		existing.Data != command("cmd_1", testTime.Add(time.Hour)) {
		t.Errorf("second Receive() = %+v, %v; want the existing entry", existing, err)
	}
	if e := f.entry("cmd_1"); toJSON(t, e) != toJSON(t, existing) {
		t.Errorf("entry was overwritten: %+v", e)
	}
	if e := f.entry("cmd_2"); e != nil {
		t.Errorf("Get(unknown) = %+v, want nil", e)
	}
	if seq, err := f.HighestSeq(); err != nil || seq != 7 {
		t.Errorf("HighestSeq() = %d, %v; want 7", seq, err)
	}
}

func TestListOrdersBySeq(t *testing.T) {
	f := newFixture(t)
	for i, id := range []string{"cmd_c", "cmd_a", "cmd_d", "cmd_b"} {
		f.receive(id, int64(i+1))
	}
	f.must(f.Accept("cmd_d"))
	got := f.ids(journal.Received) + ", " + f.ids(journal.Received, journal.Accepted) + ", " + f.ids(journal.Started)
	if want := "cmd_c cmd_a cmd_b, cmd_c cmd_a cmd_d cmd_b, "; got != want {
		t.Errorf("List() = %q, want %q", got, want)
	}
}

func TestInvalidTransitions(t *testing.T) {
	f := newFixture(t)
	for name, fn := range map[string]func() error{
		"accept":  func() error { return f.Accept("cmd_0") },
		"start":   func() error { _, err := f.Start("cmd_0", ""); return err },
		"finish":  func() error { return f.Finish("cmd_0", api.Result{}) },
		"refuse":  func() error { return f.Refuse("cmd_0", "x") },
		"confirm": func() error { return f.Confirm("cmd_0") },
	} {
		if err := fn(); err == nil || !strings.Contains(err.Error(), "cmd_0") {
			t.Errorf("%s of an unknown command = %v, want an error that names it", name, err)
		}
	}
	f.receive("cmd_1", 1)
	f.must(f.Confirm("cmd_1"))
	if e := f.entry("cmd_1"); e.Step != journal.Received {
		t.Errorf("step after Confirm without a result = %s, want received", e.Step)
	}
	f.must(f.Accept("cmd_1"))
	if _, err := f.Start("cmd_1", ""); err != nil {
		t.Fatal(err)
	}
	f.now = f.now.Add(time.Hour)
	f.must(f.Accept("cmd_1")) // ack renewed after a restart
	if e := f.entry("cmd_1"); e.Step != journal.Started || !e.AcceptedAt.Equal(f.now) || !e.StartedAt.Equal(testTime) {
		t.Errorf("entry = %+v, want only AcceptedAt updated", e)
	}
}

func TestRequeueResults(t *testing.T) {
	f := newFixture(t)
	for i, id := range []string{"cmd_received", "cmd_refused", "cmd_finished", "cmd_confirmed"} {
		f.receive(id, int64(i+1))
	}
	f.must(f.Refuse("cmd_refused", "command_expired"))
	f.must(f.Finish("cmd_finished", api.Result{Status: api.OutcomeSucceeded}))
	f.must(f.Finish("cmd_confirmed", api.Result{Status: api.OutcomeSucceeded}))
	f.must(f.Confirm("cmd_confirmed"))
	requeued, err := f.RequeueResults([]string{"cmd_unknown", "cmd_received", "cmd_refused", "cmd_finished"})
	if requeued || err != nil {
		t.Errorf("RequeueResults(unconfirmed) = %v, %v; want false", requeued, err)
	}
	if got := f.ids(journal.Finished); got != "cmd_finished" {
		t.Errorf("finished entries = %s, want cmd_finished", got)
	}
	if requeued, err := f.RequeueResults([]string{"cmd_unknown", "cmd_confirmed"}); !requeued || err != nil {
		t.Errorf("RequeueResults(confirmed) = %v, %v; want true", requeued, err)
	}
	f.reopen()
	if got := f.ids(journal.Finished); got != "cmd_finished cmd_confirmed" {
		t.Errorf("finished entries = %s, want cmd_finished cmd_confirmed", got)
	}
}

// A server restored from a backup may request a result it confirmed long ago.
func TestResultCanBeSentAgainForAWeek(t *testing.T) {
	f := newFixture(t)
	f.receive("cmd_1", 1)
	f.must(f.Finish("cmd_1", api.Result{Status: api.OutcomeFailed, Error: "old failure"}))
	f.must(f.Confirm("cmd_1"))
	f.now = f.now.Add(7 * 24 * time.Hour)
	f.must(f.Prune())
	f.reopen()
	if requeued, err := f.RequeueResults([]string{"cmd_1"}); !requeued || err != nil {
		t.Errorf("RequeueResults() = %v, %v; want true", requeued, err)
	}
	unsent, err := f.List(journal.Finished)
	if err != nil || len(unsent) != 1 || unsent[0].Result.Error != "old failure" {
		t.Errorf("List(Finished) = %+v, %v; want the original result", unsent, err)
	}
}

func TestPruneRetainsSevenDays(t *testing.T) {
	week := 7 * 24 * time.Hour
	for name, c := range map[string]struct {
		expires, confirmed time.Duration // relative to when the command finished
		retained           time.Duration
	}{
		"typical":             {expires: 15 * time.Minute, confirmed: time.Second, retained: week + 15*time.Minute},
		"already expired":     {expires: -time.Hour, confirmed: time.Second, retained: week + time.Second},
		"long TTL":            {expires: 30 * 24 * time.Hour, confirmed: time.Second, retained: week + 30*24*time.Hour},
		"offline for a month": {expires: time.Hour, confirmed: 30 * 24 * time.Hour, retained: week + 30*24*time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			_, err := f.Receive("cmd_1", 7, command("cmd_1", testTime.Add(c.expires)))
			f.must(err)
			f.must(f.Finish("cmd_1", api.Result{Status: api.OutcomeSucceeded}))
			f.now = testTime.Add(c.confirmed)
			f.must(f.Confirm("cmd_1"))
			f.now = testTime.Add(c.retained)
			f.must(f.Prune())
			if f.entry("cmd_1") == nil {
				t.Errorf("entry was pruned too early, after %v", c.retained)
			}
			f.now = f.now.Add(time.Second)
			f.must(f.Prune())
			if f.entry("cmd_1") != nil {
				t.Errorf("entry was not pruned after %v", c.retained+time.Second)
			}
			f.reopen()
			if seq, err := f.HighestSeq(); err != nil || seq != 7 || f.Corruption() != nil {
				t.Errorf("HighestSeq() = %d, %v; want 7", seq, err)
			}
		})
	}
}

func TestPruneKeepsUnconfirmedEntries(t *testing.T) {
	f := newFixture(t)
	for i, id := range []string{"cmd_1", "cmd_2", "cmd_3", "cmd_4", "cmd_5"} {
		f.receive(id, int64(i+1))
	}
	f.must(f.Accept("cmd_2"))
	_, err := f.Start("cmd_3", "")
	f.must(err)
	f.must(f.Finish("cmd_4", api.Result{Status: api.OutcomeSucceeded}))
	f.must(f.Refuse("cmd_5", "command_canceled"))
	f.now = testTime.AddDate(1, 0, 0)
	f.must(f.Prune())
	got := f.ids(journal.Received, journal.Accepted, journal.Started, journal.Finished, journal.Refused)
	if got != "cmd_1 cmd_2 cmd_3 cmd_4" {
		t.Errorf("entries after a year = %s, want cmd_1 to cmd_4", got)
	}
}

func TestClockJumps(t *testing.T) {
	f := newFixture(t)
	f.receive("cmd_1", 1)
	f.must(f.Accept("cmd_1"))
	at := f.entry("cmd_1").AcceptedAt
	for _, c := range []struct {
		moved time.Duration
		fresh bool
	}{
		{0, true},
		{59 * time.Second, true},
		{61 * time.Second, false},
		{-time.Nanosecond, false}, // the age is unknown
		{-2 * time.Hour, false},
		{13 * time.Hour, false},
	} {
		f.now = testTime.Add(c.moved)
		if fresh := f.Age(at) < api.AckTTL; fresh != c.fresh {
			t.Errorf("clock moved by %v: Age() = %v, want fresh = %t", c.moved, f.Age(at), c.fresh)
		}
	}
	f.now = testTime.Add(-365 * 24 * time.Hour)
	f.must(f.Finish("cmd_1", api.Result{Status: api.OutcomeSucceeded}))
	f.must(f.Confirm("cmd_1"))
	f.must(f.Prune())
	f.reopen()
	if e := f.entry("cmd_1"); e == nil || e.Step != journal.Confirmed {
		t.Errorf("entry after setting the clock back = %+v, want confirmed", e)
	}
}

func TestAge(t *testing.T) {
	j, err := journal.Open(filepath.Join(t.TempDir(), "journal.db"), time.Now)
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	past := time.Now().Round(0).Add(-90 * time.Second)
	if age, limit := j.Age(past), time.Now().Round(0).Sub(past); age < 90*time.Second || age > limit {
		t.Errorf("Age() = %v, want between 90s and %v", age, limit)
	}
}

func TestOpenIsExclusive(t *testing.T) {
	f := newFixture(t)
	f.receive("cmd_1", 1)
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		_, err := journal.Open(f.path, time.Now)
		if err == nil || err.Error() != "another agent is using "+f.path+"; stop it first" {
			t.Errorf("second Open() = %v, want a lock error", err)
		}
		if elapsed := time.Since(start); elapsed > 2*time.Second {
			t.Errorf("second Open() took %v, want at most 2s", elapsed)
		}
	})
	if f.entry("cmd_1") == nil || f.Session().Starts != 1 {
		t.Error("the failed Open modified the journal")
	}
	f.reopen()
	if f.Session().Starts != 2 {
		t.Errorf("Starts = %d, want 2", f.Session().Starts)
	}
}
