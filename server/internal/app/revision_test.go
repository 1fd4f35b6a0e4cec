package app_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

func images(hexDigit string) map[string]api.NodeImage {
	return map[string]api.NodeImage{"web": {ID: "sha256:" + strings.Repeat(hexDigit, 64)}}
}

func deployedImage(hexDigit string) api.Result {
	return success(api.DeployResult{Instances: []api.Instance{readyInstance}, Images: images(hexDigit)})
}

func appWithFile(archive *api.Archive) api.AppDefinition {
	def := appWithService(api.Service{
		Image: "web:1", Mounts: []api.Mount{{Type: api.MountFile, Source: "conf", Target: "/conf", ReadOnly: true}},
	})
	def.Spec.Files = map[string]api.FileSource{"conf": {Archive: archive}}
	return def
}

func TestRollbackTarget(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.rollback(0).wantError(t, api.NotFound, "")
		f.put(appWithImage("web:1")).must(t)
		f.rollback(0).wantError(t, api.NoEarlierRevision, "")
		f.deploySuccessfully()
		f.rollback(0).wantError(t, api.NoEarlierRevision, "")
		f.deployWithResult(appWithImage("web:2"), deployed)
		f.deployWithResult(appWithImage("web:3"), failed)
		for _, tt := range []struct {
			requested, restored int64
			want, warning       string
		}{
			{0, 2, "web:2", "revision 3 has not succeeded"},
			{0, 1, "web:1", "volume data"}, // skips 2, which is identical to 4
			{0, 4, "web:2", "volume data"},
			{1, 1, "web:1", "volume data"},
		} {
			res := f.rollback(tt.requested).must(t)
			equal(t, "restored revision", res.RestoredRevision, tt.restored)
			contains(t, "warnings", res.Warnings, tt.warning)
			equal(t, "image", f.ack(res.Items[0]).spec.Services["web"].Image, tt.want)
			equal(t, "app image", f.get().must(t).Spec.Services["web"].Image, tt.want)
			f.agent.Run(t, res.Items[0].CommandID, deployed)
		}
		f.rollback(3).wantError(t, api.NoEarlierRevision, "has never run")
		f.rollback(99).wantError(t, api.NoEarlierRevision, "has never run")
		equal(t, "events", f.Count(t, `FROM events WHERE kind = 'app_rolled_back'`), 4)

		f.revoke()
		before := f.get().must(t)
		f.rollback(0).wantError(t, api.NodeInactive, "")
		equal(t, "app after a refused rollback", f.get().must(t), before)
	})
}

func TestRollbackRestoresImagesAndSecrets(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		nodes := []*fixture{f, f.onNode(f.join("node-2")), f.onNode(f.join("node-3"))}
		def := appWithService(api.Service{Image: "web:latest", Secrets: []string{"db"}})
		def.Placement, def.Rollout = everywhere, singleBatch
		f.markOnline()
		// Each string is one deploy, with one image ID digit per node. "!" makes the ID
		// invalid, so the server records no image for that node.
		for _, digits := range []string{"ab!", "ccc"} {
			f.setSecret(digits)
			for i, d := range f.deploy(def).must(t).Items {
				nodes[i].agent.Run(t, d.CommandID, deployedImage(digits[i:i+1]))
			}
		}
		nodes = append(nodes, f.onNode(f.join("node-4")))
		f.markOnline()
		res := f.rollback(0).must(t)
		contains(t, "warnings", res.Warnings, "no recorded image on node-3, node-4")
		for _, items := range [][]api.Deployment{res.Items, f.setEnv("A").must(t).Items} {
			for i, want := range []map[string]api.NodeImage{images("a"), images("b"), nil, nil} {
				got := nodes[i].ack(items[i])
				equal(t, "images", got.payload.Images, want)
				equal(t, "exact_images", got.payload.ExactImages, true)
				equal(t, "secret", got.secrets.Sets[0].Values["PW"], "ab!")
			}
		}
	})
}

func TestRevisionsPinDigests(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		var digest atomic.Value
		registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/vnd.oci.image.index.v1+json")
			w.Header().Set("Content-Length", "2")
			w.Header().Set("Docker-Content-Digest", digest.Load().(string))
			fmt.Fprint(w, "{}")
		}))
		defer registry.Close()
		f.Reconfigure(func(c *wiring.Config) { c.ResolveImages, c.AgentURL = true, "https://localhost:8443" })
		first, second := "sha256:"+strings.Repeat("1", 64), "sha256:"+strings.Repeat("2", 64)
		digest.Store(first)
		f.deployWithResult(appWithImage(registry.Listener.Addr().String()+"/web:latest"), deployed)
		digest.Store(second)
		sent := func(res outcome[api.DeployAppResponse]) string {
			return f.ack(res.must(t).Items[0]).payload.Images["web"].Digest
		}
		equal(t, "action", f.plan(api.AppDefinition{}).must(t).Services[0].Action, api.ServiceReplace)
		equal(t, "digest after an env change", sent(f.setEnv("A")), first)
		equal(t, "digest after a redeploy", sent(f.deploy(api.AppDefinition{})), second)
		equal(t, "digest after a rollback", sent(f.rollback(1)), first)
	})
}

func TestPlanComparesWithRunningRevision(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		equal(t, "action", f.plan(appWithImage("web")).must(t).Services[0].Action, api.ServiceCreate)
		f.get().wantError(t, api.NotFound, "")
		f.deployWithResult(appWithImage("web"), deployedImage("a"))
		f.deployWithResult(appWithImage("web"), deployedImage("b"))
		f.deployWithResult(appWithImage("broken"), failed)
		equal(t, "deploy plan", f.plan(appWithImage("web")).must(t).Services,
			[]api.ServicePlan{{Name: "web", Action: api.ServiceUnchanged, Image: "web", ResolvedOnNode: true}})
		p := try(f.Apps.Plan(f.ctx, api.PlanAppRequest{App: "web", RollbackTo: new(int64(1))})).must(t)
		equal(t, "rollback plan", p.Services,
			[]api.ServicePlan{{Name: "web", Action: api.ServiceReplace, Image: "web", Downtime: true}})
		equal(t, "warnings", p.Warnings, []string{"a rollback does not restore volume data"})
	})
}

func TestUpdateEnv(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deployWithResult(appWithImage("web:1"), failed)
		res := f.setEnv("A").must(t)
		contains(t, "warnings", res.Warnings, "based on revision 1, which failed")
		f.agent.Run(t, res.Items[0].CommandID, deployed)
		f.deployWithResult(appWithImage("broken"), failed)
		contains(t, "warnings", f.setEnv("B").must(t).Warnings, "revision 3 failed")
		var wg sync.WaitGroup
		for _, key := range []string{"C", "D"} {
			wg.Go(func() { equal(t, "UpdateEnv()", f.setEnv(key).err, nil) })
		}
		wg.Wait()
		unset := api.UpdateAppEnvRequest{App: "web", Unset: []string{"A"}}
		got := f.ack(try(f.Apps.UpdateEnv(f.ctx, unset)).must(t).Items[0]).spec.Services["web"]
		equal(t, "service", got, api.Service{Image: "web:1", Env: map[string]string{"B": "1", "C": "1", "D": "1"}})
		try(f.Apps.UpdateEnv(f.ctx, unset)).wantError(t, api.NotFound, `"A"`)

		f.put(appWithService(got)).must(t) // changes nothing
		f.setEnv("E").must(t)
		f.put(fromCompose(`services: {web: {image: web}, db: {image: db}}`)).must(t)
		f.setEnv("F").wantError(t, api.Invalid, "not deployed")
		f.deploy(api.AppDefinition{}).must(t)
		f.setEnv("F").wantError(t, api.Invalid, "db, web")
	})
}

func TestRevisionRetention(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		retained := func() []int64 {
			page := try(f.Apps.ListRevisions(f.ctx, api.ListRevisionsRequest{App: "web"})).must(t)
			return pluck(page.Items, func(r api.Revision) int64 { return r.Number })
		}
		other := f.onNode(f.join("node-2"))
		other.deployWithResult(appWithPlacement(api.Placement{Node: "node-2"}), deployed)
		archive := f.upload("config", true)
		f.deployWithResult(appWithFile(archive), deployed)
		f.setSecret("one")
		f.deployWithResult(appWithService(api.Service{Image: "web", Secrets: []string{"db"}}), deployed)
		f.reportStates(stateReport(f.deploySuccessfully().ID, api.DeploymentRemoved)).must(t)
		deleteFile := api.DeleteFileRequest{ID: archive.FileID}
		try(f.Files.Delete(f.ctx, deleteFile)).wantError(t, api.FileInUse, "web")
		for range api.RetainedRevisions {
			f.deployWithResult(appWithImage("broken"), failed)
		}
		want := []int64{14, 13, 12, 11, 10, 9, 8, 7, 6, 5, 4, 1} // revision 4 succeeded last; revision 1 still runs
		equal(t, "revisions", retained(), want)
		equal(t, "secret pins", f.Count(t, `FROM secret_pins`), 0)
		try(f.Files.Delete(f.ctx, deleteFile)).must(t)
		f.rollback(2).wantError(t, api.NoEarlierRevision, "no longer retained")

		other.revoke()
		f.Clock.Advance(2 * time.Hour)
		equal(t, "Prune()", f.Apps.Prune(f.ctx, store.Retention{Age: time.Hour, Rows: 100}), nil)
		equal(t, "revisions", retained(), want[:11])
		page := try(f.Apps.ListDeployments(f.ctx, api.ListDeploymentsRequest{})).must(t)
		equal(t, "deployments", pluck(page.Items, func(d api.Deployment) int64 { return d.Revision }), want)
		equal(t, "rollback target", f.rollback(0).must(t).RestoredRevision, 4)
	})
}

func TestRollbackTargetOutlivesFailedDeploys(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deploySuccessfully()
		for range api.RetainedRevisions {
			f.deployWithResult(appWithImage("broken"), failed)
		}
		f.deployWithResult(appWithImage("web:2"), deployed)
		equal(t, "Prune()", f.Apps.Prune(f.ctx, store.Retention{Age: time.Hour, Rows: 100}), nil)
		equal(t, "rollback target", f.rollback(0).must(t).RestoredRevision, 1)
	})
}

func TestHistoryIsPrunedByAgeAndCount(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		for range 7 {
			f.deploySuccessfully()
		}
		f.Clock.Advance(time.Second)
		unfinished := try(f.Apps.Stop(f.ctx, wholeApp)).must(t).Items[0]
		f.Exec(t, `WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1001)
			INSERT INTO commands (id, node_id, seq, kind, payload, state, created_at, expires_at, ended_at)
			SELECT 'cmd_' || i, $1, i, 'stop', '{}', 'canceled', 0, 0, i FROM n`, f.agent.ID)
		prune := func(rows int) int {
			r := store.Retention{Age: time.Hour, Rows: rows}
			err := errors.Join(f.Commands.Prune(f.ctx, r), f.Apps.Prune(f.ctx, r), f.Events.Prune(f.ctx, r))
			equal(t, "Prune()", err, nil)
			return f.Count(t, `FROM commands WHERE ended_at > 0`)
		}
		equal(t, "commands within the age limit", prune(10_000), 7)
		equal(t, "commands within the row limit", prune(5), 5)
		equal(t, "event times", f.Count(t, `FROM (SELECT DISTINCT at FROM events) AS times`), 2)
		f.Clock.Advance(2 * time.Hour)
		equal(t, "expired rows", prune(10_000)+f.Count(t, `FROM events`), 0)
		equal(t, "unfinished command", f.CommandStatus(t, unfinished.ID).State, api.Queued)
		equal(t, "deployments of retained revisions", f.Count(t, `FROM deployments`), 7)
	})
}

func TestFileMounts(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deploy(appWithFile(f.upload("plain", false))).wantError(t, api.Invalid, "encrypt=true")
		archive := f.upload("config", true)
		limited := f.as(api.ScopeDeploy, "web")
		limited.deploy(appWithFile(archive)).wantError(t, api.NotFound, archive.FileID)
		got := f.ack(f.deploy(appWithFile(archive)).must(t).Items[0])
		contains(t, "file key", got.secrets.FileKeys[archive.FileID], "AGE-SECRET-KEY")
		limited.deploy(appWithFile(archive)).must(t) // the app already uses it
		archive.SizeBytes = 1
		f.deploy(appWithFile(archive)).wantError(t, api.Invalid, "does not match")
	})
}

func TestDeployIsRejectedIfSpecAndSecretsExceedAckSize(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		large, values := strings.Repeat("x", 60<<10), map[string]string{}
		for i := range 12 {
			values[fmt.Sprint("V", i)] = large
		}
		try(f.Secrets.Set(f.ctx, api.SetSecretRequest{Secret: "db", Values: values})).must(t)
		service := api.Service{Image: "web", Secrets: []string{"db"}}
		f.deployWithResult(appWithService(service), deployed)
		service.Env = map[string]string{"A": large[:30<<10]}
		f.deploy(appWithService(service)).wantError(t, api.SecretsTooLarge, "to deliver")
	})
}
