package sim

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
	"github.com/beckon-fleet/beckon/server"
)

// A node's certificate lives for 24 h. Its agent beats, renews at half life and
// is woken within a second for as long as both programs run. All that is done at a
// slower pace than in service: the race detector would take minutes for the day.
func TestNodeStaysOnlineAcrossCertificateRenewal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := simcluster.New(t)
		sc.Intervals = server.Intervals{Heartbeat: time.Minute, Flush: time.Minute, Sweep: time.Minute}
		sc.StartServer()
		cfg, joined := sc.Join("web-1", agent.Config{Intervals: agent.Intervals{Observe: 10 * time.Minute, Metrics: 10 * time.Minute}})
		if joined.AlreadyJoined || joined.Name != "web-1" {
			t.Fatalf("joined as %+v", joined)
		}
		sc.StartAgent(cfg)
		time.Sleep(5 * time.Second)
		first := sc.Node("web-1")
		if first.Presence != api.Online || first.Hello == nil || first.CPUCores == 0 {
			t.Fatalf("after 5 s: %+v", first)
		}

		missed := 0
		for hour := range 25 {
			time.Sleep(time.Hour)
			n := sc.Node("web-1")
			if n.Presence != api.Online || time.Since(*n.LastSeenAt) > 61*time.Second {
				missed++
				t.Errorf("hour %d: %s, last seen %v ago", hour+1, n.Presence, time.Since(*n.LastSeenAt))
			}
		}
		// Renewed at 45 to 55 % of a day, once or twice by now.
		expiry := sc.Node("web-1").CertificateExpiresAt
		if remaining := time.Until(*expiry); remaining < 10*time.Hour+45*time.Minute || !expiry.After(first.CertificateExpiresAt.Add(10*time.Hour)) {
			t.Errorf("after 25 h the certificate holds for %v, the first one held until %v", remaining, first.CertificateExpiresAt)
		}

		sent := time.Now()
		c := simcluster.Must(sc, api.SendCommand, api.SendCommandRequest{
			WriteOptions: api.WriteOptions{Wait: 10}, Node: "web-1", Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`),
		})
		if !c.State.Terminal() || c.AckedAt == nil || c.AckedAt.Sub(sent) > time.Second {
			t.Errorf("sent at %v, acked at %v, %s", sent, c.AckedAt, c.State)
		}
		if offline := strings.Count(strings.Join(sc.Events(""), " "), "node_offline"); offline != 0 || missed != 0 {
			t.Errorf("%d times offline, %d heartbeats lost", offline, missed)
		}
	})
}

// A machine that was off comes back by itself while its certificate is not
// older than the grace, and is told what to do when it is.
func TestRenewalGracePeriod(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		downtime   time.Duration
		wantOnline bool
	}{
		"within the grace": {24*time.Hour + 6*24*time.Hour + 23*time.Hour, true},
		"after the grace":  {24*time.Hour + 7*24*time.Hour + time.Hour, false},
	} {
		t.Run(name, func(t *testing.T) {
			simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
				cfg, _ := sc.Join("web-1", agent.Config{})
				sc.StartAgent(cfg).Stop()
				sc.StopServer()
				time.Sleep(c.downtime)
				sc.StartServer()
				p := sc.StartAgent(cfg)
				time.Sleep(10 * time.Second)
				if online := sc.Node("web-1").Presence == api.Online; online != c.wantOnline {
					t.Errorf("online: %v, want %v", online, c.wantOnline)
				}
				p.Stop()
				status, err := agent.ReadStatus(cfg)
				if err != nil || c.wantOnline == strings.Contains(status.LastFailure, "join again") {
					t.Errorf("it says %q, %v", status.LastFailure, err)
				}
			})
		})
	}
}

// An agent that is told to upgrade slows down to once in five minutes, and is
// back to its pace at the first accepted request.
func TestAgentBacksOffWhenUpgradeRequired(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		sc.StopServer()
		sc.Protocol = api.ProtocolRange{Min: 2, Max: 3}
		sc.StartServer()
		time.Sleep(time.Hour)
		if seen := sc.Node("web-1").LastSeenAt; time.Since(*seen) < time.Hour {
			t.Errorf("a refused heartbeat counted: seen %v ago", time.Since(*seen))
		}
		if c := conditionOf(t, sc.Node("web-1"), api.ConditionCompatible); c.Reason != "ProtocolTooOld" || time.Since(*c.Since) < 50*time.Minute {
			t.Errorf("operators are told %+v", c)
		}
		if _, err := simcluster.Call(sc, api.ListNodes, api.ListNodesRequest{}); err != nil {
			t.Errorf("operators are not asked for a protocol: %v", err)
		}
		status, err := agent.ReadStatus(cfg)
		if err != nil || !strings.Contains(status.LastFailure, "upgrade the agent") {
			t.Errorf("the agent says %q, %v", status.LastFailure, err)
		}
		sc.StopServer()
		sc.Protocol = api.ProtocolRange{}
		sc.StartServer()
		time.Sleep(api.SlowRetryInterval + 15*time.Second)
		first := *sc.Node("web-1").LastSeenAt
		time.Sleep(10 * time.Second)
		if second := *sc.Node("web-1").LastSeenAt; second.Sub(first) != 10*time.Second {
			t.Errorf("its pace is %v", second.Sub(first))
		}
	})
}

// A server that has started anew knows no hello, asks for one, and has it with
// the next request; nobody is declared offline for its own absence.
func TestServerRestartDoesNotMarkNodesOffline(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		sc.StopServer()
		time.Sleep(10 * time.Minute)
		sc.StartServer()
		if p := sc.Node("web-1").Presence; p != api.PresenceUnknown {
			t.Errorf("just started, it says %s", p)
		}
		time.Sleep(31 * time.Second) // the longest pause of an agent without an answer
		n := sc.Node("web-1")
		if n.Presence != api.Online || n.Hello == nil {
			t.Errorf("31 s later: %s, hello %v", n.Presence, n.Hello)
		}
		if got := strings.Join(sc.Events(""), " "); strings.Contains(got, "node_offline") {
			t.Errorf("events: %s", got)
		}
	})
}

// A node that falls silent is offline after three heartbeats by the server's
// clock, and online at the first one after that.
func TestNodeGoesOfflineAfterMissedHeartbeats(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		p := sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		p.Stop()
		time.Sleep(15 * time.Second)
		if n := sc.Node("web-1"); n.Presence != api.Online {
			t.Errorf("after 15 s of silence: %s", n.Presence)
		}
		time.Sleep(20 * time.Second)
		if n := sc.Node("web-1"); n.Presence != api.Offline {
			t.Errorf("after 35 s of silence: %s", n.Presence)
		}
		sc.StartAgent(cfg)
		time.Sleep(5 * time.Second)
		if n := sc.Node("web-1"); n.Presence != api.Online {
			t.Errorf("back: %s", n.Presence)
		}
		if got := strings.Join(sc.Events(""), " "); !strings.Contains(got, "node_online node_offline node_online") {
			t.Errorf("events: %s", got)
		}
	})
}

// A revoked node is told so at its next call, waits included, and its agent
// ends with the code that supervisors know; the next start says so unasked.
func TestRevokedAgentExits(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, joined := sc.Join("web-1", agent.Config{})
		p := sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		start := time.Now()
		simcluster.Must(sc, api.RevokeNode, api.RevokeNodeRequest{Node: "web-1"})
		<-p.Done
		if err := p.Stop(); !errors.Is(err, api.NodeRevoked) || time.Since(start) > time.Second {
			t.Errorf("ended after %v with %v", time.Since(start), err)
		}
		if _, err := agent.New(cfg); !errors.Is(err, api.NodeRevoked) {
			t.Errorf("the next start: %v", err)
		}
		_, rejoined := sc.Join("web-2", agent.Config{StateDir: cfg.StateDir})
		if rejoined.AlreadyJoined || rejoined.NodeID == joined.NodeID {
			t.Errorf("a fresh token gave %+v", rejoined)
		}
		sc.StartAgent(cfg)
		time.Sleep(5 * time.Second)
		if n := sc.Node("web-2"); n.Presence != api.Online {
			t.Errorf("joined again: %s", n.Presence)
		}
	})
}

// A command for a node that is away expires provably undelivered.
func TestUndeliveredCommandExpires(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		simcluster.Must(sc, api.PutApp, api.PutAppRequest{App: "web", AppSpec: api.AppSpec{Image: "web:1"}, Placement: api.Placement{Node: "web-1"}})
		d := simcluster.Must(sc, api.DeployApp, api.ChangeAppRequest{App: "web"}).Items[0]
		if d.State != api.DeploymentWaiting || !strings.Contains(d.Message, "not seen yet") {
			t.Errorf("queued: %s, %q", d.State, d.Message)
		}
		time.Sleep(api.DefaultCommandTTL + 2*time.Second)
		c := simcluster.Must(sc, api.GetCommand, api.CommandRequest{ID: d.CommandID})
		if c.State != api.Expired || !c.NeverRan {
			t.Errorf("command: %s, never ran: %v", c.State, c.NeverRan)
		}
		d = simcluster.Must(sc, api.GetDeployment, api.DeploymentRequest{ID: d.ID})
		if d.State != api.DeploymentFailed || !strings.Contains(d.Message, "nothing was changed") {
			t.Errorf("deployment: %s, %q", d.State, d.Message)
		}
		sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		if got := strings.Join(sc.Events(c.ID), " "); got != "command_queued command_expired" {
			t.Errorf("events: %s", got)
		}
	})
}
