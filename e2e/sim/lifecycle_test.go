package sim

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server"
)

// Over 25 hours, longer than a certificate's lifetime, the node stays online,
// renews and still receives commands within a second. The intervals are longer
// than in production to keep the test fast.
func TestNodeStaysOnlineAcrossCertificateRenewal(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim := simfleet.New(t)
		sim.Intervals = server.Intervals{Heartbeat: time.Minute, Flush: time.Minute, Sweep: time.Minute}
		sim.StartServer()
		cfg, joined := sim.Join("web-1", agent.Config{
			Intervals: agent.Intervals{Observe: 10 * time.Minute, Metrics: 10 * time.Minute},
		})
		if joined.AlreadyJoined || joined.Name != "web-1" {
			t.Fatalf("Join() = %+v, want a new node named web-1", joined)
		}
		sim.StartAgent(cfg)
		time.Sleep(5 * time.Second)
		first := sim.Node("web-1")
		if first.Presence != api.Online || first.Hello == nil || first.CPUCores == 0 {
			t.Fatalf("node after 5s = %+v, want online with host information", first)
		}

		missed := 0
		for hour := range 25 {
			time.Sleep(time.Hour)
			n := sim.Node("web-1")
			if n.Presence != api.Online || time.Since(*n.LastSeenAt) > 61*time.Second {
				missed++
				t.Errorf("hour %d: node is %s, last seen %v ago; want online",
					hour+1, n.Presence, time.Since(*n.LastSeenAt))
			}
		}
		// Renewal happens at 45-55% of the lifetime, so once or twice by now.
		expiry := sim.Node("web-1").CertificateExpiresAt
		remaining := time.Until(*expiry)
		if remaining < 10*time.Hour+45*time.Minute || !expiry.After(first.CertificateExpiresAt.Add(10*time.Hour)) {
			t.Errorf("certificate is valid for %v and the first expired at %v, want it renewed",
				remaining, first.CertificateExpiresAt)
		}

		sent := time.Now()
		c := simfleet.Must(sim, api.SendCommand, api.SendCommandRequest{
			WriteOptions: api.WriteOptions{Wait: 10},
			Node:         "web-1",
			Kind:         "stop",
			Payload:      []byte(`{"app_id": "app_1", "app": "web"}`),
		})
		if !c.State.Terminal() || c.AckedAt == nil || c.AckedAt.Sub(sent) > time.Second {
			t.Errorf("command sent at %v, acked at %v, state %s; want an ack within 1s", sent, c.AckedAt, c.State)
		}
		if offline := sim.CountEvents("node_offline"); offline != 0 || missed != 0 {
			t.Errorf("node went offline %d times and missed %d heartbeats, want 0", offline, missed)
		}
	})
}

// An agent can renew an expired certificate within the grace period. After
// that, it reports that it must rejoin.
func TestRenewalGracePeriod(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		downtime   time.Duration
		wantOnline bool
	}{
		"within grace period": {24*time.Hour + 6*24*time.Hour + 23*time.Hour, true},
		"after grace period":  {24*time.Hour + 7*24*time.Hour + time.Hour, false},
	} {
		t.Run(name, func(t *testing.T) {
			simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
				cfg, _ := sim.Join("web-1", agent.Config{})
				sim.StartAgent(cfg).Stop()
				sim.StopServer()
				time.Sleep(c.downtime)
				sim.StartServer()
				running := sim.StartAgent(cfg)
				time.Sleep(10 * time.Second)
				if online := sim.Node("web-1").Presence == api.Online; online != c.wantOnline {
					t.Errorf("online = %v, want %v", online, c.wantOnline)
				}
				running.Stop()
				status, err := agent.ReadStatus(cfg)
				if err != nil || c.wantOnline == strings.Contains(status.LastFailure, "join again") {
					t.Errorf("last failure = %q (error: %v), want advice to rejoin only after the grace period",
						status.LastFailure, err)
				}
			})
		})
	}
}

// After upgrade_required the agent retries every five minutes. It returns to
// its normal interval as soon as a request succeeds.
func TestAgentBacksOffWhenUpgradeRequired(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		sim.StopServer()
		sim.Protocol = api.ProtocolRange{Min: 2, Max: 3}
		sim.StartServer()
		time.Sleep(time.Hour)
		if seen := sim.Node("web-1").LastSeenAt; time.Since(*seen) < time.Hour {
			t.Errorf("last seen %v ago, want rejected heartbeats not to count", time.Since(*seen))
		}
		c := conditionOf(t, sim.Node("web-1"), api.ConditionCompatible)
		if c.Reason != "ProtocolTooOld" || time.Since(*c.Since) < 50*time.Minute {
			t.Errorf("condition = %+v, want ProtocolTooOld for at least 50m", c)
		}
		if _, err := simfleet.Call(sim, api.ListNodes, api.ListNodesRequest{}); err != nil {
			t.Errorf("ListNodes() = %v, want the operator API to be unaffected", err)
		}
		status, err := agent.ReadStatus(cfg)
		if err != nil || !strings.Contains(status.LastFailure, "upgrade the agent") {
			t.Errorf("last failure = %q (error: %v), want advice to upgrade", status.LastFailure, err)
		}
		sim.StopServer()
		sim.Protocol = api.ProtocolRange{}
		sim.StartServer()
		time.Sleep(api.SlowRetryInterval + 15*time.Second)
		first := *sim.Node("web-1").LastSeenAt
		time.Sleep(10 * time.Second)
		if second := *sim.Node("web-1").LastSeenAt; second.Sub(first) != 10*time.Second {
			t.Errorf("heartbeat interval = %v, want 10s", second.Sub(first))
		}
	})
}

// A restarted server requests a new hello (the host details and capabilities in
// a heartbeat) from each agent and does not count its own downtime as missed
// heartbeats.
func TestServerRestartDoesNotMarkNodesOffline(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		sim.StopServer()
		time.Sleep(10 * time.Minute)
		sim.StartServer()
		if got := sim.Node("web-1").Presence; got != api.PresenceUnknown {
			t.Errorf("presence right after the restart = %s, want unknown", got)
		}
		time.Sleep(31 * time.Second) // exceeds the agent's maximum backoff
		n := sim.Node("web-1")
		if n.Presence != api.Online || n.Hello == nil {
			t.Errorf("node is %s with hello %v, want online with a hello", n.Presence, n.Hello)
		}
		if got := strings.Join(sim.Events(""), " "); strings.Contains(got, "node_offline") {
			t.Errorf("events = %s, want no node_offline", got)
		}
	})
}

// A node is offline after three missed heartbeats, measured on the server's
// clock, and online again at the next heartbeat.
func TestNodeGoesOfflineAfterMissedHeartbeats(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		running := sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		running.Stop()
		time.Sleep(15 * time.Second)
		if n := sim.Node("web-1"); n.Presence != api.Online {
			t.Errorf("presence after 15s = %s, want online", n.Presence)
		}
		time.Sleep(20 * time.Second)
		if n := sim.Node("web-1"); n.Presence != api.Offline {
			t.Errorf("presence after 35s = %s, want offline", n.Presence)
		}
		sim.StartAgent(cfg)
		time.Sleep(5 * time.Second)
		if n := sim.Node("web-1"); n.Presence != api.Online {
			t.Errorf("presence after restart = %s, want online", n.Presence)
		}
		if got := strings.Join(sim.Events(""), " "); !strings.Contains(got, "node_online node_offline node_online") {
			t.Errorf("events = %s, want online, offline, online", got)
		}
	})
}

// Revocation reaches a waiting agent immediately and makes it exit. Later
// starts fail without contacting the server until the machine joins again.
func TestRevokedAgentExits(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, joined := sim.Join("web-1", agent.Config{})
		running := sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		start := time.Now()
		simfleet.Must(sim, api.RevokeNode, api.RevokeNodeRequest{Node: "web-1"})
		<-running.Done
		if err := running.Stop(); !errors.Is(err, api.NodeRevoked) || time.Since(start) > time.Second {
			t.Errorf("agent exited after %v with %v, want node_revoked within 1s", time.Since(start), err)
		}
		if _, err := agent.New(cfg); !errors.Is(err, api.NodeRevoked) {
			t.Errorf("New() = %v, want node_revoked", err)
		}
		_, rejoined := sim.Join("web-2", agent.Config{StateDir: cfg.StateDir})
		if rejoined.AlreadyJoined || rejoined.NodeID == joined.NodeID {
			t.Errorf("Join() = %+v, want a new node", rejoined)
		}
		sim.StartAgent(cfg)
		time.Sleep(5 * time.Second)
		if n := sim.Node("web-2"); n.Presence != api.Online {
			t.Errorf("presence after rejoining = %s, want online", n.Presence)
		}
	})
}

// A command for an offline node expires and is never delivered afterward.
func TestUndeliveredCommandExpires(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		d := sim.Deploy("web", "web:1")
		if d.State != api.DeploymentWaiting || !strings.Contains(d.Message, "not seen yet") {
			t.Errorf("deployment is %s (%q), want it waiting for the node", d.State, d.Message)
		}
		time.Sleep(api.DefaultCommandTTL + 2*time.Second)
		c := simfleet.Must(sim, api.GetCommand, api.CommandRequest{ID: d.CommandID})
		if c.State != api.Expired || !c.NeverRan {
			t.Errorf("command is %s with NeverRan = %v, want expired and true", c.State, c.NeverRan)
		}
		d = simfleet.Must(sim, api.GetDeployment, api.DeploymentRequest{ID: d.ID})
		if d.State != api.DeploymentFailed || !strings.Contains(d.Message, "nothing was changed") {
			t.Errorf("deployment is %s (%q), want failed without changes", d.State, d.Message)
		}
		sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		if got := strings.Join(sim.Events(c.ID), " "); got != "command_queued command_expired" {
			t.Errorf("events = %s, want only queued and expired", got)
		}
	})
}
