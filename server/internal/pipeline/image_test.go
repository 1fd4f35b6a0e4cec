package pipeline_test

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

func TestDeployPushedImage(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		def := definition(api.Service{Image: "beckon.internal/base:1", PullPolicy: api.PullMissing})
		f.deploy(def).wantError(t, api.NotFound, "beckon image push")
		f.push("base", "1", "linux/arm64", "v0")
		f.deploy(def).wantError(t, api.NoEligibleNode,
			"needs linux/amd64, but the image of service web is only for linux/arm64")
		first := f.push("base", "1", "linux/amd64", "v1")
		f.as(api.ScopeDeploy, "web").deploy(def).wantError(t, api.InsufficientScope, "base")
		equal(t, "canPull() before the deploy", f.canPull(f.node, first), false)
		equal(t, "build", f.deploy(def).must(t).Build, nil)
		equal(t, "digest", f.runDeploy(f.node).digest(), first)
		equal(t, "canPull()", f.canPull(f.node, first), true)

		second := f.push("base", "1", "linux/amd64", "v2")
		f.deploy(def).must(t)
		equal(t, "digest after the tag moved", f.runDeploy(f.node).digest(), second)
		try(f.Apps.Rollback(f.ctx, api.RollbackAppRequest{App: "web"})).must(t)
		equal(t, "digest after a rollback", f.runDeploy(f.node).digest(), first)

		f.Reconfigure(func(c *wiring.Config) { c.PublicURL = "https://beckon.example.com" })
		res := f.deploy(definition(api.Service{Image: "beckon.example.com/base:1"})).must(t)
		contains(t, "warnings", res.Warnings, "use beckon.internal/base:1")
	})
}

func TestAppWithHostAccessRejectsImageTagPushedByNonAdmin(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		const tag = "beckon.internal/web:1"
		ci, hostAccess := f.as(api.ScopeDeploy), api.ContainerOptions{Privileged: true}
		privileged := func(image string) api.AppDefinition {
			return definition(api.Service{Image: image, Container: hostAccess})
		}
		old := ci.push("web", "1", "linux/amd64", "old")
		f.deploy(privileged(tag)).wantError(t, api.InvalidState, "beckon.internal/web@"+old)
		f.deploy(definition(api.Service{Image: tag})).must(t)

		f.push("web", "1", "linux/amd64", "old")
		f.push("web", "1", "linux/amd64", "new")
		ci.push("web", "1", "linux/amd64", "old") // a downgrade to an admin's image
		f.deploy(privileged(tag)).wantError(t, api.InvalidState, "not pushed by an admin")
		f.deploy(privileged(tag + "@" + old)).must(t)
		f.push("web", "1", "linux/amd64", "new")
		f.deploy(privileged(tag)).must(t)

		for pusher, want := range map[*fixture]api.BuildState{ci: api.BuildFailed, f: api.BuildSucceeded} {
			pusher.push("base", "1", "linux/amd64", string(want))
			def := f.fromSource(string(want))
			def.Spec.Services["sidecar"] = api.Service{Image: "example/sidecar", Container: hostAccess}
			id := f.startBuild(def)
			f.useBaseImage("beckon.internal/base:1").must(t)
			f.runBuilds()
			f.wantBuild(id, want, map[*fixture]string{ci: "not pushed by an admin"}[pusher])
		}
	})
}

func TestOnlyAdminCanOverwriteOrDeleteTagUsedByAppWithHostAccess(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		const tag = "beckon.internal/web:1"
		ci := f.as(api.ScopeDeploy)
		f.push("web", "1", "linux/amd64", "deployed")
		f.deploy(definition(api.Service{Image: tag, Container: api.ContainerOptions{Privileged: true}})).must(t)
		next := f.push("web", "1", "linux/amd64", "next")

		_, status := ci.tryPush("web", "1", "linux/amd64", "other")
		equal(t, "status of the push", status, http.StatusForbidden)
		for _, reference := range []string{tag, "web@" + next} {
			try(f.Registry.Delete(ci.ctx, api.DeleteImageRequest{Reference: reference})).
				wantError(t, api.InsufficientScope, "host access")
		}
		ci.push("web", "2", "linux/amd64", "other")
		ci.push("web", "2", "linux/amd64", "another")
		f.deploy(api.AppDefinition{}).must(t)
		try(f.Registry.Delete(f.ctx, api.DeleteImageRequest{Reference: tag})).must(t)
	})
}

func TestHostAccessAppDoesNotReuseEarlierBuilds(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		def := f.fromSource("v1")
		f.startBuild(def)
		equal(t, "HostAccess of the first build", f.runBuilds()[0].HostAccess, false)

		def.Spec.Services["sidecar"] = api.Service{
			Image: "example/sidecar", Container: api.ContainerOptions{Privileged: true},
		}
		f.startBuild(def)
		if inputs := f.runBuilds(); len(inputs) != 1 || !inputs[0].HostAccess {
			t.Errorf("build inputs = %+v, want one with HostAccess", inputs)
		}
	})
}

func TestDeployCommandWithPushedImageNeedsDigestAndAccess(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		pushed := f.push("base", "1", "linux/amd64", "v1")
		send := func(f *fixture, image string) outcome[api.SendCommandResponse] {
			payload := try(json.Marshal(api.DeployPayload{
				DeploymentID: "dep_1", AppID: "app_1", App: "web", Revision: 1,
				Spec: *definition(api.Service{Image: image}).Spec,
			})).must(t)
			return try(f.Commands.Send(f.ctx, api.SendCommandRequest{Node: "node-1", Kind: "deploy", Payload: payload}))
		}
		send(f, "beckon.internal/base:1").wantError(t, api.Invalid, "must specify the digest")
		send(f.as(api.ScopeAdmin, "web"), api.InternalImage("base", pushed)).wantError(t, api.InsufficientScope, "base")
		send(f, "beckon.internal/base:1@"+pushed).must(t)
		equal(t, "canPull()", f.canPull(f.node, pushed), true)
	})
}

func TestMirrorSettingPersistsAcrossDeploys(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.push("web", "1", "linux/amd64", "v1")
		def := definition(api.Service{Image: "beckon.internal/web:1"})
		def.Spec.Services["local"] = api.Service{Image: "local:1", PullPolicy: api.PullNever}
		def.Mirror = new(true)
		equal(t, "image that is not mirrored", f.buildAndDeploy(def).spec.Services["local"].Image, "local:1")

		def = definition(api.Service{Image: "nginx:1"})
		p := try(f.Apps.Plan(f.ctx, api.PlanAppRequest{App: "web", AppDefinition: def})).must(t)
		equal(t, "mirrored, resolved on the node",
			[]bool{p.Services[0].Mirror, p.Services[0].ResolvedOnNode}, []bool{true, false})
		id := f.startBuild(def)
		equal(t, "Reconcile()", f.Pipeline.Reconcile(t.Context()), nil)
		contains(t, "tasks", try(f.Builds.Get(f.ctx, api.BuildRequest{ID: id})).must(t).Tasks, `"mirror_of":"nginx:1"`)
		def.Mirror = new(false)
		equal(t, "build", f.deploy(def).must(t).Build, nil)
	})
}

func TestMirror(t *testing.T) {
	testenv.SkipUnlessFull(t)
	forEachBackend(t, func(t *testing.T, f *fixture) {
		config, manifest := image("linux/amd64", "upstream")
		upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			content := config
			if strings.Contains(r.URL.Path, "/manifests/") {
				content = manifest
				w.Header().Set("Content-Type", manifestType)
			}
			http.ServeContent(w, r, "", time.Time{}, strings.NewReader(string(content)))
		}))
		defer upstream.Close()
		f.Reconfigure(func(c *wiring.Config) { c.ResolveImages, c.AgentURL = true, "https://localhost:8443" })
		reference := upstream.Listener.Addr().String() + "/nginx:1"
		def := definition(api.Service{Image: reference, PullPolicy: api.PullMissing})
		def.Mirror = new(true)
		id := f.startBuild(def)
		f.runInBackground()
		try(f.Builds.Await(f.ctx, id, time.Minute)).must(t)
		f.wantBuild(id, api.BuildSucceeded, "")
		equal(t, "image", f.runDeploy(f.node).image(), api.InternalImage("web.mirror", digest(manifest)))
		r := try(f.Apps.ListRevisions(f.ctx, api.ListRevisionsRequest{App: "web"})).must(t).Items[0]
		equal(t, "image in the history", r.Images["web"], reference+"@"+digest(manifest))
	})
}

func TestRollbackToMissingImage(t *testing.T) {
	testenv.SkipUnlessFull(t)
	forEachBackend(t, func(t *testing.T, f *fixture) {
		first := f.buildAndDeploy(f.fromSource("v1"))
		f.buildAndDeploy(f.fromSource("v2"))
		equal(t, "RemoveAll()", os.RemoveAll(f.Config.RegistryStorage.String()), nil)
		rollback := api.RollbackAppRequest{App: "web", Revision: 1}
		contains(t, "warnings", try(f.Apps.Rollback(f.ctx, rollback)).must(t).Warnings, "only nodes that still have it")
		equal(t, "image", f.runDeploy(f.node).image(), first.image())

		f.join("node-2", "amd64", nil)
		elsewhere := definition(api.Service{Image: "nginx"})
		elsewhere.Placement = api.Placement{Node: "node-2"}
		f.deploy(elsewhere).must(t)
		try(f.Apps.Rollback(f.ctx, rollback)).wantError(t, api.NotFound, "restore the registry directory")
	})
}

func TestAutomaticRollbackOfBuiltApp(t *testing.T) {
	testenv.SkipUnlessFull(t)
	forEachBackend(t, func(t *testing.T, f *fixture) {
		other := f.join("node-2", "amd64", siteA.Labels)
		first := f.buildAndDeploy(f.fromSource("v1"))
		f.runDeploy(other)

		def := f.fromSource("v2")
		def.Rollout.OnFailure = api.OnFailureRollback
		if f.buildAndDeploy(def).image() == first.image() {
			t.Fatal("the second build has the image of the first")
		}
		try(f.Registry.Prune(f.ctx, api.PruneImagesRequest{All: true})).must(t)
		other.Run(t, f.unfinishedCommandIDs(other)[0],
			api.Result{Status: api.OutcomeFailed, Error: "the container exited"})
		equal(t, "Reconcile()", f.Controller.Reconcile(f.ctx), nil)
		equal(t, "canPull()", f.canPull(f.node, first.digest()), true)
		equal(t, "image", f.runDeploy(f.node).image(), first.image())
		equal(t, "number of builds", f.Count(t, `FROM builds`), 2)
	})
}

// useBaseImage has the builder resolve a base image for its only task.
func (f *fixture) useBaseImage(image string) outcome[api.ManifestDigest] {
	f.t.Helper()
	f.reconcile()
	id := f.unfinishedCommandIDs(f.builder)[0]
	f.builder.AckSecrets(f.t, id)
	var p api.BuildPayload
	equal(f.t, "Unmarshal()", api.Unmarshal(f.CommandStatus(f.t, id).Payload, &p), nil)
	req := api.ResolveBaseImageRequest{Task: p.TaskID, Image: image}
	return try(f.Builds.ResolveBaseImage(f.builder.Context(f.ctx), req))
}

func TestBuildOnNonBuilderCannotReadImagesOfOtherApps(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		for _, repository := range []string{"base", "web/base", "payroll", "payroll/web"} {
			f.push(repository, "1", "linux/amd64", repository)
		}
		payroll := definition(api.Service{Image: "beckon.internal/payroll/web:1"})
		try(f.Apps.Put(f.ctx, api.PutAppRequest{App: "payroll", AppDefinition: payroll})).must(t)
		f.setBuilder(api.BuilderSettings{})
		def := f.fromSource("v1")
		def.Placement, f.builder = api.Placement{Node: "node-1"}, f.node
		f.startBuild(def)
		f.useBaseImage("beckon.internal/base:1").must(t)
		f.useBaseImage("beckon.internal/web/base:1").must(t)
		f.useBaseImage("beckon.internal/payroll/web:1").wantError(t, api.NotFound, "another app")
		f.useBaseImage("beckon.internal/payroll:1").wantError(t, api.NotFound, "another app")
	})
}

func TestWebhookBuildCannotUseRegistryImagesNewToApp(t *testing.T) {
	testenv.SkipUnlessFull(t)
	forEachBackend(t, func(t *testing.T, f *fixture) {
		for _, repository := range []string{"node", "redis", "payroll"} {
			f.push(repository, "1", "linux/amd64", repository)
		}
		config, manifest := image("linux/amd64", "private")
		equal(t, "PutBlob()", f.Registry.PutBlob(f.ctx, "blog.build", digest(config), bytes.NewReader(config)), nil)
		private := try(f.Registry.PutManifest(f.ctx, "blog.build", manifestType, manifest)).must(t).Image()
		finish := func(id string) {
			t.Helper()
			f.runBuilds()
			f.wantBuild(id, api.BuildSucceeded, "")
			f.Clock.Advance(time.Second)
		}
		def := f.fromSource("v1")
		def.Spec.Services["web"].Build.NoCache = true
		def.Spec.Services["cache"] = api.Service{Image: "beckon.internal/redis:1"}
		id := f.startBuild(def)
		f.useBaseImage("beckon.internal/node:1").must(t)
		f.useBaseImage(private).must(t)
		finish(id)

		// Pruning must retain the current revision's build, even after many newer builds
		// that did not succeed.
		for range 51 {
			f.Clock.Advance(time.Second)
			f.redeploy(false).must(t)
		}
		equal(t, "Prune()", f.Builds.Prune(f.ctx), nil)
		f.Clock.Advance(time.Second)
		id = f.redeploy(false).must(t)
		f.useBaseImage("beckon.internal/payroll:1").wantError(t, api.NotFound, "deploy once")
		f.useBaseImage("beckon.internal/node/private:1").wantError(t, api.NotFound, "deploy once")
		f.useBaseImage(private).wantError(t, api.NotFound, "another app's")
		finish(id)

		id = f.redeploy(false).must(t)
		f.useBaseImage("beckon.internal/node:1").must(t) // although the last build did not use it
		finish(id)

		finish(f.startBuild(def))
		f.redeploy(false).must(t)
		f.useBaseImage("beckon.internal/node:1").wantError(t, api.NotFound, "deploy once")

		def.Spec.Services["cache"] = api.Service{Image: "beckon.internal/payroll:1"}
		try(f.Apps.Put(f.ctx, api.PutAppRequest{App: "web", AppDefinition: def})).must(t)
		id = f.redeploy(false).must(t)
		f.reconcile()
		f.wantBuild(id, api.BuildFailed, "deploy once")
	})
}
