package app

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// deployCrashPoints are reached by both successful and failing updates.
var deployCrashPoints = []string{
	"deploy prepared", "deploy begun", "mount-merge", "app cleanup",
	"before instance create", "after instance create", "before instance start", "after instance start",
	"before instance stop", "after instance stop", "before instance remove", "after instance remove",
}

// killMatrix lists each operation with the crash points that it reaches.
var killMatrix = []struct {
	name   string
	run    func(l *ledger, point string)
	points []string
}{
	{
		"update", (*ledger).crashDuringUpdate,
		append([]string{"deploy ready", "deploy committed", "deploy retired"}, deployCrashPoints...),
	},
	{
		"failing update", (*ledger).crashDuringFailingUpdate,
		append([]string{"deploy failed", "deploy reverted", "deploy restored"}, deployCrashPoints...),
	},
	{"stop", (*ledger).crashDuringStop, []string{"stop stored", "after instance stop"}},
	{"restart", (*ledger).crashDuringRestart, []string{"start stored", "after instance stop", "after instance start"}},
	{
		"remove", (*ledger).crashDuringRemove,
		[]string{"remove stored", "before instance remove", "after instance remove", "app cleanup"},
	},
	{"remove with volumes", (*ledger).crashDuringPurge, []string{"app removed", "volume removed"}},
}

// The suite "crash" covers the crash points outside the reconciler.
func TestKillMatrixCoversReconciler(t *testing.T) {
	var tested []string
	for _, row := range killMatrix {
		tested = append(tested, row.points...)
	}
	for _, point := range repofile.ReconcilerCrashPoints(t) {
		if !slices.Contains(tested, point) {
			t.Errorf("no test kills the agent at crash point %q", point)
		}
	}
}

// Wherever the agent is killed, the node converges on one revision, the CLI
// reports the true outcome, each job runs once and no data is lost.
func TestKillMatrix(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	for _, row := range killMatrix {
		t.Run(row.name, func(t *testing.T) {
			l := newLedger(t)
			for _, point := range row.points {
				if row.run(l, point); t.Failed() {
					return // later cases build on this one
				}
			}
		})
	}
}

// This is a sample of TestKillMatrix.
func TestUpdateSurvivesAgentKill(t *testing.T) {
	l := newLedger(t)
	l.crashDuringUpdate("after instance start")
}

// ledgerCompose takes a version and an exit code. Each version changes the job
// and the web service, which log their runs to the volume, but not the database.
const ledgerCompose = `
name: ledger
services:
  db: {image: $BUSYBOX, command: [sh, -c, $SERVE], ports: [80], volumes: ["data:/data"]}
  migrate:
    image: $BUSYBOX
    command: [sh, -c, "echo %[1]s >>/data/migrations"]
    depends_on: [db]
    volumes: ["data:/data"]
  web:
    image: $BUSYBOX
    command: [sh, -c, "echo %[1]s | tee /tmp/index.html >>/data/starts; (exit %[2]d) || exit; $SERVE"]
    depends_on: {migrate: {condition: service_completed_successfully}}
    ports: ["8080:80"]
    volumes: ["data:/data", "./site:/site"]
volumes:
  data:
`

// ledger is a deployed app together with the state that it should have.
type ledger struct {
	*testbed.Testbed
	t *testing.T

	version    string   // running version
	deployment string   // ID of the running deployment
	dbStarted  string   // when the database was started
	migrations []string // version of each run of the job
	starts     []string // version of each run of the web service
}

func newLedger(t *testing.T) *ledger {
	l := &ledger{Testbed: newProject(t, ""), t: t}
	l.install()
	l.writeUpload()
	return l
}

// install deploys the app to a node that does not have it.
func (l *ledger) install() {
	l.version = l.writeNextVersion(0)
	l.Beckon("deploy")
	l.deployment, l.dbStarted = latestDeployment(l.Testbed, "ledger").ID, l.inspect("db", "StartedAt")
}

func (l *ledger) writeUpload() { l.Exec("ledger", "web", "echo upload >/site/upload") }

func (l *ledger) inspect(service, stateField string) string {
	return l.Engine.Docker("inspect", "--format", "{{.State."+stateField+"}}", l.Container("ledger", service))
}

// writeNextVersion prepares a deploy, which fails unless exitCode is 0.
func (l *ledger) writeNextVersion(exitCode int) string {
	version := strconv.Itoa(len(l.migrations) + 1)
	l.Write("compose.yaml", fmt.Sprintf(ledgerCompose, version, exitCode))
	l.Write("site/a", version+"\n") // two files, so that a merge can be half done
	l.Write("site/b", version+"\n")
	l.migrations, l.starts = append(l.migrations, version), append(l.starts, version)
	return version
}

// startCLI runs the CLI in the background. The returned function waits for it,
// checks whether it succeeded and returns its output.
func startCLI(t *testing.T, b *testbed.Testbed, args ...string) func(wantSuccess bool) string {
	var out string
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		out, err = b.TryBeckon(args...)
	}()
	t.Cleanup(func() { <-done })
	return func(wantSuccess bool) string {
		t.Helper()
		if <-done; (err == nil) != wantSuccess {
			t.Fatalf("beckon %v: error = %v, want success = %t\n%s", args, err, wantSuccess, out)
		}
		return out
	}
}

// crash runs the CLI while the agent is killed at point and restarted.
func (l *ledger) crash(point string, wantSuccess bool, args ...string) (output string) {
	l.t.Logf("beckon %v with a crash at %q", args, point)
	l.Node.CrashAt(point)
	finish := startCLI(l.t, l.Testbed, args...)
	if code, err := l.Node.Process.Wait(wait.Timeout); err != nil || code != 137 {
		l.t.Fatalf("agent did not crash: exit code %d (error: %v)\n%s", code, err, finish(wantSuccess))
	}
	l.Node.Start("")
	return finish(wantSuccess)
}

func (l *ledger) crashDuringUpdate(point string) {
	l.version = l.writeNextVersion(0)
	l.crash(point, true, "deploy")
	l.deployment = latestDeployment(l.Testbed, "ledger").ID
	l.expectRunning()
}

func (l *ledger) crashDuringFailingUpdate(point string) {
	l.writeNextVersion(7)
	expectContains(l.t, l.crash(point, false, "deploy"), "exited with code 7", "restored revision")
	expectEqual(l.t, "state of the update", latestDeployment(l.Testbed, "ledger").State, api.DeploymentFailed)
	l.starts = append(l.starts, l.version)
	l.expectRunning()
}

func (l *ledger) crashDuringStop(point string) {
	l.crash(point, true, "app", "stop", "ledger")
	expectEqual(l.t, "running containers", l.Engine.Docker("ps", "--quiet"), "")
	l.WaitForStatus("ledger", api.AppStopped, 0)
	l.Beckon("app", "start", "ledger")
	l.starts, l.dbStarted = append(l.starts, l.version), l.inspect("db", "StartedAt")
	l.expectRunning()
}

func (l *ledger) crashDuringRestart(point string) {
	l.crash(point, true, "app", "restart", "ledger", "web")
	l.starts = append(l.starts, l.version)
	l.expectRunning()
}

func (l *ledger) crashDuringRemove(point string) {
	l.crash(point, true, "app", "remove", "ledger")
	l.expectRemoved()
	l.install()
	l.expectRunning()
}

func (l *ledger) crashDuringPurge(point string) {
	l.crash(point, true, "app", "remove", "ledger", "--volumes")
	l.expectRemoved()
	expectEqual(l.t, "volumes", l.Engine.Docker("volume", "ls", "--quiet"), "")
	l.migrations, l.starts = nil, nil
	l.install()
	expectEqual(l.t, "files", l.Exec("ledger", "web", "ls -A /site | xargs"), "a b")
	l.writeUpload()
	l.expectRunning()
}

func (l *ledger) expectRemoved() {
	expectEqual(l.t, "containers", l.Engine.Docker("ps", "--all", "--quiet"), "")
	expectEqual(l.t, "networks", l.Engine.Docker("network", "ls", "--quiet", "--filter", "type=custom"), "")
	expectEqual(l.t, "number of apps", len(cluster.Must(l.Server, api.ListApps, api.ListAppsRequest{}).Items), 0)
}

func (l *ledger) expectRunning() {
	if err := checkSoleDeployment(l.Testbed, l.deployment); err != nil {
		l.t.Fatal(err)
	}
	l.WaitForResponse(8080, l.version)
	expectEqual(l.t, "start time of the unchanged service", l.inspect("db", "StartedAt"), l.dbStarted)
	got := l.Exec("ledger", "web",
		`echo migrations $(cat /data/migrations), starts $(cat /data/starts), `+
			`files $(find /site -type f | sort | xargs cat)`)
	expectEqual(l.t, "data", got, fmt.Sprintf("migrations %s, starts %s, files %s %[3]s upload",
		strings.Join(l.migrations, " "), strings.Join(l.starts, " "), l.version))
}

// checkSoleDeployment returns an error unless only the given deployment is
// active, and its instances are exactly the engine's containers.
func checkSoleDeployment(b *testbed.Testbed, id string) error {
	ended := []api.DeploymentState{api.DeploymentFailed, api.DeploymentReplaced, api.DeploymentRemoved}
	var reported []string
	for _, d := range cluster.Must(b.Server, api.ListDeployments, api.ListDeploymentsRequest{}).Items {
		if d.ID == id && d.State != api.DeploymentRunning || d.ID != id && !slices.Contains(ended, d.State) {
			return fmt.Errorf("revision %d is %s: %s", d.Revision, d.State, d.Message)
		}
		for _, instance := range d.Instances {
			reported = append(reported, instance.ID)
		}
	}
	actual := strings.Fields(b.Engine.Docker("ps", "--all", "--quiet", "--no-trunc"))
	slices.Sort(reported)
	if slices.Sort(actual); !slices.Equal(actual, reported) {
		return fmt.Errorf("the server reports instances %v, but the engine has:\n%s",
			reported, b.Engine.Docker("ps", "--all"))
	}
	return nil
}

// The agent loses its connection to the engine while two revisions are running.
// It waits out a short outage. After a long one, it reports that it does not
// know the state and undoes the deploy when it can.
func TestEngineConnectionLostDuringDeploy(t *testing.T) {
	testenv.SkipUnlessFull(t)
	b := newProject(t, `
name: site
services:
  web:
    image: $BUSYBOX
    command: [sh, -c, "touch /tmp/ready; $SERVE"]
    deploy: {update_config: {order: start-first}}
    x-beckon: {readiness: {http: /ready, port: 80}}
`)
	engineSocket := strings.TrimPrefix(b.Engine.Host, "unix://")
	relaySocket := filepath.Join(filepath.Dir(engineSocket), "relay.sock")
	disconnect := faultnet.RelaySocket(t, relaySocket, engineSocket)
	b.Node.Process.Kill()
	b.Node.Env = []string{"DOCKER_HOST=unix://" + relaySocket}
	b.Node.Start("")
	b.Beckon("deploy")

	// The new instance becomes ready only once the agent has noticed the outage.
	interruptDeploy := func() (finish func(wantSuccess bool) string) {
		finish = startCLI(t, b, "deploy")
		wait.For(t, "both revisions to run", func() error {
			if ids := strings.Fields(b.Engine.Docker("ps", "--quiet")); len(ids) != 2 {
				return fmt.Errorf("running containers are %v", ids)
			}
			return nil
		})
		disconnect()
		wait.For(t, "a report of the outage", func() error {
			if d := latestDeployment(b, "site"); !strings.Contains(d.Message, "waiting for the runtime") {
				return fmt.Errorf("deployment is %s: %s", d.State, d.Message)
			}
			return nil
		})
		b.Engine.Docker("exec", b.Engine.Docker("ps", "--latest", "--quiet"), "touch", "/tmp/ready")
		return finish
	}

	b.Edit("compose.yaml", "/tmp/ready", "/tmp/second")
	finish := interruptDeploy()
	disconnect = faultnet.RelaySocket(t, relaySocket, engineSocket)
	finish(true)
	second, container := latestDeployment(b, "site").ID, b.Container("site", "web")
	if err := checkSoleDeployment(b, second); err != nil {
		t.Fatal(err)
	}

	b.Edit("compose.yaml", "/tmp/second", "/tmp/third")
	finish = interruptDeploy()
	expectContains(t, finish(false), "the state of the instances is unknown")
	b.WaitForStatus("site", api.AppUnknown, 0)
	faultnet.RelaySocket(t, relaySocket, engineSocket)
	wait.For(t, "the deploy to be undone", func() error { return checkSoleDeployment(b, second) })
	expectEqual(t, "container", b.Container("site", "web"), container)
}
