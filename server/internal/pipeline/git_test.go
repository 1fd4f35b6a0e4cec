package pipeline_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/gitserver"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/pipeline"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func fromGit(url string) api.AppDefinition {
	def := definition(api.Service{})
	def.Spec, def.Git = nil, &api.ComposeSource{GitSource: api.GitSource{URL: url}}
	return def
}

const project = `
services:
  web:
    build: ./web
    volumes: [./config:/config:ro]
`

func TestComposeProjectInRepository(t *testing.T) {
	testenv.SkipUnlessFull(t)
	forEachBackend(t, func(t *testing.T, f *fixture) {
		repo := gitserver.Start(t).Repo("team/web")
		hash := repo.Commit("first", map[string]string{
			"compose.yaml": project, "web/Dockerfile": "FROM scratch", "config/a": "1",
		})
		limited := f.as(api.ScopeDeploy, "web")
		p := try(f.Apps.Plan(limited.ctx, api.PlanAppRequest{App: "web", AppDefinition: fromGit(repo.URL)})).must(t)
		equal(t, "plan", p.Services, []api.ServicePlan{{Name: "web", Action: api.ServiceCreate, Build: true}})
		first := limited.buildAndDeploy(fromGit(repo.URL))
		equal(t, "number of file keys", len(first.secrets.FileKeys), 1)
		r := try(f.Apps.ListRevisions(f.ctx, api.ListRevisionsRequest{App: "web"})).must(t).Items[0]
		equal(t, "commit", r.Commits[0].Hash, hash)

		repo.Commit("unrelated", map[string]string{"README": "1"})
		equal(t, "spec after an unrelated commit", limited.buildAndDeploy(api.AppDefinition{}).spec, first.spec)

		repo.Commit("escalate", map[string]string{"compose.yaml": project + "    privileged: true\n"})
		wantFailure := func(id, message string) {
			t.Helper()
			f.reconcile()
			equal(t, "number of tasks", len(f.wantBuild(id, api.BuildFailed, message).Tasks), 0)
		}
		wantFailure(f.redeploy(false).must(t), "admin scope")
		wantFailure(f.redeploy(true).must(t), "the repository was not set by an admin")
		wantFailure(f.startBuild(api.AppDefinition{}), "the repository was not set by an admin")

		repo.Commit("revert", map[string]string{"compose.yaml": project})
		f.buildAndDeploy(fromGit(repo.URL))
		repo.Commit("escalate", map[string]string{"compose.yaml": project + "    privileged: true\n"})
		id := f.redeploy(true).must(t)
		f.runBuilds()
		f.wantBuild(id, api.BuildSucceeded, "")
		f.runDeploy(f.node)

		exported := try(f.Apps.Export(f.ctx, api.ExportAppRequest{App: "web"})).must(t).Spec
		equal(t, "warnings for an exported spec", len(f.deploy(api.AppDefinition{Spec: exported}).must(t).Warnings), 0)
	})
}

func TestGitSourceInSubmittedSpecIsIgnored(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		def := definition(api.Service{Image: "nginx"})
		def.Spec.Source = fromGit("https://git.example.com/web").Git
		contains(t, "warnings", f.deploy(def).must(t).Warnings, "source is ignored")
		equal(t, "build of a redeploy", f.deploy(api.AppDefinition{}).must(t).Build, nil)
	})
}

func TestShutdownAndCancelInterruptGitFetch(t *testing.T) {
	testenv.SkipUnlessFull(t)
	forEachBackend(t, func(t *testing.T, f *fixture) {
		started, interrupted := make(chan struct{}), make(chan struct{})
		host := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			started <- struct{}{}
			<-r.Context().Done()
			interrupted <- struct{}{}
		}))
		defer host.Close()
		run := func() (stop func()) {
			ctx, cancel := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			wg.Go(func() { f.Pipeline.Run(ctx) })
			return func() { cancel(); wg.Wait() }
		}
		id := f.startBuild(fromGit(host.URL + "/web"))
		stop := run()
		<-started
		stop()
		<-interrupted
		f.wantBuild(id, api.BuildRunning, "fetching")

		defer run()()
		<-started
		try(f.Builds.Cancel(f.ctx, api.CancelBuildRequest{ID: id})).must(t)
		<-interrupted
		f.wantBuild(id, api.BuildCanceled, "")
	})
}

func TestFetchIsCanceledThroughAnotherServer(t *testing.T) {
	testenv.SkipUnlessFull(t)
	leader, follower := servertest.Pair(t)
	started, interrupted := make(chan struct{}), make(chan struct{})
	host := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		close(started)
		<-r.Context().Done()
		close(interrupted)
	}))
	defer host.Close()
	f := newFixture(t, follower)
	(&fixture{Fleet: leader, t: t}).runInBackground()
	id := f.startBuild(fromGit(host.URL + "/web"))
	<-started
	try(f.Builds.Cancel(f.ctx, api.CancelBuildRequest{ID: id})).must(t)
	<-interrupted
	f.wantBuild(id, api.BuildCanceled, "")
}

func TestComposeErrorIsHiddenFromReadTokensAndEvents(t *testing.T) {
	testenv.SkipUnlessFull(t)
	forEachBackend(t, func(t *testing.T, f *fixture) {
		repo := gitserver.Start(t).Repo("team/web")
		repo.Commit("first", map[string]string{"compose.yaml": project, ".env": `PASSWORD="hunter2`})
		id := f.startBuild(fromGit(repo.URL))
		f.reconcile()
		equal(t, "number of commits", len(f.wantBuild(id, api.BuildFailed, "hunter2").Commits), 1)
		equal(t, "message for a read token",
			f.as(api.ScopeRead).wantBuild(id, api.BuildFailed, "").Message, "cannot load the Compose project")
		equal(t, "events that quote the file", f.Count(t, `FROM events WHERE message LIKE '%hunter2%'`), 0)
	})
}

func TestPanicFailsBuild(t *testing.T) {
	testenv.SkipUnlessFull(t)
	forEachBackend(t, func(t *testing.T, f *fixture) {
		id := f.startBuild(fromGit("https://git.example.com/web"))
		withoutSources := pipeline.New(pipeline.Config{
			Store: f.Store, Apps: f.Apps, Builds: f.Builds, Log: slog.New(slog.DiscardHandler),
		})
		equal(t, "Reconcile()", withoutSources.Reconcile(t.Context()), nil)
		f.wantBuild(id, api.BuildFailed, "internal error")
	})
}
