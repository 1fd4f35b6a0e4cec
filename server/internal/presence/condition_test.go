package presence_test

import (
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

// heartbeatWithProtocol sends a heartbeat using the given protocol version.
func heartbeatWithProtocol(t *testing.T, a *servertest.Agent, protocol int, req api.HeartbeatRequest) {
	t.Helper()
	caller := auth.Caller{Node: a.ID, Protocol: protocol, Session: a.Session}
	if _, err := a.Heartbeats.Heartbeat(auth.WithCaller(t.Context(), caller), req); err != nil {
		t.Fatal(err)
	}
}

func TestConditions(t *testing.T) {
	docker := func(available bool, reason string) *api.Health {
		return &api.Health{
			Runtimes: map[string]api.RuntimeHealth{
				"docker": {Available: available, Reason: reason, Message: "do this"},
			},
		}
	}
	f := servertest.New(t, servertest.SQLite(t))
	f.Reconfigure(func(cfg *wiring.Config) { cfg.Protocol = api.ProtocolRange{Min: 1, Max: 2} })
	for name, c := range map[string]struct {
		req            api.HeartbeatRequest
		protocol       int
		kind           api.ConditionType
		status, reason string
		message        string
	}{
		"stream not open": {
			api.HeartbeatRequest{TransportStatus: &api.TransportStatus{Transport: "stream"}},
			1, api.ConditionConnected, "False", "NoStream", "next heartbeat",
		},
		"poll": {
			api.HeartbeatRequest{TransportStatus: &api.TransportStatus{Transport: "long_poll", Reason: "a proxy"}},
			1, api.ConditionConnected, "True", "Polling", "a proxy",
		},
		"interval": {
			api.HeartbeatRequest{TransportStatus: &api.TransportStatus{Transport: "interval", Reason: "a firewall"}},
			1, api.ConditionConnected, "False", "NoStream", "a firewall",
		},
		"no transport reported": {
			api.HeartbeatRequest{}, 1, api.ConditionConnected, "False", "NoStream", "next heartbeat",
		},
		"newest protocol": {api.HeartbeatRequest{}, 2, api.ConditionCompatible, "True", "Current", ""},
		"older protocol": {
			api.HeartbeatRequest{},
			1, api.ConditionCompatible, "True", "LegacyAgent", "uses protocol 1, but the latest is 2",
		},
		"Docker available": {
			api.HeartbeatRequest{Health: docker(true, "")}, 1, api.ConditionDocker, "True", "Available", "",
		},
		"Docker absent": {
			api.HeartbeatRequest{Health: docker(false, "absent")}, 1, api.ConditionDocker, "False", "Absent", "do this",
		},
		"Docker forbidden": {
			api.HeartbeatRequest{Health: docker(false, "forbidden")},
			1, api.ConditionDocker, "False", "PermissionDenied", "do this",
		},
		"Docker hanging": {
			api.HeartbeatRequest{Health: docker(false, "unresponsive")},
			1, api.ConditionDocker, "False", "Unresponsive", "do this",
		},
		"Docker too old": {
			api.HeartbeatRequest{Health: docker(false, "too_old")},
			1, api.ConditionDocker, "False", "TooOld", "do this",
		},
		"Docker unknown reason": {
			api.HeartbeatRequest{Health: docker(false, "from_newer_agent")},
			1, api.ConditionDocker, "False", "Unusable", "do this",
		},
		"Docker not reported": {
			api.HeartbeatRequest{Health: &api.Health{}},
			1, api.ConditionDocker, "Unknown", "NotReported", "not reported",
		},
		"no health": {api.HeartbeatRequest{}, 1, api.ConditionDocker, "Unknown", "NotReported", "not reported"},
		"clock slightly ahead": {
			api.HeartbeatRequest{ClockSkewS: new(int64(5))}, 1, api.ConditionClock, "True", "Synchronized", "",
		},
		"clock slightly behind": {
			api.HeartbeatRequest{ClockSkewS: new(int64(-5))}, 1, api.ConditionClock, "True", "Synchronized", "",
		},
		"clock ahead": {
			api.HeartbeatRequest{ClockSkewS: new(int64(6))}, 1, api.ConditionClock, "False", "Ahead", "6 s ahead",
		},
		"clock behind": {
			api.HeartbeatRequest{ClockSkewS: new(int64(-3600))},
			1, api.ConditionClock, "False", "Behind", "3600 s behind",
		},
		"clock not reported": {api.HeartbeatRequest{}, 1, api.ConditionClock, "Unknown", "NotReported", "not reported"},
		"registry reachable": {
			api.HeartbeatRequest{Health: &api.Health{Registry: &api.RegistryHealth{Configured: true, Reachable: true}}},
			1, api.ConditionRegistry, "True", "Reachable", "",
		},
		"registry unreachable": {
			api.HeartbeatRequest{Health: &api.Health{Registry: &api.RegistryHealth{Configured: true, Error: "timeout"}}},
			1, api.ConditionRegistry, "False", "Unreachable", "built-in registry: timeout",
		},
		"state not reported": {
			api.HeartbeatRequest{Health: &api.Health{}},
			1, api.ConditionStateWritable, "Unknown", "NotReported", "not reported",
		},
		"state writable": {
			api.HeartbeatRequest{Health: &api.Health{State: &api.StateHealth{Writable: true}}},
			1, api.ConditionStateWritable, "True", "Writable", "",
		},
		"state not writable": {
			api.HeartbeatRequest{Health: &api.Health{State: &api.StateHealth{Message: "disk full"}}},
			1, api.ConditionStateWritable, "False", "WriteFailed", "(disk full); free disk space",
		},
	} {
		a := f.Join(t, "")
		heartbeatWithProtocol(t, a, c.protocol, c.req)
		got := servertest.Condition(t, f.Node(t, a.ID), c.kind)
		if string(got.Status) != c.status || got.Reason != c.reason ||
			!strings.Contains(got.Message, c.message) || c.message == "" && got.Message != "" {
			t.Errorf("%s: condition = %+v, want %s, %s, %q", name, got, c.status, c.reason, c.message)
		}
		if got.Since == nil || !got.Since.Equal(f.Clock.Now()) {
			t.Errorf("%s: Since = %v, want the current time", name, got.Since)
		}
	}
}

// Since is the time of the last transition on the server's clock, regardless of
// when the node is read.
func TestConditionSince(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	start := f.Clock.Now()
	heartbeat := func(skew int64) {
		t.Helper()
		a.Heartbeat(t, api.HeartbeatRequest{ClockSkewS: &skew})
		f.Clock.Advance(api.HeartbeatInterval)
	}
	check := func(reason string, since time.Time) {
		t.Helper()
		c := servertest.Condition(t, f.Node(t, a.ID), api.ConditionClock)
		if c.Reason != reason || !c.Since.Equal(since) {
			t.Errorf("%s since %v, want %s since %v", c.Reason, c.Since, reason, since)
		}
	}
	heartbeat(0)
	heartbeat(1)
	changed := f.Clock.Now()
	for _, skew := range []int64{60, 3600, 10 * 365 * 86400} {
		heartbeat(skew)
	}
	check("Ahead", changed)
	a = a.WithSession("e1", 2, "r2") // an agent restart does not reset Since
	heartbeat(60)
	check("Ahead", changed)
	recovered := f.Clock.Now()
	heartbeat(0)
	check("Synchronized", recovered)
	f.Clock.Advance(-24 * time.Hour)
	heartbeat(0)
	c := servertest.Condition(t, f.Node(t, a.ID), api.ConditionClock)
	if c.Since.After(f.Clock.Now()) || c.Since.After(start) {
		t.Errorf("Since = %v after the clock moved backward, want no later than %v", c.Since, f.Clock.Now())
	}
}

// A protocol mismatch is shown until the node sends a compatible heartbeat.
func TestProtocolMismatchCondition(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	f.Reconfigure(func(cfg *wiring.Config) { cfg.Protocol = api.ProtocolRange{Min: 2, Max: 3} })
	a := f.Join(t, "web")
	check := func(status api.ConditionStatus, reason, message string) {
		t.Helper()
		c := servertest.Condition(t, f.Node(t, a.ID), api.ConditionCompatible)
		if c.Status != status || c.Reason != reason || !strings.Contains(c.Message, message) {
			t.Errorf("condition = %+v, want %s %s", c, status, reason)
		}
	}
	check(api.ConditionUnknown, "NotSeenSinceStart", "no heartbeat")
	f.Presence.RecordProtocolMismatch(auth.Caller{Node: a.ID, Protocol: 1})
	check(api.ConditionFalse, "ProtocolTooOld", "upgrade the agent")
	f.Presence.RecordProtocolMismatch(auth.Caller{Node: a.ID, Protocol: 4})
	check(api.ConditionFalse, "ProtocolTooNew", "upgrade the server")
	heartbeatWithProtocol(t, a, 3, api.HeartbeatRequest{})
	check(api.ConditionTrue, "Current", "")
	f.Presence.RecordProtocolMismatch(auth.Caller{Protocol: 9}) // a join request has no node and is ignored
}

func TestConditionsOfOfflineNode(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	a.Heartbeat(t, api.HeartbeatRequest{
		TransportStatus: &api.TransportStatus{Transport: "long_poll"},
		Health:          &api.Health{Runtimes: map[string]api.RuntimeHealth{"docker": {Available: true}}},
	})
	seen := f.Clock.Now()
	f.Clock.Advance(time.Minute - time.Millisecond)
	n := f.Node(t, a.ID)
	c := servertest.Condition(t, n, api.ConditionConnected)
	if c.Status != api.ConditionFalse || c.Reason != "NoStream" || !c.Since.Equal(seen) {
		t.Errorf("offline node: condition = %+v, want NoStream since the last heartbeat", c)
	}
	if c := servertest.Condition(t, n, api.ConditionDocker); c.Status != api.ConditionTrue || n.Health == nil {
		t.Errorf("before health expires: condition = %+v, want True", c)
	}
	f.Clock.Advance(time.Millisecond)
	n = f.Node(t, a.ID)
	if c := servertest.Condition(t, n, api.ConditionDocker); c.Status != api.ConditionUnknown || n.Health != nil {
		t.Errorf("after health expires: condition = %+v, want Unknown", c)
	}
	c = servertest.Condition(t, f.Restarted().Node(t, a.ID), api.ConditionDocker)
	if c.Reason != "NotSeenSinceStart" || c.Since != nil {
		t.Errorf("after a server restart: condition = %+v, want NotSeenSinceStart", c)
	}
	if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: a.ID}); err != nil {
		t.Fatal(err)
	}
	if n := f.Node(t, a.ID); n.Conditions != nil || n.Metrics != nil || n.Health != nil {
		t.Errorf("revoked node = %+v, want no conditions, metrics or health", n)
	}
}

// A sample carries its receipt time and is current for two reporting intervals.
func TestMetricsSampleGoesStale(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	takenAt := f.Clock.Now()
	a.Heartbeat(t, api.HeartbeatRequest{Seq: 2, Metrics: &api.Metrics{
		IntervalS: 60,
		Node:      &api.NodeMetrics{CPUPct: new(12.5)},
		Instances: []api.InstanceMetrics{{DeploymentID: "d1"}},
		Omitted:   3,
	}})
	a.Heartbeat(t, api.HeartbeatRequest{Seq: 3}) // no metrics
	a.Heartbeat(t, api.HeartbeatRequest{Seq: 1, Metrics: &api.Metrics{Omitted: 9}})
	check := func(current bool) {
		t.Helper()
		m := f.Node(t, a.ID).Metrics
		if m == nil || m.Current != current || !m.TakenAt.Equal(takenAt) ||
			*m.Node.CPUPct != 12.5 || len(m.Instances) != 1 || m.Omitted != 3 {
			t.Errorf("Metrics = %+v, want the first sample with Current = %v", m, current)
		}
	}
	check(true)
	f.Clock.Advance(2*time.Minute - time.Millisecond)
	check(true)
	f.Clock.Advance(time.Millisecond)
	check(false)
	page, err := f.Nodes.List(t.Context(), api.ListNodesRequest{})
	if err != nil || len(page.Items) != 1 || page.Items[0].Metrics.Instances != nil ||
		page.Items[0].Metrics.Omitted != 3 {
		t.Errorf("List() = %+v, %v; want metrics without instances", page, err)
	}
	check(false) // List must not modify the stored sample
	a.Heartbeat(t, api.HeartbeatRequest{Seq: 4, Metrics: &api.Metrics{}})
	f.Clock.Advance(time.Minute)
	if m := f.Node(t, a.ID).Metrics; m.Current || m.Node != nil {
		t.Errorf("Metrics = %+v, want an empty sample that is stale after the default of one minute", m)
	}
}
