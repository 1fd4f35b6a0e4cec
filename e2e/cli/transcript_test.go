package cli

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/beckon-fleet/beckon/e2e/harness/agentbin"
	"github.com/beckon-fleet/beckon/e2e/harness/dockerenv"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// TestTranscripts runs testdata/*.txtar with testscript and the compiled
// binaries. Scripts can use these additional commands:
//
//	exits CODE PROGRAM ARG...      run a program and check its exit code
//	start NAME PROGRAM ARG...      start a background process that writes NAME.out and NAME.err
//	signal NAME INT|TERM|KILL      signal a background process
//	wait-exit NAME CODE            wait for a background process and check its exit code
//	wait-match REGEXP FILE         wait until a file matches
//	eventually REGEXP PROGRAM ...  rerun a program until its stdout matches
//	capture NAME REGEXP FILE       set a variable to the first capture group
//	start-server                   start a server with --data srv and set BECKON_TOKEN
//	start-node NAME [FLAG...]      join a node and start its agent as the process NAME
//	docker-image VAR               require Docker and set VAR to the test image
//	agent-binary VAR VERSION [bad] set VAR to an agent of that version, or one that exits at once
//	start-proxy                    start mitmproxy, recording to mitm.flows (make test-full only)
//	require-full [TOOL...]         run only in make test-full, and require the tools
//
// $AGENT_ADDR, $OPERATOR_ADDR and $PROXY are free listen addresses for the agent API,
// the operator API and mitmproxy.
func TestTranscripts(t *testing.T) {
	testenv.Tools(t, "bash", "curl", "jq", "openssl", "script")
	dir := suite.BinDir(t)
	testscript.Run(t, testscript.Params{
		Dir:                "testdata",
		RequireUniqueNames: true,
		Setup:              func(e *testscript.Env) error { return setup(e, dir) },
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits":        cmdExits,
			"start":        cmdStart,
			"signal":       cmdSignal,
			"wait-exit":    cmdWaitExit,
			"wait-match":   cmdWaitMatch,
			"eventually":   cmdEventually,
			"capture":      cmdCapture,
			"start-server": cmdStartServer,
			"start-node":   cmdStartNode,
			"docker-image": cmdDockerImage,
			"agent-binary": cmdAgentBinary,
			"start-proxy":  cmdStartProxy,
			"require-full": cmdRequireFull,
		},
	})
}

// scriptState tracks the background processes of one script.
type scriptState struct {
	t         testing.TB
	processes map[string]*proc.Process
	binDir    string
	fleet     *testfleet.Fleet // nil unless the script runs against two servers
}

func setup(e *testscript.Env, binDir string) error {
	t, ok := e.T().(testing.TB)
	if !ok {
		return errors.New("testscript.Env.T() does not implement testing.TB")
	}
	s := &scriptState{t: t, processes: map[string]*proc.Process{}, binDir: binDir}
	e.Values["state"] = s
	e.Setenv("PATH", binDir+string(os.PathListSeparator)+os.Getenv("PATH"))
	e.Setenv("HOME", e.WorkDir)
	e.Setenv("GORACE", proc.RaceOptions)
	e.Setenv("AGENT_ADDR", proc.FreeAddr(t))
	e.Setenv("OPERATOR_ADDR", proc.FreeAddr(t))
	e.Setenv("PROXY", proc.FreeAddr(t))
	e.Setenv("BECKON_URL", "http://"+e.Getenv("OPERATOR_ADDR"))
	e.Setenv("BECKON_TOKEN", "")
	e.Setenv("BECKON_NO_DATABASES", "1")
	e.Setenv("BECKON_NO_MESH", "1")
	e.Setenv("BECKON_AGENT_BINARIES", "none")
	if host, ok := os.LookupEnv("DOCKER_HOST"); ok {
		e.Setenv("DOCKER_HOST", host)
	}
	e.Defer(func() { s.cleanup(e.WorkDir) })
	return nil
}

// cleanup kills the script's background processes and removes its containers.
func (s *scriptState) cleanup(dir string) {
	if s.fleet != nil {
		s.fleet.Stop() // before the script's directory is removed
		if s.t.Failed() {
			s.t.Log(s.fleet.Logs())
		}
	}
	for _, p := range s.processes {
		p.Kill()
		if strings.Contains(p.Stderr(), "DATA RACE") {
			s.t.Errorf("data race in a background process:\n%s", p.Stderr())
		}
	}
	logs, err := filepath.Glob(filepath.Join(dir, "*.err"))
	if err != nil {
		s.t.Error(err)
	}
	for _, log := range logs {
		data, err := os.ReadFile(log)
		if err != nil {
			s.t.Error(err)
		}
		for _, node := range regexp.MustCompile(`msg="agent started" node=(\S+)`).FindAllSubmatch(data, -1) {
			if err := dockerenv.RemoveResources(string(node[1])); err != nil && s.t.Failed() {
				s.t.Log(err)
			}
		}
		if s.t.Failed() {
			s.t.Logf("== %s\n%s", filepath.Base(log), data)
		}
	}
}

func stateOf(ts *testscript.TestScript) *scriptState { return ts.Value("state").(*scriptState) }

// checkArgs fails the script if the command is negated or has too few
// arguments.
func checkArgs(ts *testscript.TestScript, neg bool, args []string, minArgs int, usage string) {
	if neg || len(args) < minArgs {
		ts.Fatalf("usage: %s", usage)
	}
}

func cmdExits(ts *testscript.TestScript, neg bool, args []string) {
	checkArgs(ts, neg, args, 2, "exits CODE PROGRAM ARG...")
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	code := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		exit, ok := errors.AsType[*exec.ExitError](err)
		if !ok {
			ts.Fatalf("%v", err)
		}
		code = exit.ExitCode()
	}
	if code != want {
		ts.Fatalf("exit code %d, want %d\n%s", code, want, ts.ReadFile("stderr"))
	}
}

func cmdStart(ts *testscript.TestScript, neg bool, args []string) {
	checkArgs(ts, neg, args, 2, "start NAME PROGRAM ARG...")
	launch(ts, args[0], args[1], args[2:]...)
}

func launch(ts *testscript.TestScript, name, binary string, args ...string) *proc.Process {
	s := stateOf(ts)
	if p := s.processes[name]; p != nil && p.Running() {
		ts.Fatalf("process %s is already running", name)
	}
	var env []string
	for _, key := range []string{
		"PATH", "GORACE", "HOME", "TMPDIR", "DOCKER_HOST", "BECKON_URL", "BECKON_TOKEN", "BECKON_AGENT_STATE",
		"HTTPS_PROXY", "BECKON_PROXY_CA", "BECKON_NO_DATABASES", "BECKON_NO_MESH", "BECKON_AGENT_BINARIES",
		"INVOCATION_ID", "BECKON_UPGRADE_TRIAL_PERIOD", "BECKON_NO_REMOTE_UPGRADES",
	} {
		if value := ts.Getenv(key); value != "" {
			env = append(env, key+"="+value)
		}
	}
	if strings.HasPrefix(binary, "beckon") {
		binDir, _, _ := strings.Cut(ts.Getenv("PATH"), string(os.PathListSeparator))
		binary = filepath.Join(binDir, binary)
	}
	p, err := proc.Start(proc.Spec{
		Name: name, LogDir: ts.Getenv("WORK"), Path: binary, Args: args, Dir: ts.MkAbs("."), Env: env,
	})
	ts.Check(err)
	s.processes[name] = p
	return p
}

func lookupProcess(ts *testscript.TestScript, name string) *proc.Process {
	p := stateOf(ts).processes[name]
	if p == nil {
		ts.Fatalf("unknown process %s", name)
	}
	return p
}

func cmdSignal(ts *testscript.TestScript, neg bool, args []string) {
	checkArgs(ts, neg, args, 2, "signal NAME INT|TERM|KILL")
	s, ok := map[string]syscall.Signal{"INT": syscall.SIGINT, "TERM": syscall.SIGTERM, "KILL": syscall.SIGKILL}[args[1]]
	if !ok {
		ts.Fatalf("unknown signal %s", args[1])
	}
	ts.Check(lookupProcess(ts, args[0]).Signal(s))
}

func cmdWaitExit(ts *testscript.TestScript, neg bool, args []string) {
	checkArgs(ts, neg, args, 2, "wait-exit NAME CODE")
	p := lookupProcess(ts, args[0])
	code, err := p.Wait(wait.Timeout)
	if err != nil || strconv.Itoa(code) != args[1] {
		ts.Fatalf("%s: exit code = %d, want %s (error: %v)\n%s", args[0], code, args[1], err, p.Stderr())
	}
}

func cmdWaitMatch(ts *testscript.TestScript, neg bool, args []string) {
	checkArgs(ts, neg, args, 2, "wait-match REGEXP FILE")
	pattern, err := regexp.Compile("(?m)" + args[0])
	ts.Check(err)
	ts.Check(wait.Until(wait.Timeout, func() error {
		data, err := os.ReadFile(ts.MkAbs(args[1]))
		if err == nil && !pattern.Match(data) {
			err = fmt.Errorf("%s does not match %s:\n%s", args[1], args[0], data)
		}
		return err
	}))
}

func cmdEventually(ts *testscript.TestScript, neg bool, args []string) {
	checkArgs(ts, neg, args, 2, "eventually REGEXP PROGRAM ARG...")
	pattern, err := regexp.Compile("(?m)" + args[0])
	ts.Check(err)
	ts.Check(wait.Until(wait.Timeout, func() error {
		err := ts.Exec(args[1], args[2:]...)
		if err == nil && !pattern.MatchString(ts.ReadFile("stdout")) {
			err = fmt.Errorf("no match for %s", args[0])
		}
		return err
	}))
}

func cmdCapture(ts *testscript.TestScript, neg bool, args []string) {
	checkArgs(ts, neg, args, 3, "capture NAME REGEXP FILE")
	text := ts.ReadFile(args[2])
	m := regexp.MustCompile("(?m)" + args[1]).FindStringSubmatch(text)
	if len(m) != 2 {
		ts.Fatalf("%s: no match for %s in\n%s", args[0], args[1], text)
	}
	ts.Setenv(args[0], m[1])
}

func cmdStartServer(ts *testscript.TestScript, neg bool, args []string) {
	checkArgs(ts, neg, args, 0, "start-server")
	if testfleet.HAFromEnv() != nil {
		startTwoServers(ts)
		return
	}
	p := launch(ts, "server", "beckon", "server", "--data", "srv", "--no-resolve-images",
		"--agent-listen", ts.Getenv("AGENT_ADDR"), "--operator-listen", ts.Getenv("OPERATOR_ADDR"))
	cmdWaitMatch(ts, false, []string{"msg=serving", "server.err"})
	if strings.Contains(p.Stdout(), "operator token") {
		cmdCapture(ts, false, []string{"BECKON_TOKEN", `^operator token: (\S+)$`, "server.out"})
	}
}

// startTwoServers starts whichever servers of a high-availability pair are not
// running. Scripts refer to the first server as the process "server".
func startTwoServers(ts *testscript.TestScript) {
	s := stateOf(ts)
	if s.fleet == nil {
		s.fleet = testfleet.New(s.t, testfleet.Config{
			BinDir: s.binDir, DataDir: ts.MkAbs("srv"),
			AgentAddr: ts.Getenv("AGENT_ADDR"), OperatorAddr: ts.Getenv("OPERATOR_ADDR"),
		})
	}
	s.fleet.Start("")
	s.processes["server"] = s.fleet.ServerProcess
	ts.Setenv("BECKON_TOKEN", s.fleet.Token)
	ts.Setenv("BECKON_PROXY_CA", s.fleet.ProxyCA)
}

func cmdStartNode(ts *testscript.TestScript, neg bool, args []string) {
	checkArgs(ts, neg, args, 1, "start-node NAME [FLAG...]")
	// All nodes of a script run on the same machine.
	tokenArgs := []string{"token", "create", "--name", args[0], "--allow-machine-reuse", "--auto-approve"}
	ts.Check(ts.Exec("beckon", append(tokenArgs, args[1:]...)...))
	argv := strings.Fields(ts.ReadFile("stdout"))
	launch(ts, args[0], argv[0], append(argv[1:], "--state", args[0]+".state")...)
	cmdWaitMatch(ts, false, []string{`msg="agent started"`, args[0] + ".err"}) // cheaper than the CLI
	cmdEventually(ts, false, []string{`presence: +online`, "beckon", "node", "show", args[0]})
}

func cmdDockerImage(ts *testscript.TestScript, neg bool, args []string) {
	checkArgs(ts, neg, args, 1, "docker-image VAR")
	ts.Setenv(args[0], suite.Image(stateOf(ts).t))
}

func cmdAgentBinary(ts *testscript.TestScript, neg bool, args []string) {
	checkArgs(ts, neg, args, 2, "agent-binary VAR VERSION [bad]")
	if len(args) > 2 {
		ts.Setenv(args[0], agentbin.Fake(stateOf(ts).t, args[1], agentbin.Behavior{}))
	} else {
		ts.Setenv(args[0], agentbin.Real(stateOf(ts).t, args[1]))
	}
}

func cmdRequireFull(ts *testscript.TestScript, neg bool, args []string) {
	checkArgs(ts, neg, args, 0, "require-full [TOOL...]")
	testenv.SkipUnlessFull(stateOf(ts).t)
	testenv.Tools(stateOf(ts).t, args...)
}

func cmdStartProxy(ts *testscript.TestScript, neg bool, args []string) {
	checkArgs(ts, neg, args, 0, "start-proxy")
	cmdRequireFull(ts, false, []string{"mitmdump"})
	host, port, err := net.SplitHostPort(ts.Getenv("PROXY"))
	ts.Check(err)
	launch(ts, "proxy", "mitmdump", "--mode", "reverse:https://"+ts.Getenv("AGENT_ADDR"),
		"--ssl-insecure", "--listen-host", host, "--listen-port", port,
		"--set", "confdir=mitm", "--save-stream-file", "mitm.flows")
	ts.Check(wait.Until(wait.Timeout, func() error {
		c, err := net.Dial("tcp", ts.Getenv("PROXY"))
		if err == nil {
			err = c.Close()
		}
		return err
	}))
}
