package conformance

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

const (
	curlAgent     = "../../scripts/curl-agent.sh"
	curlAgentHook = "testdata/curlagent/hook.sh" // run by the agent to execute each command
)

// curlNode is a node whose agent is curl-agent.sh.
type curlNode struct {
	t        *testing.T
	fleet    *testfleet.Fleet
	node     string // node ID
	token    api.CreatedJoinToken
	stateDir string
	hookLog  string // file to which the hook logs its invocations
	process  *proc.Process
	starts   int // number of calls to run, used to name log files
}

func newCurlNode(t *testing.T) *curlNode {
	t.Helper()
	requireCurlAgentTools(t)
	cn := &curlNode{t: t, fleet: suite.NewFleet(t), stateDir: filepath.Join(t.TempDir(), "state")}
	cn.hookLog = filepath.Join(filepath.Dir(cn.stateDir), "hook.log")
	cn.fleet.Start("")
	cn.token = testfleet.Must(cn.fleet, api.CreateJoinToken,
		api.CreateJoinTokenRequest{Name: "bash-1", AutoApprove: true})
	cn.node = cn.token.NodeID
	return cn
}

func requireCurlAgentTools(t *testing.T) {
	t.Helper()
	testenv.Tools(t, "bash", "curl", "openssl", "jq", "basenc")
}

// run starts the agent. If snippet is not empty, it sources the script and runs
// snippet instead.
func (cn *curlNode) run(snippet string, args ...string) *proc.Process {
	cn.t.Helper()
	cn.starts++
	path := curlAgent
	if snippet != "" {
		path, args = "bash", append([]string{"-c", `source "$1" && shift && ` + snippet, "sourced", curlAgent}, args...)
	}
	p, err := proc.Start(proc.Spec{
		Name: fmt.Sprintf("script-%d", cn.starts), LogDir: filepath.Dir(cn.stateDir), Path: path, Args: args,
		Env: proc.Environ("CURL_AGENT_HOOK="+curlAgentHook, "HOOK_LOG="+cn.hookLog),
	})
	if err != nil {
		cn.t.Fatal(err)
	}
	cn.t.Cleanup(cn.kill)
	cn.process = p
	return p
}

// kill kills the agent and its background processes.
func (cn *curlNode) kill() {
	cn.process.Kill()
	for _, pid := range cn.findProcesses() {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited already
	}
	cn.waitForProcessesToExit()
}

// waitForProcessesToExit waits until all of the agent's processes have exited.
func (cn *curlNode) waitForProcessesToExit() {
	cn.t.Helper()
	wait.For(cn.t, "the agent's background processes to exit", func() error {
		if pids := cn.findProcesses(); len(pids) > 0 {
			return fmt.Errorf("still running: %v", pids)
		}
		return nil
	})
}

// findProcesses returns the processes whose command line names the state
// directory.
func (cn *curlNode) findProcesses() (pids []int) {
	cn.t.Helper()
	all, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		cn.t.Fatal(err)
	}
	for _, path := range all {
		data, _ := os.ReadFile(path) // the process may have exited
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path)))
		if err == nil && bytes.Contains(data, []byte(cn.stateDir)) {
			pids = append(pids, pid)
		}
	}
	return pids
}

// start calls run and waits for a heartbeat.
// It returns the node as reported by the server that saw it online. With several
// servers, the others learn of the heartbeat a few seconds later.
func (cn *curlNode) start(snippet string, args ...string) (n api.Node) {
	cn.t.Helper()
	start := time.Now()
	p := cn.run(snippet, args...)
	wait.For(cn.t, "the first heartbeat", func() error {
		if !p.Running() {
			cn.t.Fatalf("agent exited:\n%s", p.Stderr())
		}
		if n = cn.getNode(); n.Presence != api.Online || n.Hello == nil || n.LastSeenAt.Before(start) {
			return fmt.Errorf("node is %s: %s", n.Presence, p.Stderr())
		}
		return nil
	})
	return n
}

func (cn *curlNode) getNode() api.Node {
	cn.t.Helper()
	return testfleet.Must(cn.fleet, api.GetNode, api.NodeRequest{Node: cn.node})
}

// send queues a command and waits at most the given number of seconds for it to
// finish.
func (cn *curlNode) send(kind string, seconds api.Wait) api.CommandStatus {
	cn.t.Helper()
	return testfleet.Must(cn.fleet, api.SendCommand, api.SendCommandRequest{
		WriteOptions: api.WriteOptions{Wait: seconds},
		Node:         cn.node,
		Kind:         kind,
		Payload:      []byte(`{"app_id":"app_1","app":"shop"}`),
	}).CommandStatus
}

// hookCalls returns the command kind of each hook run and the PID of the last.
func (cn *curlNode) hookCalls() (kinds []string, pid int) {
	cn.t.Helper()
	data, err := os.ReadFile(cn.hookLog)
	if err != nil {
		cn.t.Fatal(err)
	}
	for line := range strings.Lines(string(data)) {
		var kind, payload string
		_, err := fmt.Sscan(line, &kind, &pid, &payload)
		if err != nil || payload != `{"app_id":"app_1","app":"shop"}` {
			cn.t.Errorf("unexpected hook log line %q (error: %v)", line, err)
		}
		kinds = append(kinds, kind)
	}
	return kinds, pid
}

// The agent joins, runs commands, keeps its identity across a crash and leaves.
func TestCurlAgentLifecycle(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	cn := newCurlNode(t)
	address := cn.token.URL
	wrongPin := strings.Repeat("0", 64)
	code, err := cn.run("", address, cn.stateDir, cn.token.Token, wrongPin).Wait(wait.Timeout)
	if code != 1 || !strings.Contains(cn.process.Stderr(), "token was not sent") {
		t.Fatalf("exit code with a wrong pin = %d (error: %v), want 1\n%s", code, err, cn.process.Stderr())
	}
	token := testfleet.Must(cn.fleet, api.ListJoinTokens, api.ListJoinTokensRequest{}).Items[0]
	if token.State != api.TokenStateUnused {
		t.Fatalf("token state after a wrong pin = %s, want unused", token.State)
	}

	n := cn.start("", address, cn.stateDir, cn.token.Token, "SHA256 Fingerprint="+strings.ToUpper(cn.token.CASHA256))
	if n.TransportStatus == nil || n.TransportStatus.Transport != "long_poll" || n.CPUCores == 0 || n.MemBytes == 0 || n.DiskBytes == 0 {
		t.Errorf("node = %+v, want long polling and host resources", n)
	}
	c := cn.send("stop", 60)
	if c.State != api.Succeeded || string(c.Result.Output) != `{"state":"stopped"}` {
		t.Errorf("stop is %s: %+v, want succeeded with the hook's output", c.State, c.Result)
	}
	c = cn.send("remove", 60)
	if c.State != api.Failed || !strings.Contains(c.Result.Error, "unsupported command: remove") {
		t.Errorf("remove is %s: %+v, want failed with the hook's error", c.State, c.Result)
	}
	cn.crashDuringCommand(address)
	if kinds, _ := cn.hookCalls(); strings.Join(kinds, " ") != "stop remove restart" {
		t.Errorf("hook calls = %v, want [stop remove restart]", kinds)
	}
	cn.expectPrivateState()

	if code, err := cn.process.Stop(); err != nil || code != 0 {
		t.Fatalf("leave: exit code %d, %v\n%s", code, err, cn.process.Stderr())
	}
	if n := cn.getNode(); n.Status != api.StatusLeft {
		t.Errorf("node status = %s, want left", n.Status)
	}
	if _, err := os.Stat(filepath.Join(cn.stateDir, "node.pem")); err == nil {
		t.Error("node.pem still exists after leaving")
	}
}

// The agent has no encryption key, but its hook still gets the complete spec.
func TestCurlAgentDeploys(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	cn := newCurlNode(t)
	cn.start("", cn.token.URL, cn.stateDir, cn.token.Token, cn.token.CASHA256)
	req := api.DeployAppRequest{WriteOptions: api.WriteOptions{Wait: 60}, App: "shop"}
	req.Spec = &api.AppSpec{Services: map[string]api.Service{
		"shop": {Image: "shop:1", PullPolicy: api.PullNever, Env: map[string]string{"PASSWORD": "pässword"}},
	}}
	if d := testfleet.Must(cn.fleet, api.DeployApp, req).Items[0]; d.State != api.DeploymentRunning {
		t.Errorf("deployment is %s (%s), want running", d.State, d.Message)
	}
	log, err := os.ReadFile(cn.hookLog)
	if err != nil || !bytes.Contains(log, []byte(`"PASSWORD":"pässword"`)) {
		t.Errorf("hook log = %s, %v; want the complete spec", log, err)
	}
}

// crashDuringCommand kills the agent while its hook runs. After a restart, the
// agent must be the same node and report the command as interrupted.
func (cn *curlNode) crashDuringCommand(address string) {
	t := cn.t
	t.Helper()
	sent := cn.send("restart", 0)
	wait.For(t, "the hook", func() error {
		if kinds, _ := cn.hookCalls(); kinds[len(kinds)-1] != "restart" {
			return fmt.Errorf("hook calls = %v", kinds)
		}
		return nil
	})
	cn.process.Kill()
	_, pid := cn.hookCalls()
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Errorf("kill hook: %v", err)
	}
	cn.waitForProcessesToExit() // the heartbeat loop must exit with its parent
	cn.start("", "--leave", address, cn.stateDir)
	if stderr := cn.process.Stderr(); !strings.Contains(stderr, "running as "+cn.node+"\n") {
		t.Errorf("restarted agent did not log the same node ID:\n%s", stderr)
	}
	wait.For(t, "the command to finish", func() error {
		c := testfleet.Must(cn.fleet, api.GetCommand, api.CommandRequest{ID: sent.ID})
		if !c.State.Terminal() {
			return fmt.Errorf("command is %s", c.State)
		}
		if c.State != api.Lost || c.Result == nil || c.Result.Reason != "interrupted" {
			t.Fatalf("restart is %s: %+v, want lost because it was interrupted", c.State, c.Result)
		}
		return nil
	})
}

// expectPrivateState verifies that only the owner can access the state files.
func (cn *curlNode) expectPrivateState() {
	cn.t.Helper()
	err := filepath.WalkDir(cn.stateDir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil // temporary files may disappear
		}
		if info, err := e.Info(); err == nil && info.Mode().Perm()&0o77 != 0 {
			cn.t.Errorf("%s has mode %v, want no group or other access", path, info.Mode())
		}
		return nil
	})
	if err != nil {
		cn.t.Error(err)
	}
}

// The agent renews its key without going offline. Once revoked, it exits with
// code 77, and does so at every start until it joins again.
func TestCurlAgentRenewsAndIsRevoked(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	cn := newCurlNode(t)
	// Stub openssl so that the certificate is always due for renewal.
	alwaysRenew := `openssl() { if [[ $* == *-checkend* ]]; then return 1; fi; command openssl "$@"; }; main "$@"`
	cn.start(alwaysRenew, cn.token.URL, cn.stateDir, cn.token.Token, cn.token.CASHA256)
	first := cn.readNodePEM()
	wait.For(t, "a renewal", func() error {
		if cn.readNodePEM() == first {
			return fmt.Errorf("identity is unchanged:\n%s", cn.process.Stderr())
		}
		return nil
	})
	if c := cn.send("stop", 60); c.State != api.Succeeded {
		t.Errorf("stop after renewal is %s: %+v, want succeeded", c.State, c.Result)
	}

	testfleet.Must(cn.fleet, api.RevokeNode, api.RevokeNodeRequest{Node: cn.node})
	if code, err := cn.process.Wait(wait.Timeout); code != 77 {
		t.Fatalf("exit code after revocation = %d (error: %v), want 77\n%s", code, err, cn.process.Stderr())
	}
	if code, err := cn.run("", cn.token.URL, cn.stateDir).Wait(wait.Timeout); code != 77 {
		t.Errorf("exit code after restart = %d (error: %v), want 77\n%s", code, err, cn.process.Stderr())
	}
	cn.token = testfleet.Must(cn.fleet, api.CreateJoinToken,
		api.CreateJoinTokenRequest{Name: "bash-2", AutoApprove: true})
	cn.node = cn.token.NodeID
	cn.start("", cn.token.URL, cn.stateDir, cn.token.Token, cn.token.CASHA256)
}

func (cn *curlNode) readNodePEM() string {
	cn.t.Helper()
	data, err := os.ReadFile(filepath.Join(cn.stateDir, "node.pem"))
	if err != nil {
		cn.t.Fatal(err)
	}
	return string(data)
}

// runWithAgentFunctions sources the agent script, runs lines in the same shell
// and returns the output lines.
func runWithAgentFunctions(t *testing.T, lines string, args ...string) (out []string) {
	t.Helper()
	requireCurlAgentTools(t)
	cmd := exec.CommandContext(t.Context(), "bash",
		append([]string{"-c", `source "$1" && shift && ` + lines, "sourced", curlAgent}, args...)...)
	text, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}
