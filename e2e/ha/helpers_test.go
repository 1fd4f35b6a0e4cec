package ha

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/haproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestMain(m *testing.M) { suite.Main(m) }

// fixture is a fleet with two servers, a and b. Its nodes run apps as processes.
type fixture struct {
	*testfleet.Fleet
	a, b *testfleet.Server
	t    *testing.T
}

// newFixture returns a fixture whose servers are not started yet and share a private
// PostgreSQL server. It marks the test as parallel, and skips it except under
// make test-full. If mode is empty, there is no load balancer.
func newFixture(t *testing.T, mode haproxy.Mode) *fixture {
	t.Helper()
	testenv.SkipUnlessFull(t)
	t.Parallel()
	return newFixtureWith(t, testfleet.HAConfig{LoadBalancer: mode}, proc.FreeAddr(t))
}

func newFixtureWith(t *testing.T, ha testfleet.HAConfig, operatorAddr string) *fixture {
	t.Helper()
	fleet := testfleet.New(t, testfleet.Config{
		BinDir: suite.BinDir(t), AgentAddr: proc.FreeAddr(t), OperatorAddr: operatorAddr, HA: &ha,
	})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(fleet.Logs())
		}
	})
	return &fixture{Fleet: fleet, a: fleet.Servers[0], b: fleet.Servers[1], t: t}
}

// via returns a copy of f whose requests and nodes connect only to server s.
func (f *fixture) via(s *testfleet.Server) *fixture {
	view := *f
	view.Fleet = f.Via(s)
	return &view
}

// as returns a copy of f that uses another operator token.
func (f *fixture) as(token string) *fixture {
	view, fleet := *f, *f.Fleet
	fleet.Token, view.Fleet = token, &fleet
	return &view
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) startNode(name string, flags ...string) *testfleet.Node {
	f.t.Helper()
	n := f.Join(name, flags...)
	n.Start("")
	return n
}

func (f *fixture) cliEnv() []string {
	return proc.Environ("BECKON_URL="+f.URL, "BECKON_TOKEN="+f.Token)
}

// beckon runs the CLI and returns its combined output.
func (f *fixture) beckon(args ...string) string {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(f.BinDir, "beckon"), args...)
	cmd.Env = f.cliEnv()
	out, err := cmd.CombinedOutput()
	if err != nil {
		f.t.Fatalf("beckon %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// startBeckon runs the CLI in the background.
func (f *fixture) startBeckon(args ...string) *proc.Process {
	f.t.Helper()
	p, err := proc.Start(proc.Spec{
		Name: "beckon", LogDir: f.t.TempDir(), Path: filepath.Join(f.BinDir, "beckon"), Args: args, Env: f.cliEnv(),
	})
	f.must(err)
	f.t.Cleanup(p.Kill)
	return p
}

// appScript logs each start, prints $GREETING and then a counter. It exits once the
// test has removed $START_LOG.
const appScript = `#!/bin/sh
echo started >>"$START_LOG"
echo "greeting: $GREETING"
i=0
while test -e "$START_LOG"; do
	i=$((i + 1))
	echo "tick $i"
	sleep 0.5
done
`

// processApp is an app that runs [appScript].
type processApp struct {
	f        *fixture
	startLog string
}

// push uploads an app without deploying it. It passes flags to beckon app push.
func (f *fixture) push(name string, flags ...string) processApp {
	f.t.Helper()
	log, err := os.CreateTemp("", "beckon-starts-") // the app's user cannot enter t.TempDir
	f.must(err)
	f.t.Cleanup(func() { os.Remove(log.Name()) })
	f.must(log.Chmod(0o666))
	f.must(log.Close())
	dir := f.t.TempDir()
	f.must(os.WriteFile(filepath.Join(dir, "run.sh"), []byte(appScript), 0o755))
	f.beckon(append([]string{
		"app", "push", name, dir, "--command", "./run.sh", "--min-ready", "1s", "--env", "START_LOG=" + log.Name(),
	}, flags...)...)
	return processApp{f, log.Name()}
}

// starts returns how many processes of the app have started, on all nodes together.
func (a processApp) starts() int {
	a.f.t.Helper()
	data, err := os.ReadFile(a.startLog)
	a.f.must(err)
	return strings.Count(string(data), "\n")
}

// expectWorkingApp uploads, deploys and reads the logs of a new app that uses a secret.
func (f *fixture) expectWorkingApp(name, node string) {
	f.t.Helper()
	f.beckon("secret", "set", name, "GREETING=secret of "+name, "--node", node)
	f.push(name, "--node", node, "--secret", name)
	f.beckon("deploy", name)
	f.expectGreeting(name)
}

// expectGreeting checks that an app deployed by [fixture.expectWorkingApp] received its
// secret, which the agent masks in the logs.
func (f *fixture) expectGreeting(app string) {
	f.t.Helper()
	if out := f.beckon("logs", app, "--tail", "all"); !strings.Contains(out, "greeting: ***") {
		f.t.Errorf("logs of %s = %q, want a masked greeting", app, out)
	}
}

// noOp is a command that succeeds without doing anything.
func noOp(node string) api.SendCommandRequest {
	return api.SendCommandRequest{Node: node, Kind: "stop", Payload: json.RawMessage(`{"app_id":"app_1","app":"none"}`)}
}

// expectCommandRuns sends a command and waits for its result for at most 30 seconds.
func (f *fixture) expectCommandRuns(node string) {
	f.t.Helper()
	req := noOp(node)
	req.Wait = 30
	if res := testfleet.Must(f.Fleet, api.SendCommand, req); res.State != api.Succeeded {
		f.t.Errorf("command on %s is %s, want succeeded", node, res.State)
	}
}

func (f *fixture) waitForOutput(p *proc.Process, want string) {
	f.t.Helper()
	wait.For(f.t, "the output "+want, func() error {
		if out := p.Stdout(); !strings.Contains(out, want) {
			return fmt.Errorf("output is %q, errors are %q", out, p.Stderr())
		}
		return nil
	})
}

// eventNodes returns the node names of all events of a kind, oldest first.
func (f *fixture) eventNodes(kind string) (nodes []string) {
	f.t.Helper()
	for req := (api.ListEventsRequest{}); ; {
		page := testfleet.Must(f.Fleet, api.ListEvents, req)
		for _, e := range page.Items {
			if e.Kind == kind {
				nodes = append(nodes, e.Node)
			}
		}
		if req.After = page.Next; req.After == "" || len(page.Items) == 0 {
			return nodes
		}
	}
}
