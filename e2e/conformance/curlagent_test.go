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
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

const (
	curlAgent     = "../../scripts/curl-agent.sh"
	curlAgentHook = "testdata/curlagent/hook.sh"
)

// A protocol that takes more than this in bash has become too hard. Every line
// counts.
const maxCurlAgentLines = 150

func TestCurlAgentIsShort(t *testing.T) {
	text, err := os.ReadFile(curlAgent)
	if err != nil {
		t.Fatal(err)
	}
	if n := bytes.Count(text, []byte("\n")); n > maxCurlAgentLines {
		t.Errorf("%s has %d lines, more than %d", curlAgent, n, maxCurlAgentLines)
	}
	for n, line := range bytes.Split(text, []byte("\n")) {
		if len(line) > 120 {
			t.Errorf("line %d of %s has %d columns", n+1, curlAgent, len(line))
		}
	}
}

// curlNode is a node whose agent is the script.
type curlNode struct {
	t       *testing.T
	cluster *cluster.Cluster
	node    string // its id
	token   api.CreatedJoinToken
	state   string
	hookLog string // of the hook
	process *proc.Process
	starts  int
}

func newCurlNode(t *testing.T) *curlNode {
	t.Helper()
	requireCurlAgentTools(t)
	s := &curlNode{t: t, cluster: suite.NewCluster(t), state: filepath.Join(t.TempDir(), "state")}
	s.hookLog = filepath.Join(filepath.Dir(s.state), "hook.log")
	s.cluster.Start("")
	s.token = cluster.Must(s.cluster, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "bash-1", AutoApprove: true})
	s.node = s.token.NodeID
	return s
}

func requireCurlAgentTools(t *testing.T) {
	t.Helper()
	for _, tool := range []string{"bash", "curl", "openssl", "jq", "basenc"} {
		if _, err := exec.LookPath(tool); err != nil {
			testenv.Missing(t, tool+" is missing: install bash, curl, openssl, jq and coreutils")
		}
	}
}

// run starts the script, or, where more is given, bash with it.
func (s *curlNode) run(snippet string, args ...string) *proc.Process {
	s.t.Helper()
	s.starts++
	path := curlAgent
	if snippet != "" {
		path, args = "bash", append([]string{"-c", `source "$1" && shift && ` + snippet, "sourced", curlAgent}, args...)
	}
	p, err := proc.Start(proc.Spec{
		Name: fmt.Sprintf("script-%d", s.starts), LogDir: filepath.Dir(s.state), Path: path, Args: args,
		Env: proc.Environ("CURL_AGENT_HOOK="+curlAgentHook, "HOOK_LOG="+s.hookLog),
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(s.kill)
	s.process = p
	return p
}

// kill ends the script and what it runs beside itself, like a machine that
// loses its power.
func (s *curlNode) kill() {
	s.process.Kill()
	for _, pid := range s.findProcesses() {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may be gone already
	}
	s.waitForProcessesToExit()
}

// waitForProcessesToExit waits until nothing of the script runs any more.
func (s *curlNode) waitForProcessesToExit() {
	s.t.Helper()
	wait.For(s.t, "the end of what ran beside the script", func() error {
		if pids := s.findProcesses(); len(pids) > 0 {
			return fmt.Errorf("these still run: %v", pids)
		}
		return nil
	})
}

// left is the processes with the state folder in their command line.
func (s *curlNode) findProcesses() (pids []int) {
	s.t.Helper()
	all, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		s.t.Fatal(err)
	}
	for _, path := range all {
		text, _ := os.ReadFile(path) // it may have ended meanwhile
		if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path))); err == nil && bytes.Contains(text, []byte(s.state)) {
			pids = append(pids, pid)
		}
	}
	return pids
}

// start starts the script and waits for a heartbeat.
func (s *curlNode) start(snippet string, args ...string) {
	s.t.Helper()
	start := time.Now()
	p := s.run(snippet, args...)
	wait.For(s.t, "the script", func() error {
		if !p.Running() {
			s.t.Fatalf("it has ended:\n%s", p.Stderr())
		}
		if n := s.getNode(); n.Presence != api.Online || n.Hello == nil || n.LastSeenAt.Before(start) {
			return fmt.Errorf("it is %s: %s", n.Presence, p.Stderr())
		}
		return nil
	})
}

func (s *curlNode) getNode() api.Node {
	s.t.Helper()
	return cluster.Must(s.cluster, api.GetNode, api.NodeRequest{Node: s.node})
}

// send sends a command and waits for its end, or for a moment only.
func (s *curlNode) send(kind string, seconds api.Wait) api.CommandStatus {
	s.t.Helper()
	return cluster.Must(s.cluster, api.SendCommand, api.SendCommandRequest{
		WriteOptions: api.WriteOptions{Wait: seconds}, Node: s.node, Kind: kind, Payload: []byte(`{"app_id":"app_1","app":"shop"}`),
	}).CommandStatus
}

// hookCalls is what the hook was asked so far, and the process of the last time.
func (s *curlNode) hookCalls() (kinds []string, pid int) {
	s.t.Helper()
	text, err := os.ReadFile(s.hookLog)
	if err != nil {
		s.t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		var kind, payload string
		if _, err := fmt.Sscan(line, &kind, &pid, &payload); err != nil || payload != `{"app_id":"app_1","app":"shop"}` {
			s.t.Errorf("the hook was asked %q (%v)", line, err)
		}
		kinds = append(kinds, kind)
	}
	return kinds, pid
}

// An agent can be written in bash: it joins, works, dies, comes back as the
// same node, and leaves.
func TestCurlAgentLifecycle(t *testing.T) {
	t.Parallel()
	s := newCurlNode(t)
	address := s.token.URL
	wrongPin := strings.Repeat("0", 64)
	if code, err := s.run("", address, s.state, s.token.Token, wrongPin).Wait(wait.Timeout); code != 1 || !strings.Contains(s.process.Stderr(), "token was not sent") {
		t.Fatalf("with a wrong pin: exit code %d, %v\n%s", code, err, s.process.Stderr())
	}
	if token := cluster.Must(s.cluster, api.ListJoinTokens, api.ListJoinTokensRequest{}).Items[0]; token.State != api.TokenStateUnused {
		t.Fatalf("after the wrong pin the token is %s", token.State)
	}

	s.start("", address, s.state, s.token.Token, "SHA256 Fingerprint="+strings.ToUpper(s.token.CASHA256))
	if n := s.getNode(); n.Wake == nil || n.Wake.Transport != "long_poll" || n.CPUCores == 0 || n.MemBytes == 0 || n.DiskBytes == 0 {
		t.Errorf("joined: %+v", n)
	}
	c := s.send("stop", 60)
	if c.State != api.Succeeded || string(c.Result.Output) != `{"deployment_ids":[]}` {
		t.Errorf("stop is %s: %+v", c.State, c.Result)
	}
	if c := s.send("remove", 60); c.State != api.Failed || !strings.Contains(c.Result.Error, "there is no remove here") {
		t.Errorf("remove is %s: %+v", c.State, c.Result)
	}
	s.crashDuringCommand(address)
	if kinds, _ := s.hookCalls(); strings.Join(kinds, " ") != "stop remove restart" {
		t.Errorf("the hook was asked %v", kinds)
	}
	s.expectPrivateState()

	if code, err := s.process.Stop(); err != nil || code != 0 {
		t.Fatalf("leave: exit code %d, %v\n%s", code, err, s.process.Stderr())
	}
	if n := s.getNode(); n.Status != api.StatusLeft {
		t.Errorf("after it left it is %s", n.Status)
	}
	if _, err := os.Stat(filepath.Join(s.state, "node.pem")); err == nil {
		t.Error("it has left, and keeps its identity")
	}
}

// crashDuringCommand kills the script while the hook works, and starts it again: the
// same node, which says that it cannot tell what came of the command.
func (s *curlNode) crashDuringCommand(address string) {
	t := s.t
	t.Helper()
	sent := s.send("restart", 0)
	wait.For(t, "the hook", func() error {
		if kinds, _ := s.hookCalls(); kinds[len(kinds)-1] != "restart" {
			return fmt.Errorf("it was asked %v", kinds)
		}
		return nil
	})
	s.process.Kill()
	_, pid := s.hookCalls()
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Errorf("end the hook: %v", err)
	}
	s.waitForProcessesToExit() // the heart does not beat on
	s.start("", "--leave", address, s.state)
	if stderr := s.process.Stderr(); !strings.Contains(stderr, "this is "+s.node+"\n") {
		t.Errorf("started again, it says\n%s", stderr)
	}
	wait.For(t, "the restart's end", func() error {
		c := cluster.Must(s.cluster, api.GetCommand, api.CommandRequest{ID: sent.ID})
		if !c.State.Terminal() {
			return fmt.Errorf("it is %s", c.State)
		}
		if c.State != api.Lost || c.Result == nil || c.Result.Reason != "interrupted" {
			t.Fatalf("the restart is %s: %+v", c.State, c.Result)
		}
		return nil
	})
}

// expectPrivateState wants all of the state folder to be readable by its owner alone.
func (s *curlNode) expectPrivateState() {
	s.t.Helper()
	err := filepath.WalkDir(s.state, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil // what was temporary may be gone
		}
		if info, err := e.Info(); err == nil && info.Mode().Perm()&0o77 != 0 {
			s.t.Errorf("%s has the mode %v", path, info.Mode())
		}
		return nil
	})
	if err != nil {
		s.t.Error(err)
	}
}

// A key is replaced while the node stays online, and a revoked node ends with
// 77 at once and at each start, until it joins anew.
func TestCurlAgentRenewsAndIsRevoked(t *testing.T) {
	t.Parallel()
	s := newCurlNode(t)
	// Each look at the certificate says that half of its life is over.
	alwaysRenew := `openssl() { if [[ $* == *-checkend* ]]; then return 1; fi; command openssl "$@"; }; main "$@"`
	s.start(alwaysRenew, s.token.URL, s.state, s.token.Token, s.token.CASHA256)
	first := s.identity()
	wait.For(t, "another key", func() error {
		if s.identity() == first {
			return fmt.Errorf("it is the same:\n%s", s.process.Stderr())
		}
		return nil
	})
	if c := s.send("stop", 60); c.State != api.Succeeded {
		t.Errorf("with the new key: stop is %s: %+v", c.State, c.Result)
	}

	cluster.Must(s.cluster, api.RevokeNode, api.RevokeNodeRequest{Node: s.node})
	if code, err := s.process.Wait(wait.Timeout); code != 77 {
		t.Fatalf("revoked: exit code %d, %v\n%s", code, err, s.process.Stderr())
	}
	if code, err := s.run("", s.token.URL, s.state).Wait(wait.Timeout); code != 77 {
		t.Errorf("started again: exit code %d, %v\n%s", code, err, s.process.Stderr())
	}
	s.token = cluster.Must(s.cluster, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "bash-2", AutoApprove: true})
	s.node = s.token.NodeID
	s.start("", s.token.URL, s.state, s.token.Token, s.token.CASHA256)
}

func (s *curlNode) identity() string {
	s.t.Helper()
	text, err := os.ReadFile(filepath.Join(s.state, "node.pem"))
	if err != nil {
		s.t.Fatal(err)
	}
	return string(text)
}

// runSourced runs a few lines of bash with the functions of the script.
func runSourced(t *testing.T, lines string, args ...string) (out []string) {
	t.Helper()
	requireCurlAgentTools(t)
	c := exec.CommandContext(t.Context(), "bash", append([]string{"-c", `source "$1" && shift && ` + lines, "sourced", curlAgent}, args...)...)
	text, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}
