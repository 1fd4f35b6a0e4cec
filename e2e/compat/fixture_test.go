package compat

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/baseline"
	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/internal/version"
)

func TestMain(m *testing.M) { suite.Main(m) }

// A release is one version of the binaries.
type release struct{ version, dir string }

func releases(t *testing.T) (old, current release) {
	t.Helper()
	return release{baseline.Version, baseline.BinDir(t)}, release{version.String(), suite.BinDir(t)}
}

// A fixture is a server and a node whose binaries can be replaced separately. The
// CLI always has the server's version.
type fixture struct {
	*testbed.Database
	t *testing.T
	// initialSnapshot is the result of workloadSnapshot at the end of deployWorkloads.
	initialSnapshot string
}

func newFixture(t *testing.T, server, agent release, cfg testbed.DatabaseConfig) *fixture {
	t.Helper()
	bin := t.TempDir()
	link(t, server.dir, bin, "beckon")
	link(t, agent.dir, bin, "beckon-agent")
	f := &fixture{Database: testbed.NewDatabase(t, bin, cfg), t: t}
	f.Env = cfg.ServerEnv // for backup, restore and check
	f.waitForAgent(agent)
	return f
}

// link creates or replaces a symbolic link to the file name in another directory.
func link(t *testing.T, fromDir, toDir, name string) {
	t.Helper()
	path := filepath.Join(toDir, name)
	if err := errors.Join(os.RemoveAll(path), os.Symlink(filepath.Join(fromDir, name), path)); err != nil {
		t.Fatal(err)
	}
}

// installServer stops the server and replaces its binary.
func (f *fixture) installServer(r release) {
	f.t.Helper()
	f.Server.Stop()
	link(f.t, r.dir, f.Server.BinDir, "beckon")
}

// restartAgent replaces the agent's binary and restarts it.
func (f *fixture) restartAgent(r release) {
	f.t.Helper()
	// The agent is a child of nsenter, which does not forward signals.
	const script = "kill $(cat /proc/$0/task/$0/children)"
	if out, err := exec.Command("sh", "-c", script, strconv.Itoa(f.Node.Process.PID())).CombinedOutput(); err != nil {
		f.t.Fatalf("stop the agent: %v\n%s", err, out)
	}
	if code, err := f.Node.Process.Wait(wait.Timeout); err != nil || code != 0 {
		f.t.Fatalf("agent exit code = %d (error: %v), want 0", code, err)
	}
	link(f.t, r.dir, f.Server.BinDir, "beckon-agent")
	f.Node.Start("")
	// Until the new process reports its health, the server shows the features of the
	// previous one.
	wait.For(f.t, "the isolation self-check", func() error {
		if !strings.Contains(f.Node.Process.Stderr(), "the isolation self-check passed") {
			return errors.New("the agent has not logged its result")
		}
		return nil
	})
	f.waitForAgent(r)
}

func (f *fixture) node() api.Node {
	f.t.Helper()
	return testfleet.Must(f.Server, api.GetNode, api.NodeRequest{Node: f.Node.ID})
}

// waitForAgent waits until the node is connected and runs the given release.
func (f *fixture) waitForAgent(r release) {
	f.t.Helper()
	wait.For(f.t, "agent "+r.version, func() error {
		if n := f.node(); n.Presence != api.Online || n.Hello == nil || n.AgentVersion != r.version {
			return fmt.Errorf("node is %s with version %q", n.Presence, n.AgentVersion)
		}
		return nil
	})
	f.WaitForDatabaseFeature()
}

const shopFile = `
name: shop
services:
  migrate:
    image: ` + testbed.BusyBox + `
    command: [sh, -c, "echo migrated >>/data/migrations"]
    volumes: ["data:/data"]
  web:
    image: ` + testbed.BusyBox + `
    command: [sh, -c, "echo web started; trap exit TERM; sleep 86400 & wait"]
    restart: always
    depends_on: {migrate: {condition: service_completed_successfully}}
    healthcheck: {test: ["CMD", "true"], interval: 1s}
    volumes: ["data:/data", "./web.conf:/web.conf:ro"]
    secrets: [key]
    x-beckon: {secrets: [shop]}
volumes: {data: }
secrets: {key: {file: key.txt}}
`

// deployShop deploys a Compose app with a job, a volume, a mounted file and both
// kinds of secrets.
func (f *fixture) deployShop() {
	f.t.Helper()
	f.Write("compose.yaml", shopFile)
	f.Write("web.conf", "mounted-file\n")
	f.Write("key.txt", "secret-file\n")
	f.Beckon("secret", "set", "shop", "TOKEN=secret-value")
	f.Beckon("deploy", "--node", f.Node.Name)
	f.Exec("shop", "web", "echo order >/data/orders")
}

// checkShop checks the app's status, data and logs, and that its job ran once.
func (f *fixture) checkShop() {
	f.t.Helper()
	f.WaitForStatus("shop", api.AppRunning, 1)
	const want = "migrated order mounted-file secret-file secret-value"
	got := f.Exec("shop", "web", "echo $(cat /data/migrations /data/orders /web.conf /run/secrets/key) $TOKEN")
	if got != want {
		f.t.Fatalf("the app sees %q, want %q", got, want)
	}
	if logs := f.Beckon("logs", "shop"); !strings.Contains(logs, "web started") {
		f.t.Fatalf("logs = %q, want the app's output", logs)
	}
}

// deployWorkloads deploys each kind of workload that must survive an upgrade: the shop,
// a managed database with a linked app, and a process app behind Caddy.
func (f *fixture) deployWorkloads(agent release) {
	f.t.Helper()
	path := f.t.TempDir()
	link(f.t, filepath.Dir(testbed.IngressTool(f.t, "caddy")), path, "caddy")
	// INVOCATION_ID, which systemd sets, permits upgrades if the test runs in a container.
	f.Node.Env = append(f.Node.Env, "PATH="+path+":"+os.Getenv("PATH"),
		"INVOCATION_ID=test", "BECKON_UPGRADE_TRIAL_PERIOD=2s")
	f.restartAgent(agent)
	f.Beckon("node", "set", f.Node.Name, "--ingress")

	f.deployShop()
	f.CreateDatabase("orders")
	f.DeployClient("orders")
	f.SQL("CREATE TABLE t AS SELECT 42")
	if err := build.Static("./e2e/harness/testbed/echoapp", filepath.Join(f.Dir, "echo", "echoapp")); err != nil {
		f.t.Fatal(err)
	}
	f.Beckon("app", "push", "echo", "echo", "--command", "./echoapp", "--node", f.Node.Name,
		"--route", "http://echo.test", "--env", "VERSION=1")
	f.Beckon("deploy", "echo")
	f.waitForEcho("1")
	f.initialSnapshot = f.workloadSnapshot()
}

// workloadSnapshot describes the node's containers, processes and firewall rules.
// The result changes if anything restarts, or if Caddy reloads.
func (f *fixture) workloadSnapshot() string {
	f.t.Helper()
	var ids []string
	for _, service := range []string{"migrate", "web", "psql", "beckon-postgres"} {
		ids = append(ids, f.Engine.Docker("ps", "--all", "--quiet", "--filter", "label=beckon.service="+service))
	}
	const format = `{{.Name}} {{.Id}} {{.State.StartedAt}} {{.State.Status}}` +
		`{{range .NetworkSettings.Networks}} {{.EndpointID}}{{end}}`
	return fmt.Sprintf("%s\nprocesses: %s\nCaddy loads: %d\n%s",
		f.Engine.Docker(append([]string{"inspect", "--format", format}, ids...)...),
		f.Shell("echo echoapp $(pidof echoapp) caddy $(pidof caddy)"),
		strings.Count(f.Server.Logs(), "ingress configuration loaded"),
		f.Shell("iptables -t mangle -S | grep BECKON-"))
}

// checkWorkloads checks that everything works and that nothing has restarted since
// deployWorkloads. It first deploys each app unchanged and backs up the database,
// which makes the agent compare them with their desired state.
func (f *fixture) checkWorkloads(step string) {
	f.t.Helper()
	f.t.Log("checking the workloads after " + step)
	f.Beckon("deploy")
	f.Beckon("deploy", "client")
	f.Beckon("deploy", "echo")
	f.Beckon("db", "backup", "orders")
	f.checkShop()
	f.waitForEcho("1")
	if got := f.SQL("TABLE t"); got != "42" {
		f.t.Fatalf("table = %q, want 42", got)
	}
	if got := f.workloadSnapshot(); got != f.initialSnapshot {
		f.t.Fatalf("workloads after %s:\n%s\n\nwant:\n%s", step, got, f.initialSnapshot)
	}
}

// waitForEcho waits until Caddy serves the given version of the process app.
func (f *fixture) waitForEcho(version string) {
	f.t.Helper()
	transport := &http.Transport{DisableKeepAlives: true, ResponseHeaderTimeout: wait.Timeout}
	wait.For(f.t, "version "+version+" of the process app", func() error {
		req, err := http.NewRequest(http.MethodGet, "http://"+f.Engine.Network.InternalIP, nil)
		if err != nil {
			return err
		}
		req.Host = "echo.test"
		res, err := transport.RoundTrip(req)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err == nil && !strings.HasPrefix(string(body), version+" ") {
			err = fmt.Errorf("response is %s %q", res.Status, body)
		}
		return err
	})
}

// replaceEcho checks that the agent can stop and replace a process whose supervisor
// belongs to another version.
func (f *fixture) replaceEcho(version string) {
	f.t.Helper()
	f.Beckon("app", "env", "set", "echo", "VERSION="+version)
	f.waitForEcho(version)
	wait.For(f.t, "the old process to exit", func() error {
		if pids := strings.Fields(f.Shell("pidof echoapp")); len(pids) != 1 {
			return fmt.Errorf("PIDs are %v", pids)
		}
		return nil
	})
}
