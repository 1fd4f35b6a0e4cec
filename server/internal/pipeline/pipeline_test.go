package pipeline_test

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/build"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/trace"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

func TestNodesGetOnlyTheBuiltImage(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		try(f.Secrets.Set(f.ctx, api.SetSecretRequest{Secret: "db", Values: map[string]string{"VITE_PW": "1"}})).must(t)
		sources := f.upload("sources", true)
		def := definition(api.Service{
			Env: map[string]string{"VITE_URL": "/api", "PASSWORD": "runtime"}, Secrets: []string{"db"},
			Ports: []api.Port{{Target: 3000}},
			Build: &api.BuildSpec{Context: sources, BuildSettings: api.BuildSettings{
				Args: map[string]string{"BUILD_ARG": "1"}, Secrets: map[string]string{"npm": "npmrc"},
			}},
		})
		def.Spec.SecretFiles = map[string]api.InlineFile{"npmrc": {Content: []byte("token")}}
		const traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
		traced := *f
		traced.ctx = trace.NewContext(f.ctx, trace.Context{Parent: traceparent})
		res := traced.deploy(def).must(t)
		equal(t, "HTTPStatus()", res.HTTPStatus(), 201)
		try(f.Apps.Get(f.ctx, api.AppRequest{App: "web"})).wantError(t, api.NotFound, "web")

		f.Reconfigure(func(*wiring.Config) {}) // restart
		f.builder.Heartbeat(t, api.HeartbeatRequest{})
		in := f.runBuilds()[0]
		equal(t, "PublicEnv", in.PublicEnv, map[string]string{"VITE_URL": "/api"})
		equal(t, "Secrets", in.Secrets, map[string][]byte{"npm": []byte("token")})
		equal(t, "Port", in.Port, 3000)
		b := f.wantBuild(res.Build.ID, api.BuildSucceeded, "")
		audited := f.Count(t, `FROM audit WHERE actor_id = 'opt_admin' AND summary LIKE $1`, "%"+b.ID+"%")
		equal(t, "audit entries", audited, 1)
		equal(t, "traced build and deploy commands", f.Count(t, `FROM commands WHERE trace = $1`, traceparent), 2)

		d := f.runDeploy(f.node)
		equal(t, "image", d.image(), b.Tasks[0].Image)
		equal(t, "image in the payload", d.payload.Spec.Services["web"].Image,
			api.InternalImage("web.build", d.digest()))
		for _, text := range []string{"BUILD_ARG", "npmrc", sources.FileID} {
			if strings.Contains(string(d.secrets.Revision), text) || f.Count(t,
				`FROM commands WHERE kind = 'deploy' AND payload LIKE $1`, "%"+text+"%") > 0 {
				t.Errorf("the node received %s", text)
			}
		}
		equal(t, "number of file keys", len(d.secrets.FileKeys), 0)
		_, _, err := f.Files.Open(f.ctx, f.node.ID, sources.FileID)
		servertest.WantCode(t, "download of the context", err, api.NotFound)
		equal(t, "canPull(node)", f.canPull(f.node, d.digest()), true)
		equal(t, "canPull(builder)", f.canPull(f.builder, d.digest()), false)

		exported := try(f.Apps.Export(f.ctx, api.ExportAppRequest{App: "web", Revision: 1})).must(t)
		contains(t, "export", exported, "BUILD_ARG")
		r := try(f.Apps.ListRevisions(f.ctx, api.ListRevisionsRequest{App: "web"})).must(t).Items[0]
		equal(t, "history", []string{r.BuildID, r.Images["web"]}, []string{b.ID, d.image()})
	})
}

func TestOnlyDeployStartsABuild(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		first := f.buildAndDeploy(f.fromSource("v1"))
		p := try(f.Apps.Plan(f.ctx, api.PlanAppRequest{App: "web"})).must(t)
		equal(t, "plan", p.Services, []api.ServicePlan{{Name: "web", Action: api.ServiceUnchanged, Build: true}})
		equal(t, "number of planned changes", len(p.Changes), 0)
		second := f.buildAndDeploy(f.fromSource("v2"))
		contains(t, "diff", try(f.Apps.Diff(f.ctx, api.DiffAppRequest{App: "web"})).must(t),
			`"old":"`+first.image()+`","new":"`+second.image())

		f.Exec(t, `DELETE FROM files`)
		try(f.Apps.Rollback(f.ctx, api.RollbackAppRequest{App: "web"})).must(t)
		equal(t, "image after a rollback", f.runDeploy(f.node).image(), first.image())
		res := try(f.Apps.UpdateEnv(f.ctx, api.UpdateAppEnvRequest{App: "web", Set: map[string]string{"VITE_A": "1"}}))
		contains(t, "warnings", res.must(t).Warnings, "was not rebuilt")
		equal(t, "image after an environment change", f.runDeploy(f.node).image(), first.image())
		equal(t, "image on a new node", f.runDeploy(f.join("node-2", "amd64", siteA.Labels)).image(), first.image())
		equal(t, "builds", f.Count(t, `FROM builds`), 2)

		arm := f.join("node-3", "arm64", siteA.Labels)
		equal(t, "Reconcile()", f.Controller.Reconcile(f.ctx), nil)
		equal(t, "commands for another platform", len(f.unfinishedCommandIDs(arm)), 0)
		contains(t, "status", try(f.Apps.Get(f.ctx, api.AppRequest{App: "web"})).must(t).Status, "build.platforms")

		equal(t, "retained images", f.Count(t, `FROM registry_references WHERE label LIKE 'web revision%'`), 4)
		for _, c := range try(f.Apps.Delete(f.ctx, api.DeleteAppRequest{App: "web"})).must(t).Items {
			agent := *f.node
			agent.ID = c.NodeID
			agent.Run(t, c.ID, api.Result{Status: api.OutcomeSucceeded})
		}
		equal(t, "leftovers", f.Count(t, `FROM registry_references`)+f.Count(t, `FROM spec_files`)+
			f.Count(t, `FROM vault WHERE id LIKE 'spec/%'`), 0)
	})
}

func TestBuildsEachPlatformOnce(t *testing.T) {
	testenv.SkipUnlessFull(t)
	forEachBackend(t, func(t *testing.T, f *fixture) {
		arm := f.join("node-2", "arm64", siteA.Labels)
		def := f.fromSource("v1")
		def.Spec.Services["web"].Build.Platforms = []string{"linux/x86_64"}
		f.startBuild(def)
		equal(t, "images built", len(f.runBuilds()), 2)
		equal(t, "image", f.runDeploy(arm).image(), f.runDeploy(f.node).image())

		id := f.startBuild(api.AppDefinition{})
		equal(t, "images built again", len(f.runBuilds()), 0)
		f.wantBuild(id, api.BuildSucceeded, "")
		try(f.Apps.Deploy(f.ctx, api.DeployAppRequest{App: "web", NoCache: true})).must(t)
		equal(t, "images built without the cache", len(f.runBuilds()), 2)
	})
}

func TestInvalidDeployStartsNoBuild(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		build := &api.BuildSpec{Context: f.upload("v1", true)}
		f.deploy(definition(api.Service{Build: &api.BuildSpec{Context: f.upload("plain", false)}})).
			wantError(t, api.Invalid, "encrypt=true")
		f.as(api.ScopeDeploy).
			deploy(definition(api.Service{Build: build, Container: api.ContainerOptions{Privileged: true}})).
			wantError(t, api.InsufficientScope, "host access")
		f.as(api.ScopeDeploy, "web").deploy(definition(api.Service{Build: build})).wantError(t, api.NotFound, "file")
		f.deploy(definition(api.Service{Build: build, Secrets: []string{"db"}})).wantError(t, api.SecretMissing, "db")
		def := definition(api.Service{Build: build})
		def.ExpectedRevision = new(int64(3))
		f.deploy(def).wantError(t, api.Conflict, "no longer exists")
		f.setBuilder(api.BuilderSettings{})
		f.deploy(definition(api.Service{Build: build})).wantError(t, api.InvalidState, "builder enable")
		equal(t, "builds", f.Count(t, `FROM builds`), 0)
	})
}

func TestImageBuiltOnNonBuilderRunsOnlyOnThatNode(t *testing.T) {
	testenv.SkipUnlessFull(t)
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.setBuilder(api.BuilderSettings{})
		def := f.fromSource("v1")
		def.Placement = api.Placement{Node: "builder"}
		f.startBuild(def)
		f.runBuilds()
		f.runDeploy(f.builder)
		f.deploy(definition(api.Service{Image: "nginx"})).must(t)
		f.runDeploy(f.node)
		try(f.Apps.Rollback(f.ctx, api.RollbackAppRequest{App: "web"})).
			wantError(t, api.NoEligibleNode, "not enabled as a builder")
	})
}

func TestLaterChangeCancelsBuild(t *testing.T) {
	testenv.SkipUnlessFull(t)
	forEachBackend(t, func(t *testing.T, f *fixture) {
		id := f.startBuild(f.fromSource("v1"))
		contains(t, "warnings", try(f.Apps.Delete(f.ctx, api.DeleteAppRequest{App: "web"})).must(t).Warnings, id)
		f.buildAndDeploy(f.fromSource("v1"))
		plain := definition(api.Service{Image: "nginx"})
		env := api.UpdateAppEnvRequest{App: "web", Set: map[string]string{"A": "1"}}
		for _, change := range []func() any{
			func() any { return try(f.Apps.UpdateEnv(f.ctx, env)).must(t).Warnings },
			func() any { return f.deploy(plain).must(t).Warnings },
			func() any { return try(f.Apps.Rollback(f.ctx, api.RollbackAppRequest{App: "web"})).must(t).Warnings },
			func() any {
				return try(f.Apps.Put(f.ctx, api.PutAppRequest{App: "web", AppDefinition: plain})).must(t).Warnings
			},
			func() any { return f.deploy(f.fromSource("v3")).must(t).Warnings },
		} {
			id := f.startBuild(f.fromSource("v2"))
			contains(t, "warnings", change(), id)
			f.wantBuild(id, api.BuildCanceled, "")
		}
	})
}

func TestCanceledBuildCreatesNoRevision(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		id := f.startBuild(f.fromSource("v1"))
		f.reconcile()
		f.runTasks()
		images := try(f.Builds.Images(f.ctx, id)).must(t)
		var complete func() error
		equal(t, "View()", f.Store.View(f.ctx, func(tx *store.Tx) error {
			req, err := f.Apps.LoadBuildRequest(tx, id)
			complete = func() error { return f.Apps.CompleteBuild(f.ctx, build.Record{ID: id}, req, images) }
			return err
		}), nil)
		try(f.Builds.Cancel(f.ctx, api.CancelBuildRequest{ID: id})).must(t)
		if err := complete(); !errors.Is(err, build.ErrEnded) {
			t.Errorf("CompleteBuild() = %v, want ErrEnded", err)
		}
		equal(t, "apps and commands", f.Count(t, `FROM apps`)+len(f.unfinishedCommandIDs(f.node)), 0)
	})
}

func TestOperatorIsCheckedAgainAfterBuild(t *testing.T) {
	testenv.SkipUnlessFull(t)
	forEachBackend(t, func(t *testing.T, f *fixture) {
		token := try(f.Operators.CreateAdminToken(f.ctx)).must(t)
		revoked := try(f.Operators.AuthenticateToken(f.ctx, token)).must(t)
		expiring := auth.Operator{ID: "opt_1", Scope: api.ScopeAdmin, ExpiresAt: new(f.Clock.Now().Add(time.Second))}
		signedIn := auth.Operator{ID: "user_1", Scope: api.ScopeAdmin}
		equal(t, "Update()", f.Store.Update(f.ctx, func(tx *store.Tx) (err error) {
			token, _, err = auth.CreateSession(tx, auth.SessionParams{Operator: signedIn, Method: api.AuthOIDC})
			return err
		}), nil)
		signedIn = try(f.Operators.AuthenticateSession(f.ctx, token)).must(t)
		for _, test := range []struct {
			operator   auth.Operator
			invalidate func()
		}{
			{expiring, func() { f.Clock.Advance(time.Second) }},
			{revoked, func() { f.Exec(t, `UPDATE operator_tokens SET revoked_at = 1`) }},
			{signedIn, func() { f.Exec(t, `DELETE FROM sessions`) }},
		} {
			f.ctx = auth.WithOperator(t.Context(), test.operator)
			id := f.startBuild(f.fromSource(test.operator.ID))
			f.reconcile()
			f.runTasks()
			test.invalidate()
			f.reconcile()
			f.wantBuild(id, api.BuildFailed, "has expired or was revoked")
		}
		equal(t, "apps", f.Count(t, `FROM apps`), 0)
	})
}

func (f *fixture) redeploy(allowHostAccess bool) (res outcome[string]) {
	a := try(f.Apps.Get(f.ctx, api.AppRequest{App: "web"})).must(f.t)
	equal(f.t, "Update()", f.Store.Update(f.t.Context(), func(tx *store.Tx) error {
		res = try(f.Apps.Redeploy(tx, a.ID, allowHostAccess))
		return nil // like a webhook, which records the refusal
	}), nil)
	return res
}

func TestRedeploy(t *testing.T) {
	testenv.SkipUnlessFull(t)
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.buildAndDeploy(f.fromSource("v1"))
		id := f.redeploy(false).must(t)
		f.runBuilds()
		equal(t, "CreatedBy", f.wantBuild(id, api.BuildSucceeded, "").CreatedBy, "webhook")
		appID := f.runDeploy(f.node).payload.AppID

		cancel := func(tx *store.Tx) error { return f.Apps.CancelRedeploys(tx, appID) }
		id = f.redeploy(false).must(t)
		equal(t, "CancelRedeploys()", f.Store.Update(f.ctx, cancel), nil)
		f.wantBuild(id, api.BuildCanceled, "webhook")
		privileged := f.fromSource("v1").Spec.Services["web"]
		privileged.Container.Privileged = true
		id = f.startBuild(definition(privileged))
		equal(t, "CancelRedeploys()", f.Store.Update(f.ctx, cancel), nil)
		f.runBuilds()
		f.wantBuild(id, api.BuildSucceeded, "")

		f.redeploy(false).wantError(t, api.InsufficientScope, "--allow-host-access")
		id = f.redeploy(true).must(t)
		f.runBuilds()
		f.wantBuild(id, api.BuildSucceeded, "")
		equal(t, "pause", f.Store.Update(f.ctx, fleetpause.Set), nil)
		f.redeploy(true).wantError(t, api.InvalidState, "fleet resume")
	})
}

func TestStopWarnsAboutBuildAndBlocksRedeploy(t *testing.T) {
	testenv.SkipUnlessFull(t)
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.buildAndDeploy(f.fromSource("v1"))
		id := f.startBuild(f.fromSource("v2"))
		contains(t, "warnings", try(f.Apps.Stop(f.ctx, api.ChangeAppRequest{App: "web"})).must(t).Warnings, id)
		f.redeploy(false).wantError(t, api.InvalidState, "is stopped")
	})
}

func TestRedeployDoesNotDiscardPendingChange(t *testing.T) {
	testenv.SkipUnlessFull(t)
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.buildAndDeploy(f.fromSource("v1"))
		unchanged := f.startBuild(api.AppDefinition{})
		f.redeploy(false).must(t)
		f.wantBuild(unchanged, api.BuildCanceled, "superseded")

		id := f.startBuild(f.fromSource("v2"))
		f.redeploy(false).wantError(t, api.InvalidState, id)
		f.runBuilds()
		contains(t, "warnings", f.wantBuild(id, api.BuildSucceeded, "").Warnings, "a push arrived")
	})
}

func TestAdoptBuiltApp(t *testing.T) {
	testenv.SkipUnlessFull(t)
	forEachBackend(t, func(t *testing.T, f *fixture) {
		d := f.buildAndDeploy(f.fromSource("v1"))
		for _, table := range []string{
			"rollout_nodes", "rollouts", "deployments", "revisions", "apps", "spec_files", "registry_references",
		} {
			f.Exec(t, `DELETE FROM `+table)
		}
		p := d.payload
		try(f.Apps.Report(f.node.Context(t.Context()), api.Report{UnexpectedDeployments: []api.UnexpectedDeployment{{
			DeploymentReport: api.DeploymentReport{DeploymentID: p.DeploymentID, State: api.DeploymentRunning},
			AppID:            p.AppID, App: p.App, Revision: p.Revision, RecoveryData: d.secrets.RecoveryData,
		}}})).must(t)
		try(f.Apps.Adopt(f.ctx, api.AdoptOrphanRequest{ID: p.DeploymentID})).must(t)
		equal(t, "retained images", f.Count(t, `FROM registry_references WHERE digest = $1`, d.digest()), 1)
		contains(t, "export", try(f.Apps.Export(f.ctx, api.ExportAppRequest{App: "web"})).must(t), `"build"`)
		try(f.Apps.UpdateEnv(f.ctx, api.UpdateAppEnvRequest{App: "web", Set: map[string]string{"A": "1"}})).must(t)
		equal(t, "image", f.runDeploy(f.node).image(), d.image())
	})
}

func TestDeployWaitsForBuildAndRollout(t *testing.T) {
	testenv.SkipUnlessFull(t)
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.buildAndDeploy(f.fromSource("v1")) // the next build reuses this image
		f.runInBackground()
		var wg sync.WaitGroup
		t.Cleanup(wg.Wait)
		sub := f.Hub.Subscribe(f.node.ID)
		defer sub.Unsubscribe()
		done := make(chan outcome[api.DeployAppResponse], 1)
		wg.Go(func() {
			req := api.DeployAppRequest{App: "web", WriteOptions: api.WriteOptions{Wait: 30}}
			done <- try(f.Apps.Deploy(f.ctx, req))
		})
		select {
		case res := <-done:
			t.Fatalf("Deploy() = %+v before the node had a command", res)
		case <-sub.C():
		}
		f.runDeploy(f.node)
		res := (<-done).must(t)
		equal(t, "response", []any{res.HTTPStatus(), res.Build.State, res.Revision, res.Rollout.State},
			[]any{200, api.BuildSucceeded, int64(2), api.RolloutCompleted})
	})
}
