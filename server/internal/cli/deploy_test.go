package cli

import (
	"context"
	"encoding/json"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// The first messages of a deploy to [newDeployServer].
const (
	deployPlan  = "Deploy web on web-1:\n  replace  web  web:4  (brief downtime)\n"
	deployIntro = deployPlan + "\nweb: deploying revision 4"
)

// newDeployServer returns a server that can plan a deploy.
func newDeployServer(t *testing.T) *fakeServer {
	f := newFakeServer(t)
	stub(f, api.PlanApp, api.Plan{
		Nodes: []string{"web-1"}, NodeCount: 1,
		Services: []api.ServicePlan{{Name: "web", Action: api.ServiceReplace, Image: "web:4", Downtime: true}},
	})
	return f
}

func deploymentPage(items ...api.Deployment) api.Page[api.Deployment] {
	return api.Page[api.Deployment]{Items: items}
}

func deployResponse(items ...api.Deployment) api.DeployAppResponse {
	return api.DeployAppResponse{Revision: 4, Rollout: rolloutOf(items...), Items: items, WaitApplied: true}
}

// rolloutOf returns a rollout whose only batch has the given deployments.
func rolloutOf(items ...api.Deployment) api.Rollout {
	r := api.Rollout{
		ID: "rol_1", App: "web", Revision: 4, State: api.RolloutCompleted, Batches: 1,
		Nodes: len(items), Counts: nodeCounts{},
	}
	for _, d := range items {
		switch d.State {
		case api.DeploymentRunning, api.DeploymentStopped:
			r.Counts[api.RolloutNodeSucceeded]++
		case api.DeploymentFailed:
			r.Counts[api.RolloutNodeFailed]++
		default:
			r.Counts[api.RolloutNodeUpdating]++
			r.State = api.RolloutRunning
		}
	}
	return r
}

func TestDeploySucceeds(t *testing.T) {
	testenv.SkipIfShort(t)
	f := newDeployServer(t)
	waiting := deployment(idDep2, "web-2", api.DeploymentWaiting, "")
	starting := deployment(idDep2, "web-2", api.DeploymentStarting, "")
	running1 := deployment(idDep1, "web-1", api.DeploymentRunning, "")
	running2 := deployment(idDep2, "web-2", api.DeploymentRunning, "")
	stub(f, api.DeployApp, deployResponse(running1, waiting), deployResponse(running1, running2))
	newer := deployment("dep_newer", "web-1", api.DeploymentWaiting, "")
	newer.Revision++
	stub(f, api.ListDeployments, deploymentPage(waiting, running1),
		deploymentPage(starting, running1), deploymentPage(newer, running1))
	stub(f, api.GetRollout, rolloutOf(running1, waiting), rolloutOf(running1, starting), rolloutOf(running1, running2))
	stub(f, api.GetDeployment, running2)
	stub(f, api.GetNode, web2(), web2(), web1())

	const summary = "\nrevision 4 of web is running on web-1, web-2"
	table := lines(
		"NODE   REVISION  SERVICE  STATUS             PORTS",
		"web-1  4         web      running (healthy)  127.0.0.1:34567->8080/tcp",
		"web-2  4         web      running (healthy)  127.0.0.1:34567->8080/tcp",
	)
	code, out, errOut := f.run("deploy web")
	checkOutput(t, "deploy", code, out, errOut, 0, table, lines(
		deployIntro,
		"web-1: running",
		"web-2: waiting; node is offline, last seen 3m ago",
		"batch 1: 1/2 updated, 1 updating",
		"web-2: starting",
		"web-2: running",
		summary))
	if len(f.idempotencyKeys) != 1 || strings.Join(f.preferHeaders, " ") != "wait=1 wait=1 wait=1" {
		t.Errorf("idempotency keys = %q, Prefer headers = %q; want one key and three long polls",
			f.idempotencyKeys, f.preferHeaders)
	}
	code, out, errOut = f.run("deploy web")
	checkOutput(t, "deploy that finishes immediately", code, out, errOut, 0, table,
		lines(deployIntro, "web-1: running", "web-2: running", summary))
}

func TestDeployFails(t *testing.T) {
	f := newDeployServer(t)
	failed := deployment(idDep2, "web-2", api.DeploymentFailed,
		"the instance exited with code 3\npanic: no\x1b[0m config\ngoroutine 1")
	stub(f, api.DeployApp, deployResponse(failed))
	code, out, errOut := f.run("deploy web")
	checkOutput(t, "deploy", code, out, errOut, 1, lines(
		"NODE   REVISION  SERVICE  STATUS  PORTS",
		"web-2  4         -        failed  -",
	), lines(
		deployIntro,
		"web-2: failed: the instance exited with code 3",
		"    panic: no config",
		"    goroutine 1",
		"",
		"beckon: revision 4 of web is not running on web-2 (failed)"))

	code, out, errOut = f.run("deploy web -o json")
	var doc api.DeployAppResponse
	err := json.Unmarshal([]byte(out), &doc)
	if err != nil || doc.Revision != 4 || len(doc.Items) != 1 || doc.Items[0].Message != failed.Message {
		t.Errorf("stdout = %s (error: %v), want revision 4 with its deployment", out, err)
	}
	want := `{"code":"failed","detail":"revision 4 of web is not running on web-2 (failed)"}` + "\n"
	if code != 1 || errOut != want {
		t.Errorf("unexpected result: exit %d, stderr %s, want %s", code, errOut, want)
	}
}

func TestDeployTimesOut(t *testing.T) {
	testenv.SkipIfShort(t)
	f := newDeployServer(t)
	waiting := deployment(idDep2, "web-2", api.DeploymentWaiting, "")
	stub(f, api.DeployApp, deployResponse(waiting))
	stub(f, api.ListDeployments, deploymentPage(waiting))
	stub(f, api.GetRollout, rolloutOf(waiting))
	hang := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	stub(f, api.GetNode, api.Node{ID: idWeb2, Presence: api.PresenceUnknown}, hang)
	table := lines(
		"NODE   REVISION  SERVICE  STATUS   PORTS",
		"web-2  4         -        waiting  -",
	)
	code, out, errOut := f.run("deploy web --timeout 400ms")
	checkOutput(t, "deploy", code, out, errOut, 8, table, lines(
		deployIntro,
		"web-2: waiting; node presence is unknown",
		"",
		"beckon: timed out after 400ms waiting for revision 4 of web on web-2 (waiting)",
		"hint: the operation continues in the background; check with: beckon app show web"))
	code, out, errOut = f.run("deploy web --detach")
	checkOutput(t, "deploy --detach", code, out, errOut, 0, table, lines(deployIntro, ""))
	code, _, errOut = f.run("deploy web --timeout 300ms -o json")
	var problem struct{ Code, Hint string }
	err := json.Unmarshal([]byte(errOut), &problem)
	if err != nil || code != 8 || problem.Code != "timed_out" || problem.Hint == "" {
		t.Errorf("unexpected result: exit %d, stderr %s", code, errOut)
	}
}

func TestDeployRetriesTransientErrors(t *testing.T) {
	testenv.SkipIfShort(t)
	badGateway := func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "Bad Gateway", http.StatusBadGateway) }
	waiting := deployment(idDep1, "web-1", api.DeploymentWaiting, "")
	running := deployment(idDep1, "web-1", api.DeploymentRunning, "")
	f := newDeployServer(t)
	stub(f, api.DeployApp, deployResponse(waiting))
	stub(f, api.GetRollout, rolloutOf(running))
	stub(f, api.GetNode, badGateway)
	stub(f, api.ListDeployments, badGateway,
		api.Errorf(api.Unavailable, "the server is starting"), deploymentPage(running), badGateway)
	code, out, errOut := f.run("deploy web")
	if code != 0 || strings.Count(errOut, "; retrying") != 1 || !strings.Contains(out, "running") {
		t.Errorf("unexpected result: exit %d\n%s%s", code, out, errOut)
	}
	code, out, errOut = f.run("deploy web --timeout 1500ms")
	if code != 6 || out != "" || !strings.Contains(errOut, "\nbeckon: response is not from the server: status 502") {
		t.Errorf("server stays unreachable: exit %d, want 6\n%s%s", code, out, errOut)
	}
	g := newDeployServer(t)
	stub(g, api.DeployApp, deployResponse(waiting), api.Errorf(api.NoNodeMatches, "no active node has role=web"))
	stub(g, api.GetNode, web1())
	stub(g, api.GetRollout, api.Errorf(api.OperatorTokenInvalid, "the operator token was revoked"))
	if code, _, errOut = g.run("deploy web"); code != 3 {
		t.Errorf("revoked token: exit %d, want 3\n%s", code, errOut)
	}
	code, out, errOut = g.run("deploy web")
	checkOutput(t, "deploy", code, out, errOut, 5, "", lines(deployPlan, "beckon: no active node has role=web"))
}

func TestDeployInterrupted(t *testing.T) {
	f := newDeployServer(t)
	interrupt := func(_ http.ResponseWriter, r *http.Request) {
		syscall.Kill(os.Getpid(), syscall.SIGINT)
		<-r.Context().Done()
	}
	stub(f, api.DeployApp, deployResponse(deployment(idDep1, "web-1", api.DeploymentStarting, "")), interrupt)
	stub(f, api.GetNode, web1())
	stub(f, api.GetRollout, interrupt)
	code, out, errOut := f.run("deploy web")
	checkOutput(t, "deploy", code, out, errOut, 130, "", lines(
		deployIntro,
		"web-1: starting",
		"beckon: interrupted",
		"hint: the operation continues in the background; check with: beckon app show web"))
	code, out, errOut = f.run("deploy web")
	checkOutput(t, "interrupted during the first request", code, out, errOut, 130, "", lines(
		deployPlan,
		"beckon: interrupted",
		"hint: the operation may have started; check with: beckon app show web"))
}

func TestDeployReportsUnwritableState(t *testing.T) {
	f := newDeployServer(t)
	node := web1()
	node.Conditions = []api.Condition{
		{Type: api.ConditionStateWritable, Status: api.ConditionFalse, Message: "disk full"},
	}
	stub(f, api.GetNode, node)
	stub(f, api.DeployApp, deployResponse(deployment(idDep1, "web-1", api.DeploymentWaiting, "")))
	_, _, errOut := f.run("deploy web --timeout 1ms")
	if want := "web-1: waiting; disk full\n"; !strings.Contains(errOut, want) {
		t.Errorf("stderr = %q, want it to contain %q", errOut, want)
	}
}

func TestPollDoesNotSleepBetweenLongPolls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, checks := time.Now(), 0
		limit := waitLimit{time.Hour, start.Add(time.Hour)}
		done, err := new(invocation).poll(t.Context(), limit, func(context.Context) (bool, error) {
			time.Sleep(longPollWait(time.Now()).Duration())
			checks++
			return checks == 5, nil
		})
		if elapsed := time.Since(start); !done || err != nil || elapsed != 5*time.Second {
			t.Errorf("poll() = %v, %v after %v, want true after 5s", done, err, elapsed)
		}
	})
}

func TestDeployBuildsRequestFromProjectFilesAndFlags(t *testing.T) {
	const document = "name: web\nx-beckon: {placement: {node: a}}\nservices: {s: {image: 'x:${WEB_TAG}'}}"
	t.Chdir(writeTree(t, map[string]string{
		"compose.yaml": document,
		".env":         "WEB_TAG=1",
		"prod.env":     "WEB_TAG=2",
		"extra.yaml":   "services: {debug: {image: y, profiles: [debug], volumes: ['./conf:/conf:ro']}}",
		"conf/a":       "1",
		"compose.json": `{"services": {"s": {"image": "x:3"}}}`,
		"export.json":  `{"spec": {"services": {"s": {"image": "x:4"}}}, "node": "b"}`,
	}))
	f := newDeployServer(t)
	f.acceptUploads(t)
	stub(f, api.DeployApp, deployResponse())
	for args, wants := range map[string][]string{
		"":                           {"/web/deployments", `"x:1"`, `"node":"a"`},
		"shop":                       {"/shop/deployments {}"},
		"shop --file-conflicts node": {`{"file_conflicts":"node"}`},
		"shop --env-file prod.env":   {"/shop/deployments", `"x:2"`},
		"-f - --label a=b":           {`"x:1"`, `},"labels":{"a":"b"}}`},
		"shop -f compose.json":       {`"x:3"`},
		"shop -f export.json":        {`"x:4"`, `"node":"b"`},
		"--count 2 --canary 0":       {`"rollout":{"canary":0},"count":2}`},
		"--dry-run":                  {"/web/plan"},

		"-f compose.yaml -f extra.yaml --profile debug": {`"conf":{"archive":{"file_id":"` + idFile},
	} {
		if code, _, errOut := f.runArgs(document, strings.Fields("deploy "+args)...); code != 0 {
			t.Errorf("deploy %s: exit %d\n%s", args, code, errOut)
		}
		checkContains(t, f.lastMutation(), wants...)
	}
	for args, want := range map[string]string{
		"-f export.json":        "specify the APP argument",
		"-f none.yaml":          "no such file",
		"--file-conflicts mine": "expected local or node",
	} {
		if code, _, errOut := f.run("deploy " + args); code != 2 || !strings.Contains(errOut, want) {
			t.Errorf("deploy %s: exit %d, stderr %q; want exit 2 and %q", args, code, errOut, want)
		}
	}
}

func TestProgressPrintsOnlyNewSteps(t *testing.T) {
	var out strings.Builder
	inv := &invocation{info: &out, lastProgress: map[string]string{}}
	for _, message := range []string{"db: starting; web: waiting", "db: unhealthy; web: waiting"} {
		inv.printSteps(deployment(idDep1, "n", api.DeploymentStarting, message))
	}
	if want := lines("n: db: starting", "n: web: waiting", "n: db: unhealthy"); out.String() != want {
		t.Errorf("progress = %q, want %q", &out, want)
	}
}

func TestDiffOfUndeployedAppListsItsServices(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("compose.yaml", []byte("services: {web: {image: nginx}}"), 0o600); err != nil {
		t.Fatal(err)
	}
	f := newFakeServer(t)
	stub(f, api.PlanApp, api.Plan{Services: []api.ServicePlan{{Name: "web", Action: api.ServiceCreate}}})
	code, out, errOut := f.run("app diff shop -f compose.yaml")
	checkOutput(t, "app diff", code, out, errOut, 0, "+ services.web\n", "")
}
