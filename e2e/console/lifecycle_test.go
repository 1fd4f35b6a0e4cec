package console

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/browser"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Cross-site scripting payloads, which the console must display as plain text.
const (
	hostileHostname = `"><img src=x onerror=alert(1)>`
	hostileLabel    = `note="><script>alert(2)</script>&amp;`
	hostileLogLine  = `GET /<script>alert(3)</script> <b>bold</b> &lt;`
)

const pastedCompose = `name: hello
services:
  web:
    image: example.test/hello:1
    command: [sh, -c, "trap exit TERM; echo started; sleep 86400 & wait"]
    x-beckon: {min_ready: 1s}
`

// lifecycle is the state that the steps of TestLifecycle share.
type lifecycle struct {
	*browser.Browser
	t      *testing.T
	server *testfleet.Fleet
	engine *engine.Engine
	agent  *proc.Process
}

// TestLifecycle uses the console in a phone-sized viewport to join a machine,
// manage an app on it and revoke it. It uses the real binaries and Docker.
func TestLifecycle(t *testing.T) {
	t.Parallel()
	l := &lifecycle{t: t, server: suite.NewFleet(t), engine: engine.New(t, engine.Docker)}
	l.engine.Import(engine.Image{Name: "example.test/hello:1"})
	l.engine.Docker("tag", "example.test/hello:1", "example.test/hello:2")
	l.server.Start("")
	l.Browser = browser.New(t, l.server.URL)

	l.Open("/")
	signIn(l.Browser, l.server.Token)
	l.connectMachine()
	l.deploy()
	l.readLogs()
	l.edit()
	l.rollBack()
	l.revoke()
}

func (l *lifecycle) connectMachine() {
	l.Click("Connect a machine")
	l.Fill("[name=name]", "web-1")
	l.Fill("[name=labels]", hostileLabel)
	l.Click("Create command")
	l.WaitForText("#join-progress", "Waiting for the machine")
	code := l.runJoinCommand(l.WaitForText("pre", "beckon-agent join"))
	l.WaitForText("#join-progress", hostileHostname)
	l.Fill("[name=code]", code)
	l.Click("Approve")
	l.WaitForText("#join-progress", "web-1 is approved and online")
}

// runJoinCommand runs command in a shell that has a hostname of its own, and
// returns the approval code that it prints.
func (l *lifecycle) runJoinCommand(command string) string {
	script := `busybox hostname "$1" && exec ` + command + ` --state "$2"`
	var err error
	l.agent, err = proc.Start(proc.Spec{
		Name: "agent", LogDir: l.t.TempDir(), Path: "unshare",
		Args: []string{"--uts", "sh", "-c", script, "sh", hostileHostname, l.t.TempDir() + "/state"},
		Env:  proc.Environ("PATH="+l.server.BinDir+":"+os.Getenv("PATH"), "DOCKER_HOST="+l.engine.Host),
	})
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(l.agent.Kill)
	var match []string
	wait.For(l.t, "the approval code", func() error {
		if match = regexp.MustCompile(`--code (\S+)\n`).FindStringSubmatch(l.agent.Stderr()); match == nil {
			return fmt.Errorf("agent output: %s", l.agent.Stderr())
		}
		return nil
	})
	return match[1]
}

func (l *lifecycle) deploy() {
	l.Click("Deploy an app")
	l.Allow("/actions/app/plan")
	l.Fill("#compose", strings.Replace(pastedCompose, "command", "comand", 1))
	l.Click("Review changes")
	l.WaitForText(".feedback .error", "comand")
	l.WaitForText("#gutter .error", "5")
	l.Click("Line 5")
	l.Until(`getSelection().toString().trim().startsWith("comand:")`)

	l.Fill("#compose", pastedCompose)
	l.Click("Review changes")
	l.WaitForText("[data-preview]", "example.test/hello:1")
	l.Until(`!$("#gutter .error")`)
	if apps := testfleet.Must(l.server, api.ListApps, api.ListAppsRequest{}).Items; len(apps) > 0 {
		l.t.Fatalf("apps after the review = %+v, want none", apps)
	}
	l.Click("Deploy to 1 node")
	l.waitForRevision(1, "started")
}

// waitForRevision waits for the page to report a rollout as complete, and then
// checks the word that the running container printed.
func (l *lifecycle) waitForRevision(revision int, want string) {
	l.t.Helper()
	l.Until(`$$("#rollout h2", %s)[0]?.innerText.includes("Completed")`, fmt.Sprint("revision ", revision))
	if got := l.engine.Docker("logs", l.engine.Docker("ps", "--quiet")); got != want {
		l.t.Fatalf("output of revision %d = %q, want %q", revision, got, want)
	}
}

func (l *lifecycle) readLogs() {
	container, printed := l.engine.Docker("ps", "--quiet"), []string{"started"}
	write := func(lines ...string) {
		l.engine.Docker("exec", container, "sh", "-c", `echo "$0" >/proc/1/fd/1`, strings.Join(lines, "\n"))
		printed = append(printed, lines...)
	}
	l.Click("Logs")
	l.expectLogs(printed...)
	write(hostileLogLine)
	l.expectLogs(printed...)

	l.Click("Pause")
	l.WaitForText("#log-status", "Paused")
	var missed []string
	for i := range 300 { // more than the page loads initially
		missed = append(missed, fmt.Sprint("request ", i))
	}
	write(missed...)
	download := l.Download("Download", "hello.log")
	for _, line := range printed {
		if !strings.Contains(download, line+"\n") {
			l.t.Fatalf("download lacks %q:\n%s", line, download)
		}
	}
	l.expectLogs(printed[:2]...)
	l.Click("Resume")
	l.expectLogs(printed...)

	l.Fill("#log-filter", "get /")
	write("POST /hidden", "GET /shown")
	l.expectLogs(hostileLogLine, "GET /shown")
}

// expectLogs waits for the last line of want to appear, and then checks that the visible
// log lines equal want.
func (l *lifecycle) expectLogs(want ...string) {
	l.t.Helper()
	const lines = `$$("#log-lines > *").map((row) => row.lastChild.textContent)`
	l.Until(lines+".includes(%s)", want[len(want)-1])
	if got := browser.Eval[[]string](l.Browser, lines); !slices.Equal(got, want) {
		l.t.Errorf("log lines = %q, want %q", got, want)
	}
}

func (l *lifecycle) edit() {
	l.Click("Edit")
	l.WaitForText("h1", "Edit hello")
	exported := browser.Eval[string](l.Browser, `$("#compose").value`)
	l.Fill("#compose", strings.NewReplacer("hello:1", "hello:2", "started", "edited").Replace(exported))
	l.Click("Review changes")
	l.WaitForText(".diff del", "hello:1")
	l.WaitForText(".diff ins", "hello:2")
	l.Click("Deploy to 1 node")
	l.waitForRevision(2, "edited")
}

func (l *lifecycle) rollBack() {
	l.Click("Roll back")
	l.WaitForText("#dialog", "Roll back hello to revision 1?")
	l.WaitForText("#dialog ins", "hello:1")
	l.Click("Roll back")
	l.waitForRevision(3, "started")
}

func (l *lifecycle) revoke() {
	l.ClickOn("#menu")
	l.Click("Nodes")
	l.WaitForText("#nodes", hostileLabel)
	l.Click("web-1")
	l.WaitForText("dd", hostileHostname)
	l.Click("Settings")
	l.Click("Revoke")
	l.WaitForText("#dialog", "Revoke web-1?")
	l.Click("Revoke")
	l.WaitForText("h1", "Revoked")
	if _, err := l.agent.Wait(wait.Timeout); err != nil || !strings.Contains(l.agent.Stderr(), "revoked") {
		l.t.Errorf("agent did not exit because of the revocation (%v):\n%s", err, l.agent.Stderr())
	}
}
