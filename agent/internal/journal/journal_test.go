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

var noon = time.Date(2026, 11, 30, 12, 0, 0, 0, time.UTC)

// fixture is an on-disk journal with a manual clock.
type book struct {
	*journal.Journal
	t    *testing.T
	path string
	now  time.Time
}

func open(t *testing.T) *book {
	t.Helper()
	b := &book{t: t, path: filepath.Join(t.TempDir(), "journal.db"), now: noon}
	b.reopen()
	t.Cleanup(func() { b.must(b.Close()) })
	return b
}

// reopen simulates an agent restart.
func (b *book) reopen() {
	b.t.Helper()
	if b.Journal != nil {
		b.must(b.Close())
	}
	j, err := journal.Open(b.path, func() time.Time { return b.now })
	b.must(err)
	b.Journal = j
}

func (b *book) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *book) receive(id string, seq int64) {
	b.t.Helper()
	known, err := b.Receive(id, seq, command(id, b.now.Add(time.Hour)))
	if err != nil || known != nil {
		b.t.Fatalf("Receive(%s) = %v, %v; want nil, nil", id, known, err)
	}
}

func (b *book) entry(id string) *journal.Entry {
	b.t.Helper()
	e, err := b.Get(id)
	b.must(err)
	return e
}

// ids returns the space-separated IDs of the entries at the given steps.
func (b *book) ids(steps ...journal.Step) string {
	b.t.Helper()
	list, err := b.List(steps...)
	b.must(err)
	var ids []string
	for _, e := range list {
		ids = append(ids, e.ID)
	}
	return strings.Join(ids, " ")
}

func command(id string, expires time.Time) string {
	text, err := json.Marshal(api.Command{ID: id, Kind: "stop", CreatedAt: noon, ExpiresAt: expires, Payload: json.RawMessage(`{}`)})
	if err != nil {
		panic(err)
	}
	return string(text)
}

func TestEveryStepSurvivesARestart(t *testing.T) {
	b := open(t)
	b.receive("cmd_1", 41)
	result := api.Result{Status: api.OutcomeFailed, Error: "no <image>", Output: json.RawMessage(`{"a":1}`), Attempt: 1}
	for _, step := range []struct {
		want journal.Step
		do   func() error
	}{
		{journal.Received, func() error { return nil }},
		{journal.Accepted, func() error { return b.Accept("cmd_1") }},
		{journal.Started, func() error { _, err := b.Start("cmd_1", ""); return err }},
		{journal.Finished, func() error { return b.Finish("cmd_1", result) }},
		{journal.Confirmed, func() error { return b.Confirm("cmd_1") }},
	} {
		b.now = b.now.Add(time.Second)
		b.must(step.do())
		before := b.entry("cmd_1")
		b.reopen()
		after := b.entry("cmd_1")
		if after.Step != step.want || text(t, before) != text(t, after) || after.Data != command("cmd_1", noon.Add(time.Hour)) || after.Seq != 41 {
			t.Errorf("want an identical %s entry before and after reopening:\n%s\n%s", step.want, text(t, before), text(t, after))
		}
	}
	e := b.entry("cmd_1")
	if text(t, e.Result) != text(t, result) || e.Attempt != 1 {
		t.Errorf("result = %s, want it unchanged", text(t, e.Result))
	}
	for i, at := range []time.Time{e.ReceivedAt, e.AcceptedAt, e.StartedAt, e.EndedAt, e.ConfirmedAt} {
		if want := noon.Add(time.Duration(i+1) * time.Second); i > 0 && !at.Equal(want) {
			t.Errorf("time %d is %v, want %v", i, at, want)
		}
	}
}

func text(t *testing.T, v any) string {
	t.Helper()
	data, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestEpochStaysAndStartsCountUp(t *testing.T) {
	b := open(t)
	first := b.Session()
	if _, err := api.ParseAgentSession(first.String()); err != nil || first.Starts != 1 {
		t.Fatalf("Session() = %s, %v; want a valid first session", first, err)
	}
	if first != b.Session() {
		t.Error("Session() changed between calls")
	}
	for starts := int64(2); starts < 5; starts++ {
		b.reopen()
		next := b.Session()
		if next.Epoch != first.Epoch || next.Starts != starts || next.Random == first.Random || !next.Inherits(first) {
			t.Errorf("session after %s = %s, want its successor", first, next)
		}
	}
	if other := open(t).Session(); other.Epoch == first.Epoch {
		t.Errorf("two journals share epoch %s", first.Epoch)
	}
}

func TestReceivesOnce(t *testing.T) {
	b := open(t)
	b.receive("cmd_1", 7)
	b.must(b.Accept("cmd_1"))
	known, err := b.Receive("cmd_1", 9, `{"id":"cmd_1","other":true}`)
	if err != nil || known == nil || known.Seq != 7 || known.Step != journal.Accepted || known.Data != command("cmd_1", noon.Add(time.Hour)) {
		t.Errorf("second Receive() = %+v, %v; want the existing entry", known, err)
	}
	if e := b.entry("cmd_1"); text(t, e) != text(t, known) {
		t.Errorf("entry was overwritten: %+v", e)
	}
	if e := b.entry("cmd_2"); e != nil {
		t.Errorf("Get(unknown) = %+v, want nil", e)
	}
	if seq, err := b.HighestSeq(); err != nil || seq != 7 {
		t.Errorf("HighestSeq() = %d, %v; want 7", seq, err)
	}
}

func TestListsInTheOrderOfSeq(t *testing.T) {
	b := open(t)
	for i, id := range []string{"cmd_c", "cmd_a", "cmd_d", "cmd_b"} {
		b.receive(id, int64(i+1))
	}
	b.must(b.Accept("cmd_d"))
	got := b.ids(journal.Received) + ", " + b.ids(journal.Received, journal.Accepted) + ", " + b.ids(journal.Started)
	if want := "cmd_c cmd_a cmd_b, cmd_c cmd_a cmd_d cmd_b, "; got != want {
		t.Errorf("List() = %q, want %q", got, want)
	}
}

func TestStepsThatDoNotFit(t *testing.T) {
	b := open(t)
	for name, do := range map[string]func() error{
		"accept":  func() error { return b.Accept("cmd_0") },
		"start":   func() error { _, err := b.Start("cmd_0", ""); return err },
		"finish":  func() error { return b.Finish("cmd_0", api.Result{}) },
		"refuse":  func() error { return b.Refuse("cmd_0", "x") },
		"confirm": func() error { return b.Confirm("cmd_0") },
	} {
		if err := do(); err == nil || !strings.Contains(err.Error(), "cmd_0") {
			t.Errorf("%s of an unknown command = %v, want an error that names it", name, err)
		}
	}
	b.receive("cmd_1", 1)
	b.must(b.Confirm("cmd_1"))
	if e := b.entry("cmd_1"); e.Step != journal.Received {
		t.Errorf("step after Confirm without a result = %s, want received", e.Step)
	}
	b.must(b.Accept("cmd_1"))
	if _, err := b.Start("cmd_1", ""); err != nil {
		t.Fatal(err)
	}
	b.now = b.now.Add(time.Hour)
	b.must(b.Accept("cmd_1")) // ack renewed after a restart
	if e := b.entry("cmd_1"); e.Step != journal.Started || !e.AcceptedAt.Equal(b.now) || !e.StartedAt.Equal(noon) {
		t.Errorf("entry = %+v, want only AcceptedAt updated", e)
	}
}

func TestWantedResultsAreSentAgain(t *testing.T) {
	b := open(t)
	for i, id := range []string{"cmd_received", "cmd_refused", "cmd_finished", "cmd_confirmed"} {
		b.receive(id, int64(i+1))
	}
	b.must(b.Refuse("cmd_refused", "command_expired"))
	b.must(b.Finish("cmd_finished", api.Result{Status: api.OutcomeSucceeded}))
	b.must(b.Finish("cmd_confirmed", api.Result{Status: api.OutcomeSucceeded}))
	b.must(b.Confirm("cmd_confirmed"))
	if any, err := b.RequeueResults([]string{"cmd_unknown", "cmd_received", "cmd_refused", "cmd_finished"}); any || err != nil {
		t.Errorf("RequeueResults(unconfirmed) = %v, %v; want false", any, err)
	}
	if got := b.ids(journal.Finished); got != "cmd_finished" {
		t.Errorf("finished entries = %s, want cmd_finished", got)
	}
	if any, err := b.RequeueResults([]string{"cmd_unknown", "cmd_confirmed"}); !any || err != nil {
		t.Errorf("RequeueResults(confirmed) = %v, %v; want true", any, err)
	}
	b.reopen()
	if got := b.ids(journal.Finished); got != "cmd_finished cmd_confirmed" {
		t.Errorf("finished entries = %s, want cmd_finished cmd_confirmed", got)
	}
}

// A server restored from a backup may request a result it confirmed long ago.
func TestResultCanBeSentAgainForAWeek(t *testing.T) {
	b := open(t)
	b.receive("cmd_1", 1)
	b.must(b.Finish("cmd_1", api.Result{Status: api.OutcomeFailed, Error: "old failure"}))
	b.must(b.Confirm("cmd_1"))
	b.now = b.now.Add(7 * 24 * time.Hour)
	b.must(b.Prune())
	b.reopen()
	if any, err := b.RequeueResults([]string{"cmd_1"}); !any || err != nil {
		t.Errorf("RequeueResults() = %v, %v; want true", any, err)
	}
	if unsent, err := b.List(journal.Finished); err != nil || len(unsent) != 1 || unsent[0].Result.Error != "old failure" {
		t.Errorf("List(Finished) = %+v, %v; want the original result", unsent, err)
	}
}

func TestSweepKeepsSevenDays(t *testing.T) {
	week := 7 * 24 * time.Hour
	for name, c := range map[string]struct {
		expires, confirmed time.Duration // relative to when the command finished
		stays              time.Duration
	}{
		"typical":             {expires: 15 * time.Minute, confirmed: time.Second, stays: week + 15*time.Minute},
		"already expired":     {expires: -time.Hour, confirmed: time.Second, stays: week + time.Second},
		"long TTL":            {expires: 30 * 24 * time.Hour, confirmed: time.Second, stays: week + 30*24*time.Hour},
		"offline for a month": {expires: time.Hour, confirmed: 30 * 24 * time.Hour, stays: week + 30*24*time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			b := open(t)
			_, err := b.Receive("cmd_1", 7, command("cmd_1", noon.Add(c.expires)))
			b.must(err)
			b.must(b.Finish("cmd_1", api.Result{Status: api.OutcomeSucceeded}))
			b.now = noon.Add(c.confirmed)
			b.must(b.Confirm("cmd_1"))
			b.now = noon.Add(c.stays)
			b.must(b.Prune())
			if b.entry("cmd_1") == nil {
				t.Errorf("entry was pruned too early, after %v", c.stays)
			}
			b.now = b.now.Add(time.Second)
			b.must(b.Prune())
			if b.entry("cmd_1") != nil {
				t.Errorf("entry was not pruned after %v", c.stays+time.Second)
			}
			b.reopen()
			if seq, err := b.HighestSeq(); err != nil || seq != 7 || b.Corruption() != nil {
				t.Errorf("HighestSeq() = %d, %v; want 7", seq, err)
			}
		})
	}
}

func TestSweepDropsNothingUnfinished(t *testing.T) {
	b := open(t)
	for i, id := range []string{"cmd_1", "cmd_2", "cmd_3", "cmd_4", "cmd_5"} {
		b.receive(id, int64(i+1))
	}
	b.must(b.Accept("cmd_2"))
	_, err := b.Start("cmd_3", "")
	b.must(err)
	b.must(b.Finish("cmd_4", api.Result{Status: api.OutcomeSucceeded}))
	b.must(b.Refuse("cmd_5", "command_canceled"))
	b.now = noon.AddDate(1, 0, 0)
	b.must(b.Prune())
	if got := b.ids(journal.Received, journal.Accepted, journal.Started, journal.Finished, journal.Refused); got != "cmd_1 cmd_2 cmd_3 cmd_4" {
		t.Errorf("entries after a year = %s, want cmd_1 to cmd_4", got)
	}
}

func TestClockSetBack(t *testing.T) {
	b := open(t)
	b.receive("cmd_1", 1)
	b.must(b.Accept("cmd_1"))
	at := b.entry("cmd_1").AcceptedAt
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
		b.now = noon.Add(c.moved)
		if fresh := b.Age(at) < api.AckTTL; fresh != c.fresh {
			t.Errorf("clock moved by %v: Age() = %v, want fresh = %t", c.moved, b.Age(at), c.fresh)
		}
	}
	b.now = noon.Add(-365 * 24 * time.Hour)
	b.must(b.Finish("cmd_1", api.Result{Status: api.OutcomeSucceeded}))
	b.must(b.Confirm("cmd_1"))
	b.must(b.Prune())
	b.reopen()
	if e := b.entry("cmd_1"); e == nil || e.Step != journal.Confirmed {
		t.Errorf("entry after setting the clock back = %+v, want confirmed", e)
	}
}

// The monotonic clock stops during suspend, so Age must use the wall clock.
func TestTimesHaveNoMonotonicPart(t *testing.T) {
	j, err := journal.Open(filepath.Join(t.TempDir(), "journal.db"), time.Now)
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	past := time.Now().Round(0).Add(-90 * time.Second)
	if age, most := j.Age(past), time.Now().Round(0).Sub(past); age < 90*time.Second || age > most {
		t.Errorf("Age() = %v, want between 90s and %v", age, most)
	}
}

func TestOneProcessAtATime(t *testing.T) {
	b := open(t)
	b.receive("cmd_1", 1)
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		_, err := journal.Open(b.path, time.Now)
		if err == nil || err.Error() != "another agent is using "+b.path+"; stop it first" {
			t.Errorf("second Open() = %v, want a lock error", err)
		}
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("second Open() took %v, want at most 2s", took)
		}
	})
	if b.entry("cmd_1") == nil || b.Session().Starts != 1 {
		t.Error("the failed Open modified the journal")
	}
	b.reopen()
	if b.Session().Starts != 2 {
		t.Errorf("Starts = %d, want 2", b.Session().Starts)
	}
}
