package cli

import (
	"encoding/json"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

const rolloutHeader = "NODE   STATE    REVISION  ADDRESS          DEPLOYMENT"

func deploymentPage(items ...api.Deployment) api.Page[api.Deployment] {
	return api.Page[api.Deployment]{Items: items}
}

func deployResponse(items ...api.Deployment) api.DeployAppResponse {
	return api.DeployAppResponse{Revision: 4, Items: items, WaitApplied: true}
}

func TestDeploySucceeds(t *testing.T) {
	testenv.SkipIfShort(t)
	f := newFakeServer(t)
	waiting := deployment(idDep2, "web-2", api.DeploymentWaiting, "")
	starting := deployment(idDep2, "web-2", api.DeploymentStarting, "")
	running1 := deployment(idDep1, "web-1", api.DeploymentRunning, "")
	running2 := deployment(idDep2, "web-2", api.DeploymentRunning, "")
	stub(f, api.DeployApp, deployResponse(running1, waiting), deployResponse(running1, running2))
	newer := deployment("dep_newer", "web-1", api.DeploymentWaiting, "")
	stub(f, api.ListDeployments, deploymentPage(waiting, running1),
		deploymentPage(starting, running1), deploymentPage(newer, running1))
	stub(f, api.GetDeployment, running2)
	stub(f, api.GetNode, web2(), web2(), web1())

	table := lines(rolloutHeader,
		"web-1  running  4         127.0.0.1:34567  "+idDep1,
		"web-2  running  4         127.0.0.1:34567  "+idDep2)
	code, out, errOut := f.run("deploy web")
	checkOutput(t, "deploy", code, out, errOut, 0, table, lines(
		"web: revision 4",
		"web-1: running at 127.0.0.1:34567",
		"web-2: waiting; node is offline, last seen 3m ago",
		"web-2: starting",
		"web-2: running at 127.0.0.1:34567"))
	if len(f.idempotencyKeys) != 1 || strings.Join(f.preferHeaders, " ") != "wait=3" {
		t.Errorf("idempotency keys = %q, Prefer headers = %q; want one key and wait=3",
			f.idempotencyKeys, f.preferHeaders)
	}
	code, out, errOut = f.run("deploy web")
	checkOutput(t, "deploy that finishes immediately", code, out, errOut, 0, table, "")
}

func TestDeployFails(t *testing.T) {
	f := newFakeServer(t)
	running := deployment(idDep1, "web-1", api.DeploymentRunning, "")
	failed := deployment(idDep2, "web-2", api.DeploymentFailed,
		"the instance exited with code 3\npanic: no\x1b[0m config\ngoroutine 1")
	stub(f, api.DeployApp, deployResponse(running, failed))
	code, out, errOut := f.run("deploy web")
	checkOutput(t, "deploy", code, out, errOut, 1, lines(rolloutHeader,
		"web-1  running  4         127.0.0.1:34567  "+idDep1,
		"web-2  failed   4         -                "+idDep2), lines(
		"web-2: failed: the instance exited with code 3",
		"    panic: no config",
		"    goroutine 1",
		"beckon: revision 4 of web is not running on web-2 (failed)"))

	code, out, errOut = f.run("deploy web -o json")
	var doc api.DeployAppResponse
	err := json.Unmarshal([]byte(out), &doc)
	if err != nil || doc.Revision != 4 || len(doc.Items) != 2 || doc.Items[1].Message != failed.Message {
		t.Errorf("stdout = %s (error: %v), want revision 4 with both deployments", out, err)
	}
	want := `{"code":"failed","detail":"revision 4 of web is not running on web-2 (failed)"}` + "\n"
	if code != 1 || errOut != want {
		t.Errorf("unexpected result: exit %d, stderr %s, want %s", code, errOut, want)
	}
}

func TestDeployTimesOut(t *testing.T) {
	testenv.SkipIfShort(t)
	f := newFakeServer(t)
	waiting := deployment(idDep2, "web-2", api.DeploymentWaiting, "")
	stub(f, api.DeployApp, deployResponse(waiting))
	stub(f, api.ListDeployments, deploymentPage(waiting))
	hang := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	stub(f, api.GetNode, api.Node{ID: idWeb2, Presence: api.PresenceUnknown}, hang)
	table := lines("NODE   STATE    REVISION  ADDRESS  DEPLOYMENT", "web-2  waiting  4         -        "+idDep2)
	code, out, errOut := f.run("deploy web --timeout 400ms")
	checkOutput(t, "deploy", code, out, errOut, 8, table, lines(
		"web: revision 4",
		"web-2: waiting; node presence is unknown",
		"beckon: timed out after 400ms waiting for revision 4 of web on web-2 (waiting)",
		"hint: the operation continues in the background; check with: beckon deployment list --app web"))
	code, out, errOut = f.run("deploy web --detach")
	checkOutput(t, "deploy --detach", code, out, errOut, 0, table, "")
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
	f := newFakeServer(t)
	stub(f, api.DeployApp, deployResponse(waiting))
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
	g := newFakeServer(t)
	stub(g, api.DeployApp, deployResponse(waiting), api.Errorf(api.NoNodeMatches, "no active node has role=web"))
	stub(g, api.GetNode, web1())
	stub(g, api.ListDeployments, api.Errorf(api.OperatorTokenInvalid, "the operator token was revoked"))
	if code, _, errOut = g.run("deploy web"); code != 3 {
		t.Errorf("revoked token: exit %d, want 3\n%s", code, errOut)
	}
	code, out, errOut = g.run("deploy web")
	checkOutput(t, "deploy", code, out, errOut, 5, "", "beckon: no active node has role=web\n")
}

func TestDeployInterrupted(t *testing.T) {
	f := newFakeServer(t)
	interrupt := func(_ http.ResponseWriter, r *http.Request) {
		syscall.Kill(os.Getpid(), syscall.SIGINT)
		<-r.Context().Done()
	}
	stub(f, api.DeployApp, deployResponse(deployment(idDep1, "web-1", api.DeploymentStarting, "")), interrupt)
	stub(f, api.GetNode, web1())
	stub(f, api.ListDeployments, interrupt)
	code, out, errOut := f.run("deploy web")
	checkOutput(t, "deploy", code, out, errOut, 130, "", lines(
		"web: revision 4",
		"web-1: starting",
		"beckon: interrupted",
		"hint: the operation continues in the background; check with: beckon deployment list --app web"))
	code, out, errOut = f.run("deploy web")
	checkOutput(t, "interrupted during the first request", code, out, errOut, 130, "", lines(
		"beckon: interrupted",
		"hint: the operation may have started; check with: beckon deployment list --app web"))
}

func TestDeployReportsUnwritableState(t *testing.T) {
	f := newFakeServer(t)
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
