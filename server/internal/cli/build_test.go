package cli

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func buildWithState(state api.BuildState, tasks ...api.BuildTask) api.Build {
	return api.Build{ID: "bld_1", App: "web", State: state, Tasks: tasks}
}

// buildLog returns a page of the log of task "t" that starts at line first.
func buildLog(first int64, complete bool, texts ...string) api.BuildLog {
	log := api.BuildLog{Next: first - 1, Complete: complete}
	for _, text := range texts {
		log.Next++
		log.Lines = append(log.Lines, api.BuildLogLine{Number: log.Next, TaskID: "t", Service: "web", Line: text})
	}
	return log
}

// newBuildServer returns a server on which each deploy starts a build.
func newBuildServer(t *testing.T) *fakeServer {
	f := newDeployServer(t)
	stub(f, api.DeployApp, api.DeployAppResponse{Build: new(buildWithState(api.BuildQueued))})
	stub(f, api.GetApp, api.App{Name: "web", Revision: 3})
	return f
}

func TestDeployFollowsBuildAcrossDroppedConnection(t *testing.T) {
	f := newBuildServer(t)
	done := buildWithState(api.BuildSucceeded)
	done.Revision, done.RolloutID, done.Warnings = 4, "rol_1", []string{"version: ignored"}
	queued := buildWithState(api.BuildRunning, api.BuildTask{ID: "t", Service: "web", State: api.BuildQueued, Message: "busy"})
	stub(f, api.GetBuild, queued, done)
	drop := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Content-Length", "100")
	}
	stub(f, api.GetBuildLog, buildLog(1, false, "one"), drop, buildLog(2, true, "1%\r\x1b[2J\x1b]0;x\atwo\r\nthree"))
	running := deployment(idDep1, "web-1", api.DeploymentRunning, "")
	stub(f, api.GetRollout, rolloutOf(running))
	stub(f, api.ListDeployments, deploymentPage(running))

	code, _, errOut := f.run("deploy web --no-cache")
	if code != 0 {
		t.Errorf("exit %d, want 0", code)
	}
	checkContains(t, errOut, "web: started build bld_1\nweb: busy\nweb | one\n",
		"; retrying\nweb | two\nweb | three\nwarning: version: ignored\nweb: deploying revision 4\n",
		"revision 4 of web is running on web-1")
	checkContains(t, f.lastMutation(), `"no_cache":true`)
	if n := strings.Count(strings.Join(f.requests, "\n"), "/log?after=1"); n != 2 {
		t.Errorf("%d requests resumed after line 1, want 2: %q", n, f.requests)
	}
}

func TestFailedBuildShowsFailingLinesOnce(t *testing.T) {
	failed := buildWithState(api.BuildFailed,
		api.BuildTask{ID: "t", Service: "web", State: api.BuildFailed, FailureLog: []string{"no such file"}})
	failed.Message = "web: exit code 1"
	f := newBuildServer(t)
	stub(f, api.GetBuild, failed)
	stub(f, api.GetBuildLog, buildLog(1, true, "step 1", "no such file"))
	for _, flag := range []string{"", "--quiet"} {
		code, _, errOut := f.run("deploy web " + flag)
		checkContains(t, errOut, "build bld_1 failed: web: exit code 1", "revision 3 of web is unchanged")
		if code != 1 || strings.Count(errOut, "web | no such file") != 1 || strings.Contains(errOut, "step 1") != (flag == "") {
			t.Errorf("deploy %s: exit %d, stderr:\n%s", flag, code, errOut)
		}
	}
	var result api.DeployAppResponse
	code, out, _ := f.run("deploy web -o json")
	if err := json.Unmarshal([]byte(out), &result); err != nil || code != 1 || len(result.Build.Tasks[0].FailureLog) != 1 {
		t.Errorf("deploy -o json: exit %d, stdout %s (%v)", code, out, err)
	}
}

func TestBuildContinuesAfterDeployCommandExits(t *testing.T) {
	block := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	interrupt := func(w http.ResponseWriter, r *http.Request) {
		syscall.Kill(os.Getpid(), syscall.SIGINT)
		block(w, r)
	}
	for flag, wantCode := range map[string]int{"--detach": 0, "--timeout 1ms": 8, "": 130} {
		f := newBuildServer(t)
		if flag == "" {
			stub(f, api.GetBuildLog, interrupt)
		} else {
			stub(f, api.GetBuildLog, block)
		}
		code, _, errOut := f.run("deploy web " + flag)
		checkContains(t, errOut, "beckon build logs --follow bld_1", "beckon build cancel bld_1")
		if code != wantCode {
			t.Errorf("deploy %s: exit %d, want %d", flag, code, wantCode)
		}
	}
}

func TestBuildFlagKeepsEarlierSettings(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "My_Site")
	if err := os.CopyFS(dir, os.DirFS("buildlog")); err != nil {
		t.Fatal(err)
	}
	f := newBuildServer(t)
	stub(f, api.ExportApp, api.AppExport{Spec: &api.AppSpec{Services: map[string]api.Service{"site": {
		Env: map[string]string{"A": "1"},
		Build: &api.BuildSpec{
			Git: &api.GitSource{URL: "https://example.com/old.git"}, TimeoutS: 60,
			BuildSettings: api.BuildSettings{Target: "web"},
		},
	}}}})
	f.mux.HandleFunc(api.PutFile.Method+" "+api.PutFile.Path, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Write([]byte(`{"id":"file_1"}`))
	})
	t.Setenv("FROM_ENV", "e")
	code, _, errOut := f.run("deploy --detach --strategy static --build-arg FROM_ENV --route a.example.com --build " + dir)
	if code != 0 {
		t.Fatalf("exit %d: %s", code, errOut)
	}
	checkContains(t, f.lastMutation(), "/apps/my-site/", `"env":{"A":"1"}`, `"port":8080`,
		`"site":{"build":{"context":{"file_id":"file_1"},"timeout_s":60,"strategy":"static","args":{"FROM_ENV":"e"}}`)
	checkContains(t, strings.Join(f.requests, "\n"), "encrypt=true")
}
