package app

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// A crash point is a named place in the code where a test can kill the agent.
// deployCrashPoints are reached by both successful and failing updates.
var deployCrashPoints = []string{
	"deploy prepared", "deploy begun", "mount-merge", "app cleanup",
	"before instance create", "after instance create", "before instance start", "after instance start",
	"before instance stop", "after instance stop", "before instance remove", "after instance remove",
}

// killMatrix lists each operation with the crash points that it reaches.
var killMatrix = []struct {
	name   string
	run    func(f *crashFixture, point string)
	points []string
}{
	{
		"update", (*crashFixture).crashDuringUpdate,
		append([]string{"deploy ready", "deploy committed", "deploy retired"}, deployCrashPoints...),
	},
	{
		"failing update", (*crashFixture).crashDuringFailingUpdate,
		append([]string{"deploy failed", "deploy reverted", "deploy restored"}, deployCrashPoints...),
	},
	{"stop", (*crashFixture).crashDuringStop, []string{"stop stored", "after instance stop"}},
	{
		"restart", (*crashFixture).crashDuringRestart,
		[]string{"start stored", "after instance stop", "after instance start"},
	},
	{
		"remove", (*crashFixture).crashDuringRemove,
		[]string{"remove stored", "before instance remove", "after instance remove", "app cleanup"},
	},
	{"remove with volumes", (*crashFixture).crashDuringVolumeRemoval, []string{"app removed", "volume removed"}},
}

// killMatrix must include every crash point in the agent's app reconciler. Package
// e2e/crash covers the other crash points.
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
// reports the true outcome, each job (one-off service) runs once and no data is lost.
func TestKillMatrix(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	for _, row := range killMatrix {
		t.Run(row.name, func(t *testing.T) {
			f := newCrashFixture(t)
			for _, point := range row.points {
				if row.run(f, point); t.Failed() {
					return // later cases build on this one
				}
			}
		})
	}
}

// crashCompose is a format string for a Compose file. It takes a version and an
// exit code. Each version changes the migrate and web services and leaves db
// unchanged. Both changed services log their runs to the volume.
const crashCompose = `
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

// crashFixture is a deployed app together with the state that it should have.
type crashFixture struct {
	*testbed.Testbed
	t *testing.T

	version    string   // running version
	deployment string   // ID of the running deployment
	dbStarted  string   // when the database was started
	migrations []string // version of each run of the migrate service
	starts     []string // version of each run of the web service
}

func newCrashFixture(t *testing.T) *crashFixture {
	f := &crashFixture{Testbed: newProject(t, ""), t: t}
	f.deployFromScratch()
	f.writeFileFromContainer()
	return f
}

// deployFromScratch deploys the app to a node that does not have it.
func (f *crashFixture) deployFromScratch() {
	f.version = f.writeNextVersion(0)
	f.Beckon("deploy")
	f.deployment, f.dbStarted = latestDeployment(f.Testbed, "ledger").ID, f.inspect("db", "StartedAt")
}

// writeFileFromContainer makes the container create a file in its writable mount,
// as a user upload would. Later deploys must preserve the file.
func (f *crashFixture) writeFileFromContainer() { f.Exec("ledger", "web", "echo upload >/site/upload") }

func (f *crashFixture) inspect(service, stateField string) string {
	return f.Engine.Docker("inspect", "--format", "{{.State."+stateField+"}}", f.Container("ledger", service))
}

// writeNextVersion writes the project files for the app's next version and returns
// that version. Deploying it fails unless exitCode is 0.
func (f *crashFixture) writeNextVersion(exitCode int) string {
	version := strconv.Itoa(len(f.migrations) + 1)
	f.Write("compose.yaml", fmt.Sprintf(crashCompose, version, exitCode))
	f.Write("site/a", version+"\n") // two files, so that a crash can leave the mount partly updated
	f.Write("site/b", version+"\n")
	f.migrations, f.starts = append(f.migrations, version), append(f.starts, version)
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

// runCLIWithAgentCrash runs the CLI while the agent is killed at point and
// restarted.
func (f *crashFixture) runCLIWithAgentCrash(point string, wantSuccess bool, args ...string) (output string) {
	output, err := f.RunWithAgentCrash(point, nil, args...)
	if (err == nil) != wantSuccess {
		f.t.Fatalf("beckon %v: error = %v, want success = %t\n%s", args, err, wantSuccess, output)
	}
	return output
}

func (f *crashFixture) crashDuringUpdate(point string) {
	f.version = f.writeNextVersion(0)
	f.runCLIWithAgentCrash(point, true, "deploy")
	f.deployment = latestDeployment(f.Testbed, "ledger").ID
	f.expectRunning()
}

func (f *crashFixture) crashDuringFailingUpdate(point string) {
	f.writeNextVersion(7)
	suite.ExpectContains(f.t, f.runCLIWithAgentCrash(point, false, "deploy"), "exited with code 7", "restored revision")
	expectEqual(f.t, "state of the update", latestDeployment(f.Testbed, "ledger").State, api.DeploymentFailed)
	f.starts = append(f.starts, f.version)
	f.expectRunning()
}

func (f *crashFixture) crashDuringStop(point string) {
	f.runCLIWithAgentCrash(point, true, "app", "stop", "ledger")
	expectEqual(f.t, "running containers", f.Engine.Docker("ps", "--quiet"), "")
	f.WaitForStatus("ledger", api.AppStopped, 0)
	f.Beckon("app", "start", "ledger")
	f.starts, f.dbStarted = append(f.starts, f.version), f.inspect("db", "StartedAt")
	f.expectRunning()
}

func (f *crashFixture) crashDuringRestart(point string) {
	f.runCLIWithAgentCrash(point, true, "app", "restart", "ledger", "web")
	f.starts = append(f.starts, f.version)
	f.expectRunning()
}

func (f *crashFixture) crashDuringRemove(point string) {
	f.runCLIWithAgentCrash(point, true, "app", "remove", "ledger")
	f.expectRemoved()
	f.deployFromScratch()
	f.expectRunning()
}

func (f *crashFixture) crashDuringVolumeRemoval(point string) {
	f.runCLIWithAgentCrash(point, true, "app", "remove", "ledger", "--volumes")
	f.expectRemoved()
	expectEqual(f.t, "volumes", f.Engine.Docker("volume", "ls", "--quiet"), "")
	f.migrations, f.starts = nil, nil
	f.deployFromScratch()
	expectEqual(f.t, "files", f.Exec("ledger", "web", "ls -A /site | xargs"), "a b")
	f.writeFileFromContainer()
	f.expectRunning()
}

func (f *crashFixture) expectRemoved() {
	expectEqual(f.t, "containers", f.Engine.Docker("ps", "--all", "--quiet"), "")
	expectEqual(f.t, "networks", f.Engine.Docker("network", "ls", "--quiet", "--filter", "type=custom"), "")
	expectEqual(f.t, "number of apps", len(testfleet.Must(f.Server, api.ListApps, api.ListAppsRequest{}).Items), 0)
}

func (f *crashFixture) expectRunning() {
	if err := checkSoleDeployment(f.Testbed, f.deployment); err != nil {
		f.t.Fatal(err)
	}
	f.WaitForResponse(8080, f.version)
	expectEqual(f.t, "start time of the unchanged service", f.inspect("db", "StartedAt"), f.dbStarted)
	got := f.Exec("ledger", "web",
		`echo migrations $(cat /data/migrations), starts $(cat /data/starts), `+
			`files $(find /site -type f | sort | xargs cat)`)
	expectEqual(f.t, "data", got, fmt.Sprintf("migrations %s, starts %s, files %s %[3]s upload",
		strings.Join(f.migrations, " "), strings.Join(f.starts, " "), f.version))
}

// checkSoleDeployment returns an error unless only the given deployment is
// active, and its instances are exactly the containers in Docker.
func checkSoleDeployment(b *testbed.Testbed, id string) error {
	terminalStates := []api.DeploymentState{api.DeploymentFailed, api.DeploymentReplaced, api.DeploymentRemoved}
	var reported []string
	for _, d := range testfleet.Must(b.Server, api.ListDeployments, api.ListDeploymentsRequest{}).Items {
		if d.ID == id && d.State != api.DeploymentRunning || d.ID != id && !slices.Contains(terminalStates, d.State) {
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

// The agent loses its connection to the Docker engine while the old and new revisions
// of an app are both running. After a short outage, the deploy continues. After a long
// outage, the agent reports the state as unknown, and undoes the deploy when the engine
// is reachable again.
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
	interruptDeploy := func() (waitForCLI func(wantSuccess bool) string) {
		waitForCLI = startCLI(t, b, "deploy")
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
		return waitForCLI
	}

	b.Edit("compose.yaml", "/tmp/ready", "/tmp/second")
	waitForCLI := interruptDeploy()
	disconnect = faultnet.RelaySocket(t, relaySocket, engineSocket)
	waitForCLI(true)
	second, container := latestDeployment(b, "site").ID, b.Container("site", "web")
	if err := checkSoleDeployment(b, second); err != nil {
		t.Fatal(err)
	}

	b.Edit("compose.yaml", "/tmp/second", "/tmp/third")
	waitForCLI = interruptDeploy()
	suite.ExpectContains(t, waitForCLI(false), "the state of the instances is unknown")
	b.WaitForStatus("site", api.AppUnknown, 0)
	faultnet.RelaySocket(t, relaySocket, engineSocket)
	wait.For(t, "the deploy to be undone", func() error { return checkSoleDeployment(b, second) })
	expectEqual(t, "container", b.Container("site", "web"), container)
}
