package heartbeat_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestHeartbeatWarnsAboutInvalidFields(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	const capacity = `"cpu_cores": 8, "mem_bytes": 1, "disk_bytes": 1`
	for fields, want := range map[string][]string{
		`"hello": {"tier": "two", "kernel": 7, "os": "linux"}`:              {"hello.kernel", "hello.tier"},
		`"hello": {"tier": 9, "runtimes": {"docker": {"deep": [[1]]}}}`:     {"hello.runtimes", "hello.tier"},
		`"hello": "hi", "process": [], "transport_status": 7, "seq": "one"`: {"hello", "process", "seq", "transport_status"},
		`"process": {"rss_bytes": 1e400}, "seq": 1e99`:                      {"process", "seq"},
		`"from_newer_agent": {"x": 1}, "hello": {"new": true}`:              nil,
		`"hello": null`: nil,
	} {
		body := "{" + capacity + ", " + fields + "}"
		var req api.HeartbeatRequest
		if err := json.Unmarshal([]byte(body), &req); err != nil {
			t.Errorf("%s: %v", body, err)
			continue
		}
		res, err := f.Heartbeats.Heartbeat(a.Context(t.Context()), req)
		if err != nil || len(res.Warnings) != len(want) {
			t.Errorf("%s: warnings = %q, %v; want warnings for %v", body, res.Warnings, err, want)
			continue
		}
		for i, name := range want {
			if !strings.HasPrefix(res.Warnings[i], name+" ") {
				t.Errorf("%s: warning = %q, want one for %s", body, res.Warnings[i], name)
			}
		}
	}
	if n := f.Node(t, a.ID); n.Hello == nil || n.CPUCores != 8 {
		t.Errorf("node = %+v, want the valid fields applied", n)
	}
}

func TestHeartbeatRequiresCapacity(t *testing.T) {
	for _, body := range []string{
		`{}`, `null`, `{"cpu_cores": 0, "mem_bytes": 1, "disk_bytes": 1}`,
		`{"cpu_cores": 8, "mem_bytes": -1, "disk_bytes": 1}`,
		`{"cpu_cores": 8, "mem_bytes": 1}`,
	} {
		var req api.HeartbeatRequest
		if err := json.Unmarshal([]byte(body), &req); err != nil {
			t.Errorf("%s: %v", body, err)
		}
		servertest.WantCode(t, body, req.Validate(), api.Invalid)
	}
	for _, body := range []string{
		`{"cpu_cores": "8"}`, `{"cpu_cores": 8.5}`, `{"mem_bytes": 1e400}`, `{"disk_bytes": []}`, `[]`, `7`, `"x"`,
	} {
		if json.Unmarshal([]byte(body), new(api.HeartbeatRequest)) == nil {
			t.Errorf("Unmarshal(%s) succeeded, want an error", body)
		}
	}
}

func TestHeartbeatResponse(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, other := f.Join(t, "web"), f.Join(t, "other")
		before := a.Heartbeat(t, api.HeartbeatRequest{})
		if before.NextHeartbeatS != 10 || !before.ServerTime.Equal(f.Clock.Now()) ||
			*before.Cursors.Trust != f.Authority.State().Generation ||
			len(before.ResultsRequested) != 0 || len(before.Warnings) != 0 {
			t.Errorf("unexpected first response: %+v", before)
		}
		first, second, queued := a.SendStop(t), a.SendStop(t), a.SendStop(t)
		other.SendStop(t)
		a.Fetch(t)
		for _, id := range []string{second.ID, first.ID} {
			if err := a.Ack(t, id); err != nil {
				t.Fatal(err)
			}
		}
		after := a.Heartbeat(t, api.HeartbeatRequest{})
		if *after.Cursors.Commands == *before.Cursors.Commands {
			t.Error("commands cursor did not change")
		}
		if !slices.Equal(after.ResultsRequested, []string{first.ID, second.ID}) {
			t.Errorf("ResultsRequested = %v, want both acked commands in queue order", after.ResultsRequested)
		}
		if _, err := a.Result(t, first.ID, api.Result{Status: api.OutcomeSucceeded}); err != nil {
			t.Fatal(err)
		}
		if got := a.Heartbeat(t, api.HeartbeatRequest{}).ResultsRequested; !slices.Equal(got, []string{second.ID}) {
			t.Errorf("ResultsRequested = %v, want only the second command (%s was never acked)", got, queued.ID)
		}
	})
}

func TestNewJournalLosesAckedCommands(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		a.Heartbeat(t, api.HeartbeatRequest{})
		acked, finished, queued := a.SendStop(t), a.SendStop(t), a.SendStop(t)
		a.Run(t, finished.ID, api.Result{Status: api.OutcomeSucceeded})
		if err := a.Ack(t, acked.ID); err != nil {
			t.Fatal(err)
		}
		a.WithSession("e1", 2, "r2").Heartbeat(t, api.HeartbeatRequest{}) // a restart keeps the journal
		if s := f.CommandStatus(t, acked.ID); s.State != api.Acked {
			t.Fatalf("state after an agent restart = %s, want acked", s.State)
		}
		newJournal := a.LoseJournal(t)
		newJournal.Heartbeat(t, api.HeartbeatRequest{})
		if s := f.CommandStatus(t, acked.ID); s.State != api.Lost || s.Reason != "journal_lost" || s.NeverRan {
			t.Errorf("acked command = %+v, want lost with reason journal_lost", s)
		}
		finishedState := f.CommandStatus(t, finished.ID).State
		unackedState := f.CommandStatus(t, queued.ID).State
		if finishedState != api.Succeeded || unackedState != api.Delivered {
			t.Errorf("other commands = %s, %s; want succeeded, delivered", finishedState, unackedState)
		}
		got := f.EventKinds(t, acked.ID)
		if !slices.Equal(got, []string{"command_queued", "command_delivered", "command_acked", "command_lost"}) {
			t.Errorf("events = %v, want queued, delivered, acked, lost", got)
		}
		if err := newJournal.Ack(t, queued.ID); err != nil {
			t.Errorf("Ack() from the new journal = %v, want nil", err)
		}
	})
}

// An agent may ack before its first heartbeat on a new journal.
func TestAckSurvivesFirstHeartbeat(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		c := a.SendStop(t)
		a.Fetch(t)
		if err := a.Ack(t, c.ID); err != nil {
			t.Fatal(err)
		}
		a.Heartbeat(t, api.HeartbeatRequest{})
		if s := f.CommandStatus(t, c.ID); s.State != api.Acked {
			t.Errorf("state = %s, want acked", s.State)
		}
	})
}
