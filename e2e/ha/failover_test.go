package ha

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/haproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// longOutage exceeds the 30 seconds after which a silent node is offline.
const longOutage = 45 * time.Second

// failoverFixture is a fixture whose servers reach PostgreSQL through relays.
type failoverFixture struct {
	*fixture
	relays map[*testfleet.Server]*relay
}

func (f failoverFixture) killLeader()   { f.leader().Process.Kill() }
func (f failoverFixture) killFollower() { f.otherServer(f.leader()).Process.Kill() }

func (f failoverFixture) restartEverything() {
	for _, s := range f.Servers {
		s.Process.Kill()
		f.StartServer(s)
	}
	f.Postgres.Stop()
	f.Postgres.Start()
}

func (f failoverFixture) crashPostgres() {
	f.Postgres.Crash()
	time.Sleep(longOutage)
	f.Postgres.Start()
}

func (f failoverFixture) partitionLeader() {
	relay := f.relays[f.leader()]
	relay.stall(allSessions)
	time.Sleep(longOutage)
	relay.resume()
}

func (f failoverFixture) freezeLeader() {
	p := f.leader().Process
	f.must(p.Signal(syscall.SIGSTOP))
	time.Sleep(longOutage)
	f.must(p.Signal(syscall.SIGCONT))
}

// A fault interrupts a rollout and a series of restart commands. Every command runs
// exactly once, and no healthy node is declared offline.
func TestFaultsDuringRollout(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name  string
		fault func(failoverFixture)
		mode  haproxy.Mode
	}{
		{"kill the leader", failoverFixture.killLeader, haproxy.Passthrough},
		{"kill the leader", failoverFixture.killLeader, haproxy.Termination},
		{"kill the follower", failoverFixture.killFollower, haproxy.Passthrough},
		{"kill each server and restart PostgreSQL", failoverFixture.restartEverything, haproxy.Termination},
		{"crash PostgreSQL", failoverFixture.crashPostgres, haproxy.Passthrough},
		{"partition the leader from PostgreSQL", failoverFixture.partitionLeader, haproxy.Passthrough},
		{"freeze the leader", failoverFixture.freezeLeader, haproxy.Termination},
	} {
		t.Run(test.name+" with "+string(test.mode), func(t *testing.T) {
			f := failoverFixture{newFixture(t, test.mode), map[*testfleet.Server]*relay{}}
			for _, s := range f.Servers {
				f.relays[s] = f.relayDatabase(s)
			}
			f.Start("")
			f.rollOutDuring(test.fault)
		})
	}
}

func (f failoverFixture) rollOutDuring(fault func(failoverFixture)) {
	t, nodes := f.t, 3
	for i := range nodes {
		f.startNode(fmt.Sprint("web-", i+1))
	}
	spare := f.startNode("spare")
	f.beckon("node", "label", "spare", "machine-", "--yes")
	shop, worker := f.push("shop", "--label", "machine=this"), f.push("worker", "--node", "web-1")
	f.beckon("deploy", "worker")

	stopRestarts := f.restartRepeatedly("worker")
	testfleet.Must(f.Fleet, api.DeployApp, api.DeployAppRequest{App: "shop", AppDefinition: api.AppDefinition{
		Rollout: api.RolloutPolicy{MaxParallel: "1", MinHealthyS: new(3)},
	}})
	wait.For(t, "the first node to start the app", func() error { return expectAtLeast(shop.starts(), 1) })
	if r := testfleet.Must(f.Fleet, api.GetRollout, api.RolloutRequest{Rollout: "shop"}); r.EndedAt != nil {
		t.Fatalf("the rollout ended before the fault: %+v", r)
	}
	fault(f)

	wait.For(t, "the rollout to complete", func() error {
		r, err := testfleet.Call(f.Fleet, api.GetRollout, api.RolloutRequest{Rollout: "shop"})
		if err == nil && (r.State != api.RolloutCompleted || r.Counts[api.RolloutNodeSucceeded] != nodes) {
			err = fmt.Errorf("rollout is %+v", r)
		}
		return err
	})
	restarts := stopRestarts()
	f.expectOnlyOffline(spare)
	f.expectRanOnce("shop", shop, nodes)
	f.expectRanOnce("worker", worker, 1+restarts)
	f.beckon("audit", "verify")
}

func expectAtLeast(got, want int) error {
	if got < want {
		return fmt.Errorf("got %d, want at least %d", got, want)
	}
	return nil
}

// restartRepeatedly restarts an app, one command at a time. It retries a
// failed request with the same idempotency key. stop returns the number of restarts.
func (f *fixture) restartRepeatedly(app string) (stop func() int) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	restarts := 0
	wg.Go(func() {
		for ; ctx.Err() == nil; restarts++ {
			if err := f.restart(app); err != nil {
				f.t.Errorf("restart %d of %s: %v", restarts+1, app, err)
				return
			}
		}
	})
	stop = func() int {
		cancel()
		wg.Wait()
		return restarts
	}
	f.t.Cleanup(func() { stop() })
	return stop
}

func (f *fixture) restart(app string) error {
	req := api.ChangeAppRequest{App: app, WriteOptions: api.WriteOptions{IdempotencyKey: rand.Text()}}
	var id string
	return wait.Until(longOutage+wait.Timeout, func() error {
		if id == "" {
			res, err := testfleet.Call(f.Fleet, api.RestartApp, req)
			if err != nil || len(res.Items) != 1 {
				return fmt.Errorf("response is %+v (error: %v)", res, err)
			}
			id = res.Items[0].ID
		}
		c, err := testfleet.Call(f.Fleet, api.GetCommand, api.CommandRequest{ID: id, Wait: 10})
		if err == nil && c.State != api.Succeeded {
			err = fmt.Errorf("command is %+v", c)
		}
		return err
	})
}

// expectRanOnce checks that an app has want commands, each of which started one process.
func (f *fixture) expectRanOnce(name string, app processApp, want int) {
	f.t.Helper()
	commands := testfleet.Must(f.Fleet, api.ListCommands,
		api.ListCommandsRequest{App: name, PageRequest: api.PageRequest{Limit: api.MaxPage}}).Items
	for _, c := range commands {
		if c.State != api.Succeeded {
			f.t.Errorf("%s of %s on %s is %s, want succeeded", c.Kind, name, c.Node, c.State)
		}
	}
	if len(commands) != want || app.starts() != want {
		f.t.Errorf("%s has %d commands and started %d times, want %d", name, len(commands), app.starts(), want)
	}
}

// expectOnlyOffline kills node n, and checks that no other node has ever been declared
// offline. It waits until n is declared offline, because by then any node that stopped
// sending heartbeats earlier would have been declared offline too.
func (f *fixture) expectOnlyOffline(n *testfleet.Node) {
	f.t.Helper()
	f.expectCommandRuns(n.Name)
	n.Process.Kill()
	wait.For(f.t, n.Name+" to be offline", func() error {
		if got := f.eventNodes("node_offline"); !slices.Contains(got, n.Name) {
			return fmt.Errorf("nodes declared offline are %v", got)
		}
		return nil
	})
	if got := f.eventNodes("node_offline"); !slices.Equal(got, []string{n.Name}) {
		f.t.Errorf("nodes declared offline = %v, want only %s", got, n.Name)
	}
}

// leader returns the server that runs the background jobs.
func (f *fixture) leader() (leader *testfleet.Server) {
	f.t.Helper()
	wait.For(f.t, "a leader", func() error {
		servers := testfleet.Must(f.Fleet, api.ListServers, api.ListServersRequest{}).Items
		for _, s := range f.Servers {
			if slices.ContainsFunc(servers, func(x api.Server) bool { return x.Leader && x.Name == s.Name }) {
				leader = s
				return nil
			}
		}
		return fmt.Errorf("servers are %+v", servers)
	})
	return leader
}

func (f *fixture) otherServer(s *testfleet.Server) *testfleet.Server {
	return f.Servers[1-slices.Index(f.Servers, s)]
}

// Each server is stopped and started in turn, as for an upgrade. No request is retried,
// none fails, and a log reader misses no line.
func TestRollingRestartFailsNoRequest(t *testing.T) {
	f := newFixture(t, haproxy.Passthrough)
	f.Env = []string{"BECKON_SHUTDOWN_DELAY=5s"} // the default, which the harness overrides
	f.Start("")
	f.startNode("web-1")
	spare := f.startNode("spare")
	f.push("shop", "--node", "web-1")
	f.beckon("deploy", "shop")
	logs := f.startBeckon("logs", "shop", "--follow", "--tail", "all")
	f.waitForOutput(logs, "tick 1\n")

	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	stopLoad := func() {
		cancel()
		wg.Wait()
	}
	t.Cleanup(stopLoad)
	var sent atomic.Int64
	for range 4 {
		wg.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
				if err := f.sendAndReadBack("web-1"); err != nil {
					t.Errorf("%s: %v", time.Now().Format(time.StampMilli), err)
				}
				sent.Add(1)
			}
		})
	}
	for _, s := range f.Servers {
		if code, err := s.Process.Stop(); code != 0 || err != nil {
			t.Errorf("server %s exited with code %d (error: %v)", s.Name, code, err)
		}
		f.StartServer(s)
	}
	stopLoad()
	t.Logf("sent %d commands", sent.Load())

	wait.For(t, "every command to succeed", func() error {
		succeeded := f.eventNodes("command_succeeded")
		if want := int(sent.Load()) + 1; len(succeeded) != want { // and the deploy
			return fmt.Errorf("%d commands succeeded, want %d", len(succeeded), want)
		}
		return nil
	})
	f.expectOnlyOffline(spare)
	f.expectConsecutiveTicks(logs)
}

// sendAndReadBack queues a command and reads it, usually from the other server.
func (f *fixture) sendAndReadBack(node string) error {
	res, err := testfleet.Call(f.Fleet, api.SendCommand, noOp(node))
	if err == nil {
		_, err = testfleet.Call(f.Fleet, api.GetCommand, api.CommandRequest{ID: res.ID})
	}
	return err
}

// expectConsecutiveTicks checks that a log reader still receives the lines of [appScript],
// and has received each exactly once.
func (f *fixture) expectConsecutiveTicks(logs *proc.Process) {
	f.t.Helper()
	last := strings.Count(logs.Stdout(), "tick") + 2
	f.waitForOutput(logs, fmt.Sprintf("tick %d\n", last))
	want := "greeting: \n"
	for i := range last {
		want += fmt.Sprintf("tick %d\n", i+1)
	}
	if got := logs.Stdout(); !strings.HasPrefix(got, want) {
		f.t.Errorf("the reader missed or repeated lines:\n%s", got)
	}
}
