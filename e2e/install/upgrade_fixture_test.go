package install

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/agentbin"
	"github.com/beckon-fleet/beckon/e2e/harness/connectproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/mitmproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Versions have equal length, so that agentbin links the agent only once.
const (
	installedVersion = "1.0.0"
	goodVersion      = "1.1.0"
	laterVersion     = "1.2.0"
	badVersion       = "6.6.6"
)

// upgradeEnv shortens the trial period, for which a new version must stay connected
// before the upgrade succeeds. INVOCATION_ID makes the agent behave as a systemd
// service, which accepts upgrades even if the tests run in a container.
var upgradeEnv = []string{"INVOCATION_ID=test", "BECKON_UPGRADE_TRIAL_PERIOD=100ms"}

// fleet is a running server whose nodes are processes on this machine.
type fleet struct {
	*testfleet.Fleet
	t         *testing.T
	installed string // the executable that nodes start (default: the one in BinDir)
}

// newFleet marks the test as parallel and starts a server for it. It skips the test
// unless the full test suite is enabled (BECKON_TEST_FULL=1).
func newFleet(t *testing.T) *fleet {
	t.Helper()
	testenv.SkipUnlessFull(t)
	t.Parallel()
	f := startFleet(t)
	f.installed = agentbin.Real(t, installedVersion)
	return f
}

func startFleet(t *testing.T) *fleet {
	t.Helper()
	f := &fleet{Fleet: suite.NewFleet(t), t: t}
	f.Flags = []string{"--allow-signed"}
	f.logOnFailure()
	f.Start("")
	return f
}

func (f *fleet) logOnFailure() {
	f.t.Cleanup(func() {
		if f.t.Failed() {
			f.t.Log(f.Logs())
		}
	})
}

// run runs a subtest that has its own nodes and shares the server.
func (f *fleet) run(name string, test func(*fleet)) {
	f.t.Run(name, func(t *testing.T) {
		sub := &fleet{Fleet: f.ForSubtest(t), t: t, installed: f.installed}
		sub.logOnFailure()
		test(sub)
	})
}

// runConcurrently is like run for many subtests. They mostly wait for timers, so
// more of them run at once than go test -parallel would allow.
func (f *fleet) runConcurrently(tests map[string]func(*fleet)) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, 8)
	for name, test := range tests {
		wg.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			f.run(name, test)
		})
	}
	wg.Wait()
}

func (f *fleet) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fleet) tryBeckon(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(f.BinDir, "beckon"), args...)
	cmd.Env = proc.Environ("BECKON_URL="+f.URL, "BECKON_TOKEN="+f.Token)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (f *fleet) beckon(args ...string) string {
	f.t.Helper()
	out, err := f.tryBeckon(args...)
	if err != nil {
		f.t.Fatalf("beckon %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// beckonFails checks that the CLI fails with output that matches pattern.
func (f *fleet) beckonFails(pattern string, args ...string) {
	f.t.Helper()
	if out, err := f.tryBeckon(args...); err == nil || !regexp.MustCompile(pattern).MatchString(out) {
		f.t.Fatalf("beckon %s: error = %v, want a failure that matches %q\n%s",
			strings.Join(args, " "), err, pattern, out)
	}
}

// addReleases uploads a working agent binary to the server for each version.
func (f *fleet) addReleases(versions ...string) {
	f.t.Helper()
	for _, v := range versions {
		f.beckon("release", "add", agentbin.Real(f.t, v))
	}
}

// addBadRelease adds badVersion, which passes the self-test and exits at once.
func (f *fleet) addBadRelease() {
	f.t.Helper()
	f.beckon("release", "add", agentbin.Fake(f.t, badVersion, agentbin.Behavior{}))
}

func (f *fleet) waitForRollout(id string, want api.RolloutState) (r api.Rollout) {
	f.t.Helper()
	wait.For(f.t, "the rollout to be "+string(want), func() error {
		if r = testfleet.Must(f.Fleet, api.GetRollout, api.RolloutRequest{Rollout: id}); r.State == want {
			return nil
		}
		if r.State.Terminal() {
			f.t.Fatalf("rollout = %+v, want state %s", r, want)
		}
		return fmt.Errorf("rollout = %+v", r)
	})
	return r
}

// fleetNode is a node of a fleet. Its Process is the one that a service manager
// would start: the agent, or after an upgrade the launcher.
type fleetNode struct {
	*testfleet.Node
	f     *fleet
	proxy *mitmproxy.Proxy // nil for a direct connection
}

// join joins a node without starting it. An empty name is replaced by a random one.
func (f *fleet) join(name string, flags ...string) *fleetNode {
	f.t.Helper()
	if name == "" {
		name = "node-" + strings.ToLower(rand.Text()[:8])
	}
	n := &fleetNode{Node: f.Join(name, flags...), f: f}
	n.Binary = f.installed
	n.Env = append([]string{"DOCKER_HOST=unix:///nonexistent"}, upgradeEnv...)
	return n
}

// joinProxied is like join for a node whose forward proxy requires a password and
// intercepts TLS.
func (f *fleet) joinProxied() *fleetNode {
	f.t.Helper()
	dial := func(address string) connectproxy.DialFunc {
		return func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, address)
		}
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	f.must(err)
	interceptor := mitmproxy.New(f.t, listener, dial(f.AgentAddr))

	const credentials = "node:proxy-password"
	credentialsFile := filepath.Join(f.t.TempDir(), "proxy-credentials")
	f.must(os.WriteFile(credentialsFile, []byte(credentials), 0o600))
	forward := &connectproxy.Proxy{DialInterceptor: dial(listener.Addr().String())}
	forward.SetRules(connectproxy.Rules{Credentials: credentials, Intercept: true})
	server := httptest.NewServer(forward)
	f.t.Cleanup(server.Close)
	f.t.Cleanup(forward.CloseTunnels)

	n := f.join("", "--proxy", server.URL, "--no-proxy", "example.invalid",
		"--proxy-credentials", credentialsFile, "--proxy-ca", interceptor.CA)
	n.proxy = interceptor
	return n
}

// start starts the service with additional environment variables, which later
// starts also get, and waits for its first heartbeat.
func (n *fleetNode) start(env ...string) *fleetNode {
	n.f.t.Helper()
	n.Env = append(n.Env, env...)
	started := time.Now()
	n.StartNoWait()
	n.waitForHeartbeat(started)
	return n
}

func (n *fleetNode) stop() {
	n.f.t.Helper()
	if code, err := n.Process.Stop(); code != 0 || err != nil {
		n.f.t.Fatalf("exit code after SIGTERM = %d (error: %v), want 0", code, err)
	}
}

func (n *fleetNode) get() api.Node {
	n.f.t.Helper()
	return testfleet.Must(n.f.Fleet, api.GetNode, api.NodeRequest{Node: n.ID})
}

// waitFor waits until the node satisfies ok. The service must stay up meanwhile.
func (n *fleetNode) waitFor(what string, ok func(api.Node) bool) (node api.Node) {
	n.f.t.Helper()
	wait.For(n.f.t, what, func() error {
		if !n.Process.Running() {
			n.f.t.Fatalf("the service of %s exited while waiting for %s", n.Name, what)
		}
		if node = n.get(); !ok(node) {
			return fmt.Errorf("%s is %s with version %s and upgrade %+v",
				n.Name, node.Presence, node.AgentVersion, node.Upgrade)
		}
		return nil
	})
	return node
}

func (n *fleetNode) waitForHeartbeat(after time.Time) api.Node {
	n.f.t.Helper()
	return n.waitFor("a heartbeat", func(node api.Node) bool {
		return node.Hello != nil && node.LastSeenAt != nil && node.LastSeenAt.After(after)
	})
}

// wantConnected checks that the next heartbeat comes from the given version.
func (n *fleetNode) wantConnected(version string) {
	n.f.t.Helper()
	if got := n.waitForHeartbeat(time.Now()).AgentVersion; got != version {
		n.f.t.Fatalf("%s runs version %s, want %s", n.Name, got, version)
	}
}

// requestUpgrade starts a rollout for n and the named other nodes, and returns its ID.
func (n *fleetNode) requestUpgrade(version string, others ...string) string {
	n.f.t.Helper()
	res := testfleet.Must(n.f.Fleet, api.UpgradeAgents, api.UpgradeAgentsRequest{
		NodeSelector: api.NodeSelector{Nodes: append(others, n.Name)}, Version: version,
		Rollout: api.RolloutPolicy{MinHealthyS: new(0)},
	})
	if res.Rollout == nil {
		n.f.t.Fatalf("upgrade of %s to %s = %+v, want a rollout", n.Name, version, res)
	}
	return res.Rollout.ID
}

// wantOutcome waits until the node's upgrade in the given rollout finishes, and checks
// that its state is want. It then waits until the node reports the agent version
// given by running, and returns the upgrade's status message.
func (n *fleetNode) wantOutcome(rollout string, want api.UpgradeState, running string) string {
	n.f.t.Helper()
	got := n.waitFor("the outcome", func(node api.Node) bool {
		return node.Upgrade != nil && node.Upgrade.RolloutID == rollout && node.Upgrade.State.Terminal()
	}).Upgrade
	if got.State != want {
		n.f.t.Fatalf("upgrade of %s = %+v, want state %s", n.Name, got, want)
	}
	n.waitFor("version "+running, func(node api.Node) bool { return node.AgentVersion == running })
	return got.Message
}

func (n *fleetNode) upgrade(version string) {
	n.f.t.Helper()
	n.wantOutcome(n.requestUpgrade(version), api.UpgradeSucceeded, version)
}

// wantNodeShowOutput checks that the output of beckon node show matches pattern.
func (n *fleetNode) wantNodeShowOutput(pattern string) {
	n.f.t.Helper()
	if out := n.f.beckon("node", "show", n.Name); !regexp.MustCompile(pattern).MatchString(out) {
		n.f.t.Errorf("beckon node show does not match %q:\n%s", pattern, out)
	}
}

// onlyVersion applies a fault to the requests of one agent version.
func onlyVersion(version string, fault faultnet.Handler) faultnet.Handler {
	return func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
		if r.Header.Get(api.HeaderAgentVersion) == version {
			fault(w, r, next)
		} else {
			faultnet.StripAcceptEncoding(w, r, next) // forwards without buffering
		}
	}
}

// agentPID returns the launcher's child, or the service's process if it has none.
func (n *fleetNode) agentPID() int {
	paths, _ := filepath.Glob("/proc/[0-9]*")
	for _, path := range paths {
		pid, _ := strconv.Atoi(filepath.Base(path))
		if _, parent := processStatus(pid); parent != n.Process.PID() {
			continue
		}
		if args, _ := os.ReadFile(path + "/cmdline"); bytes.Contains(args, []byte("\x00run\x00")) {
			return pid
		}
	}
	return n.Process.PID()
}

// processStatus returns the state letter and parent of a process, or zero values if
// it does not exist.
func processStatus(pid int) (state string, parent int) {
	if stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)); err == nil {
		fmt.Sscan(string(stat[bytes.LastIndexByte(stat, ')')+1:]), &state, &parent)
	}
	return state, parent
}

// upgradeUntil requests an upgrade and returns once the agent or launcher is
// suspended at a crash point.
func (n *fleetNode) upgradeUntil(version, point string) (rollout string, resume func()) {
	n.f.t.Helper()
	n.CrashAt("pause " + point)
	rollout = n.requestUpgrade(version)
	n.waitFor("crash point "+point, func(api.Node) bool {
		for _, pid := range []int{n.Process.PID(), n.agentPID()} {
			if state, _ := processStatus(pid); state == "T" {
				resume = func() { syscall.Kill(pid, syscall.SIGCONT) } // it may have been killed
			}
		}
		return resume != nil
	})
	return rollout, resume
}

// storedBinaries returns the files of complete and partial downloads.
func (n *fleetNode) storedBinaries() []string {
	paths, _ := filepath.Glob(filepath.Join(n.State, "versions", "*", "beckon-agent*"))
	return paths
}
