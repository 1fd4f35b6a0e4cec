package node_test

import (
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

// condition is one of a node, which has each of them once.
func condition(t *testing.T, n api.Node, kind api.ConditionType) (found api.Condition) {
	t.Helper()
	count := 0
	for _, c := range n.Conditions {
		if c.Type == kind {
			found, count = c, count+1
		}
	}
	if count != 1 || found.Status == "" || found.Reason == "" {
		t.Fatalf("%s: %d times in %+v", kind, count, n.Conditions)
	}
	return found
}

// beatIn is a heartbeat in a protocol.
func beatIn(t *testing.T, a *servertest.Agent, protocol int, req api.HeartbeatRequest) {
	t.Helper()
	caller := auth.Caller{Node: a.ID, Protocol: protocol, Session: a.Session}
	if _, err := a.Heartbeats.Heartbeat(auth.WithCaller(t.Context(), caller), req); err != nil {
		t.Fatal(err)
	}
}

func TestConditions(t *testing.T) {
	docker := func(available bool, reason string) *api.Health {
		return &api.Health{Runtimes: map[string]api.RuntimeHealth{"docker": {Available: available, Reason: reason, Message: "do this"}}}
	}
	f := servertest.New(t, servertest.SQLite(t))
	f.Reconfigure(func(cfg *wiring.Config) { cfg.Protocol = api.ProtocolRange{Min: 1, Max: 2} })
	for name, c := range map[string]struct {
		says           api.HeartbeatRequest
		protocol       int
		kind           api.ConditionType
		status, reason string
		message        string
	}{
		"stream that is not open": {api.HeartbeatRequest{Wake: &api.WakeStatus{Transport: "stream"}}, 1, api.ConditionConnected, "False", "NoStream", "next heartbeat"},
		"poll":                    {api.HeartbeatRequest{Wake: &api.WakeStatus{Transport: "long_poll", Reason: "a proxy"}}, 1, api.ConditionConnected, "True", "Polling", "a proxy"},
		"interval":                {api.HeartbeatRequest{Wake: &api.WakeStatus{Transport: "interval", Reason: "a wall"}}, 1, api.ConditionConnected, "False", "NoStream", "a wall"},
		"no word of being woken":  {api.HeartbeatRequest{}, 1, api.ConditionConnected, "False", "NoStream", "next heartbeat"},
		"newest protocol":         {api.HeartbeatRequest{}, 2, api.ConditionCompatible, "True", "Current", ""},
		"older protocol":          {api.HeartbeatRequest{}, 1, api.ConditionCompatible, "True", "LegacyAgent", "uses protocol 1, but the latest is 2"},
		"Docker":                  {api.HeartbeatRequest{Health: docker(true, "")}, 1, api.ConditionDocker, "True", "Available", ""},
		"Docker absent":           {api.HeartbeatRequest{Health: docker(false, "absent")}, 1, api.ConditionDocker, "False", "Absent", "do this"},
		"Docker forbidden":        {api.HeartbeatRequest{Health: docker(false, "forbidden")}, 1, api.ConditionDocker, "False", "PermissionDenied", "do this"},
		"Docker hanging":          {api.HeartbeatRequest{Health: docker(false, "unresponsive")}, 1, api.ConditionDocker, "False", "Unresponsive", "do this"},
		"Docker too old":          {api.HeartbeatRequest{Health: docker(false, "too_old")}, 1, api.ConditionDocker, "False", "TooOld", "do this"},
		"Docker otherwise":        {api.HeartbeatRequest{Health: docker(false, "of_a_newer_agent")}, 1, api.ConditionDocker, "False", "Unusable", "do this"},
		"Docker not told":         {api.HeartbeatRequest{Health: &api.Health{}}, 1, api.ConditionDocker, "Unknown", "NotReported", "not reported"},
		"no health":               {api.HeartbeatRequest{}, 1, api.ConditionDocker, "Unknown", "NotReported", "not reported"},
		"clock":                   {api.HeartbeatRequest{ClockSkewS: new(int64(5))}, 1, api.ConditionClock, "True", "Synchronized", ""},
		"clock a little slow":     {api.HeartbeatRequest{ClockSkewS: new(int64(-5))}, 1, api.ConditionClock, "True", "Synchronized", ""},
		"clock ahead":             {api.HeartbeatRequest{ClockSkewS: new(int64(6))}, 1, api.ConditionClock, "False", "Ahead", "6 s ahead"},
		"clock behind":            {api.HeartbeatRequest{ClockSkewS: new(int64(-3600))}, 1, api.ConditionClock, "False", "Behind", "3600 s behind"},
		"no clock":                {api.HeartbeatRequest{}, 1, api.ConditionClock, "Unknown", "NotReported", "not reported"},
	} {
		a := f.Join(t, "")
		beatIn(t, a, c.protocol, c.says)
		got := condition(t, get(t, f, a.ID), c.kind)
		if string(got.Status) != c.status || got.Reason != c.reason || !strings.Contains(got.Message, c.message) || c.message == "" && got.Message != "" {
			t.Errorf("%s: got %+v", name, got)
		}
		if got.Since == nil || !got.Since.Equal(f.Clock.Now()) {
			t.Errorf("%s: since %v", name, got.Since)
		}
	}
}

// Since is when a condition came to be as it is, whether anybody looked or not,
// and by no clock but the server's.
func TestConditionSince(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	began := f.Clock.Now()
	beat := func(skew int64) {
		t.Helper()
		a.Heartbeat(t, api.HeartbeatRequest{ClockSkewS: &skew})
		f.Clock.Advance(api.HeartbeatInterval)
	}
	is := func(reason string, since time.Time) {
		t.Helper()
		if c := condition(t, get(t, f, a.ID), api.ConditionClock); c.Reason != reason || !c.Since.Equal(since) {
			t.Errorf("%s since %v, want %s since %v", c.Reason, c.Since, reason, since)
		}
	}
	beat(0)
	beat(1)
	changed := f.Clock.Now()
	for _, skew := range []int64{60, 3600, 10 * 365 * 86400} {
		beat(skew)
	}
	is("Ahead", changed)
	a = a.WithSession("e1", 2, "r2") // a restart of the agent is none of the machine
	beat(60)
	is("Ahead", changed)
	back := f.Clock.Now()
	beat(0)
	is("Synchronized", back)
	f.Clock.Advance(-24 * time.Hour)
	beat(0)
	if c := condition(t, get(t, f, a.ID), api.ConditionClock); c.Since.After(f.Clock.Now()) || c.Since.After(began) {
		t.Errorf("after the clock was set back it holds since %v, and now is %v", c.Since, f.Clock.Now())
	}
}

// Who was turned away for its protocol is seen to be, until it is let in.
func TestRefusedProtocol(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	f.Reconfigure(func(cfg *wiring.Config) { cfg.Protocol = api.ProtocolRange{Min: 2, Max: 3} })
	a := f.Join(t, "web")
	is := func(status api.ConditionStatus, reason, message string) {
		t.Helper()
		if c := condition(t, get(t, f, a.ID), api.ConditionCompatible); c.Status != status || c.Reason != reason || !strings.Contains(c.Message, message) {
			t.Errorf("want %s %s, got %+v", status, reason, c)
		}
	}
	is(api.ConditionUnknown, "NotSeenSinceStart", "no heartbeat")
	f.Presence.RecordProtocolMismatch(auth.Caller{Node: a.ID, Protocol: 1})
	is(api.ConditionFalse, "ProtocolTooOld", "upgrade the agent")
	f.Presence.RecordProtocolMismatch(auth.Caller{Node: a.ID, Protocol: 4})
	is(api.ConditionFalse, "ProtocolTooNew", "upgrade the server")
	beatIn(t, a, 3, api.HeartbeatRequest{})
	is(api.ConditionTrue, "Current", "")
	f.Presence.RecordProtocolMismatch(auth.Caller{Protocol: 9}) // a join
}

func TestConditionsOfASilentNode(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	a.Heartbeat(t, api.HeartbeatRequest{
		Wake: &api.WakeStatus{Transport: "long_poll"}, Health: &api.Health{Runtimes: map[string]api.RuntimeHealth{"docker": {Available: true}}},
	})
	seen := f.Clock.Now()
	f.Clock.Advance(time.Minute - time.Millisecond)
	n := get(t, f, a.ID)
	if c := condition(t, n, api.ConditionConnected); c.Status != api.ConditionFalse || c.Reason != "NoStream" || !c.Since.Equal(seen) {
		t.Errorf("who is offline is %+v", c)
	}
	if c := condition(t, n, api.ConditionDocker); c.Status != api.ConditionTrue || n.Health == nil {
		t.Errorf("health does not count any more: %+v", c)
	}
	f.Clock.Advance(time.Millisecond)
	n = get(t, f, a.ID)
	if c := condition(t, n, api.ConditionDocker); c.Status != api.ConditionUnknown || n.Health != nil {
		t.Errorf("health of a minute ago still counts: %+v", c)
	}
	if c := condition(t, get(t, f.Restarted(), a.ID), api.ConditionDocker); c.Reason != "NotSeenSinceStart" || c.Since != nil {
		t.Errorf("after a restart of the server: %+v", c)
	}
	if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: a.ID}); err != nil {
		t.Fatal(err)
	}
	if n := get(t, f, a.ID); n.Conditions != nil || n.Metrics != nil || n.Health != nil {
		t.Errorf("a revoked node is %+v", n)
	}
}

// A sample says when it came and is not taken for the present for long.
func TestSample(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	took := f.Clock.Now()
	a.Heartbeat(t, api.HeartbeatRequest{Seq: 2, Metrics: &api.Metrics{
		IntervalS: 60, Node: &api.NodeMetrics{CPUPct: new(12.5)}, Instances: []api.InstanceMetrics{{DeploymentID: "d1"}}, Omitted: 3,
	}})
	a.Heartbeat(t, api.HeartbeatRequest{Seq: 3}) // without one
	a.Heartbeat(t, api.HeartbeatRequest{Seq: 1, Metrics: &api.Metrics{Omitted: 9}})
	is := func(current bool) {
		t.Helper()
		m := get(t, f, a.ID).Metrics
		if m == nil || m.Current != current || !m.TakenAt.Equal(took) || *m.Node.CPUPct != 12.5 || len(m.Instances) != 1 || m.Omitted != 3 {
			t.Errorf("want current %v, got %+v", current, m)
		}
	}
	is(true)
	f.Clock.Advance(2*time.Minute - time.Millisecond)
	is(true)
	f.Clock.Advance(time.Millisecond)
	is(false)
	page, err := f.Nodes.List(t.Context(), api.ListNodesRequest{})
	if err != nil || len(page.Items) != 1 || page.Items[0].Metrics.Instances != nil || page.Items[0].Metrics.Omitted != 3 {
		t.Errorf("a list has %+v, %v", page, err)
	}
	is(false) // the list took nothing away
	a.Heartbeat(t, api.HeartbeatRequest{Seq: 4, Metrics: &api.Metrics{}})
	f.Clock.Advance(time.Minute)
	if m := get(t, f, a.ID).Metrics; m.Current || m.Node != nil {
		t.Errorf("unless said, a sample is current for a minute: %+v", m)
	}
}
