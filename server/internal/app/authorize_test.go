package app_test

import (
	"encoding/base64"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func privileged() api.AppDefinition {
	return appWithService(api.Service{Image: "web:1", Container: api.ContainerOptions{Privileged: true}})
}

func (f *fixture) sendRawCommand(kind string, payload any) outcome[api.SendCommandResponse] {
	return try(f.Commands.Send(f.ctx, api.SendCommandRequest{Node: f.agent.ID, Kind: kind, Payload: toJSON(payload)}))
}

// tryProtectedOperations tries every way to change an app or to read its
// confidential values, and returns the errors by operation name.
func (f *fixture) tryProtectedOperations(ref, volumeID string) map[string]error {
	def, env := appWithImage("x"), map[string]string{"A": "1"}
	return map[string]error{
		"put":      f.put(def).err,
		"deploy":   try(f.Apps.Deploy(f.ctx, api.DeployAppRequest{App: ref, AppDefinition: def})).err,
		"redeploy": try(f.Apps.Deploy(f.ctx, api.DeployAppRequest{App: ref})).err,
		"plan":     try(f.Apps.Plan(f.ctx, api.PlanAppRequest{App: ref})).err,
		"rollback": try(f.Apps.Rollback(f.ctx, api.RollbackAppRequest{App: ref, Revision: 1})).err,
		"env":      try(f.Apps.UpdateEnv(f.ctx, api.UpdateAppEnvRequest{App: ref, Set: env})).err,
		"export":   try(f.Apps.Export(f.ctx, api.ExportAppRequest{App: ref})).err,
		"remove":   try(f.Apps.Delete(f.ctx, api.DeleteAppRequest{App: ref})).err,
		"volume":   try(f.Apps.DeleteVolume(f.ctx, api.DeleteVolumeRequest{ID: volumeID})).err,
	}
}

func (f *fixture) reportVolume() string {
	f.report(api.Report{Volumes: []api.VolumeStatus{{App: "web", Key: "data", Location: "v"}}}).must(f.t)
	return f.volumes()[0].ID
}

func wantDenied(t *testing.T, results map[string]error) {
	t.Helper()
	for name, err := range results {
		servertest.WantCode(t, name, err, api.InsufficientScope)
	}
}

func TestHostAccessNeedsAdmin(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		deployer := f.as(api.ScopeDeploy)
		deployer.put(privileged()).wantError(t, api.InsufficientScope, "privileged")
		deployer.deploy(fromCompose(`services: {web: {image: x, volumes: ["/:/host"]}}`)).
			wantError(t, api.InsufficientScope, "host access")
		deployer.deploySuccessfully()
		d, volumeID := f.deployWithResult(privileged(), deployed), f.reportVolume()
		wantDenied(t, deployer.tryProtectedOperations("web", volumeID))
		try(f.Apps.Restart(f.as(api.ScopeOperate).ctx, wholeApp)).must(t)

		f.deployWithResult(appWithImage("x"), failed) // the privileged revision keeps running
		wantDenied(t, deployer.tryProtectedOperations(d.AppID, volumeID))
		deployer.sendRawCommand("remove", api.RemovePayload{AppID: d.AppID, App: "web"}).
			wantError(t, api.InsufficientScope, "")

		f.deploySuccessfully()
		deployer.deploySuccessfully()
		deployer.rollback(2).wantError(t, api.InsufficientScope, "privileged")
		try(f.Apps.Export(deployer.ctx, api.ExportAppRequest{App: "web", Revision: 2})).
			wantError(t, api.InsufficientScope, "")
		f.Exec(t, `UPDATE nodes SET tier = 2`)
		f.rollback(2).wantError(t, api.TierTooLow, "")
	})
}

func TestGainingHostAccessWarnsAboutVolumes(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		const warning = "written without host access"
		omits(t, "warnings without volumes", f.plan(privileged()).must(t).Warnings, warning)
		f.deploySuccessfully()
		f.reportVolume()
		omits(t, "warnings without host access", f.plan(appWithImage("x")).must(t).Warnings, warning)
		contains(t, "warnings", f.plan(privileged()).must(t).Warnings, warning)
		f.deployWithResult(privileged(), deployed)
		omits(t, "warnings of a later deploy", f.plan(privileged()).must(t).Warnings, warning)
	})
}

// After an app with host access is removed, its volumes, its name and any deployment
// left on a node still require the admin scope.
func TestHostAccessOutlivesApp(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		deployer, found := f.as(api.ScopeDeploy), f.deployWithRecoveryData(privileged())
		f.finish(f.remove(false), succeeded)
		wantDenied(t, map[string]error{
			"volume":  try(f.Apps.DeleteVolume(deployer.ctx, api.DeleteVolumeRequest{ID: f.reportVolume()})).err,
			"volumes": deployer.remove(true).err,
			"raw": deployer.sendRawCommand("remove_volume",
				api.RemoveVolumePayload{App: "web", Key: "data"}).err,
			"reuse name": deployer.deploy(appWithImage("x")).err,
		})
		f.finish(f.remove(true), succeeded)
		f.reportUnexpected(found).must(t)
		wantDenied(t, map[string]error{
			"adopt":     deployer.adopt(found.DeploymentID).err,
			"remove":    try(f.Apps.RemoveOrphan(deployer.ctx, api.RemoveOrphanRequest{ID: found.DeploymentID})).err,
			"take over": deployer.deploy(appWithImage("x")).err,
		})
	})
}

func TestAppLimitedToken(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		d, volumeID, limited := f.deploySuccessfully(), f.reportVolume(), f.as(api.ScopeDeploy, "blog")
		ctx := limited.ctx
		for _, ref := range []string{"web", d.AppID, "nonexistent"} {
			wantDenied(t, limited.tryProtectedOperations(ref, volumeID))
			wantDenied(t, map[string]error{
				"get":         try(f.Apps.Get(ctx, api.AppRequest{App: ref})).err,
				"stop":        try(f.Apps.Stop(ctx, api.ChangeAppRequest{App: ref})).err,
				"diff":        try(f.Apps.Diff(ctx, api.DiffAppRequest{App: ref})).err,
				"revisions":   try(f.Apps.ListRevisions(ctx, api.ListRevisionsRequest{App: ref})).err,
				"deployments": try(f.Apps.ListDeployments(ctx, api.ListDeploymentsRequest{App: ref})).err,
				"deployment":  try(f.Apps.GetDeployment(ctx, api.DeploymentRequest{ID: d.ID})).err,
			})
		}
		own := try(f.Apps.Deploy(ctx, api.DeployAppRequest{App: "blog", AppDefinition: appWithImage("x")})).
			must(t).Items
		blog := try(f.Apps.Get(ctx, api.AppRequest{App: own[0].AppID})).must(t)
		equal(t, "apps", try(f.Apps.List(ctx, api.ListAppsRequest{})).must(t).Items, []api.App{blog})
		equal(t, "deployments", try(f.Apps.ListDeployments(ctx, api.ListDeploymentsRequest{})).must(t).Items, own)
		equal(t, "volumes", len(try(f.Apps.ListVolumes(ctx, api.ListVolumesRequest{})).must(t).Items), 0)
	})
}

// Commands that an operator sends directly to a node, bypassing the app endpoints,
// are still validated and authorized.
func TestRawCommands(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		d := f.queueDeploy()
		f.sendRawCommand("stop", api.ServicesPayload{AppID: "app_0", App: "web"}).wantError(t, api.Invalid, "app_id")
		f.sendRawCommand("stop", api.ServicesPayload{AppID: d.AppID, App: "blog"}).wantError(t, api.Invalid, "app_id")
		f.sendRawCommand("deploy", f.ack(d).payload).wantError(t, api.Invalid, "revision_sha256")

		f.setSecret("one")
		spec := appWithService(api.Service{Image: "x", Secrets: []string{"db"}}).Spec
		raw := api.DeployPayload{DeploymentID: "dep_1", AppID: "app_1", App: "raw", Revision: 1, Spec: *spec}
		f.as(api.ScopeDeploy).sendRawCommand("deploy", raw).wantError(t, api.InsufficientScope, "")
		equal(t, "secret",
			f.agent.AckSecrets(t, f.sendRawCommand("deploy", raw).must(t).ID).Sets[0].Values["PW"], "one")
		try(f.Secrets.Set(f.ctx, api.SetSecretRequest{Secret: "db", AllowedApps: &[]string{"web"}})).must(t)
		f.sendRawCommand("deploy", raw).wantError(t, api.SecretNotAllowed, "")
	})
}

// Environment values and command arguments are visible only to tokens that can
// deploy, and are not stored in plain text. Secret files are never returned.
func TestValuesAreConfidential(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deploySuccessfully()
		def := appWithService(api.Service{
			Image: "web:2", Env: map[string]string{"PW": "hunter2"}, Command: []string{"run", "hunter2"},
			Mounts: []api.Mount{{Type: api.MountSecret, Source: "key", Target: "/run/secrets/key"}},
		})
		def.Spec.SecretFiles = map[string]api.InlineFile{"key": {KeepExisting: true}}
		f.put(def).wantError(t, api.Invalid, "keep_existing")
		def.Spec.SecretFiles["key"] = api.InlineFile{Content: []byte("write-only")}
		encoded := base64.StdEncoding.EncodeToString([]byte("write-only"))
		diff := func(scope api.Scope) api.AppDiff {
			return try(f.Apps.Diff(f.as(scope).ctx, api.DiffAppRequest{App: "web"})).must(t)
		}
		preview, stored, d := f.plan(def).must(t), f.put(def).must(t), f.deploy(def).must(t).Items[0]
		public := []any{preview, stored, d, f.CommandStatus(t, d.CommandID), diff(api.ScopeOperate)}
		omits(t, "responses", public, "hunter2")
		contains(t, "diff", diff(api.ScopeDeploy), "hunter2")
		omits(t, "responses", append(public, diff(api.ScopeAdmin)), encoded)
		for _, column := range []string{
			"apps WHERE spec", "revisions WHERE spec", "commands WHERE payload", "events WHERE message",
		} {
			equal(t, column, f.Count(t, `FROM `+column+` LIKE '%hunter2%'`), 0)
		}

		want := f.ack(d).spec
		for _, format := range []string{"spec", "compose"} {
			export := try(f.Apps.Export(f.ctx, api.ExportAppRequest{App: "web", Format: format})).must(t)
			omits(t, format, export, encoded)
			omits(t, format, export, "write-only")
			res := f.deploy(api.AppDefinition{Spec: export.Spec, Compose: export.Compose}).must(t)
			equal(t, "redeployed "+format, f.ack(res.Items[0]).spec, want)
		}
	})
}

func TestNodeWithoutEncryptionKeyNeedsMutualTLS(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		agent := f.JoinWith(t, api.CreateJoinTokenRequest{Name: "bash"}, api.JoinRequest{EncryptionKey: []byte{}})
		login := api.PutRegistryLoginRequest{Host: "docker.io", Username: "ci", Password: "hunter2"}
		try(f.Images.PutLogin(f.ctx, login)).must(t)
		contains(t, "sealed credentials", f.ack(f.queueDeploy()).secrets.Registries, "hunter2")
		ack := func(signed bool) outcome[api.AckResponse] {
			d := f.deploy(appWithPlacement(api.Placement{Node: "bash"})).must(t).Items[0]
			caller := auth.CallerFrom(agent.Context(t.Context()))
			caller.Signed = signed
			req := api.AckRequest{ID: d.CommandID, Capabilities: api.Capabilities()}
			return try(f.Commands.Ack(auth.WithCaller(t.Context(), caller), req))
		}
		res := ack(false).must(t)
		contains(t, "revision", string(res.Secrets.Revision), "web:1")
		omits(t, "ack", res, "hunter2")
		ack(true).wantError(t, api.CommandCanceled, "")
	})
}

func TestRawDeploysAreConfidential(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		spec := appWithService(api.Service{Image: "x", Env: map[string]string{"PW": "hunter2"}}).Spec
		raw := api.DeployPayload{DeploymentID: "dep_1", AppID: "app_1", App: "raw", Revision: 1, Spec: *spec}
		stored := func() int {
			equal(t, "Prune()", f.Apps.Prune(f.ctx, store.Retention{Age: time.Hour, Rows: 100}), nil)
			return f.Count(t, `FROM vault WHERE id LIKE 'command/%'`)
		}
		run := func(f *fixture, result api.Result) {
			equal(t, "stored specs", stored(), 1)
			id := try(f.Commands.List(f.ctx, api.ListCommandsRequest{Node: f.agent.ID})).must(t).Items[0].ID
			equal(t, "delivered spec", f.ack(api.Deployment{CommandID: id}).spec, *spec)
			f.agent.Run(t, id, result)
		}
		f.sendRawCommand("deploy", raw).must(t)
		run(f, deployed)

		second := f.onNode(f.join("node-2"))
		batch := try(f.Commands.CreateBatch(f.ctx, api.CreateBatchRequest{
			Labels: everywhere.Labels, Kind: "deploy", Payload: toJSON(raw), MaxParallel: 1, MaxFailures: 1,
		})).must(t)
		run(f, failed)
		equal(t, "stored specs while paused", stored(), 1)
		resume := api.ChangeBatchRequest{ID: batch.ID}
		try(f.Commands.ResumeBatch(f.as(api.ScopeDeploy).ctx, resume)).wantError(t, api.InsufficientScope, "")
		try(f.Commands.ResumeBatch(f.ctx, resume)).must(t)
		run(second, deployed)

		equal(t, "stored specs at the end", stored(), 0)
		for _, table := range []string{"commands", "batches"} {
			equal(t, table, f.Count(t, `FROM `+table+` WHERE payload LIKE '%hunter2%'`), 0)
		}
	})
}

func TestLimitedTokenCannotRegainSecretSetByRollback(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		limited := f.as(api.ScopeDeploy, "web")
		f.setSecret("one")
		f.deployWithResult(appWithService(api.Service{Image: "x", Secrets: []string{"db"}}), deployed)
		f.agent.Run(t, limited.rollback(1).must(t).Items[0].CommandID, deployed)
		f.deploySuccessfully() // an admin removes the secret set from the app
		limited.rollback(1).wantError(t, api.SecretNotAllowed, "db")
		f.rollback(1).must(t)
	})
}

func TestUploadsOfHostAccessAppsNeedAdmin(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		deployer, vpn, own := f.as(api.ScopeDeploy), privileged(), appWithImage("x")
		for _, spec := range []*api.AppSpec{vpn.Spec, own.Spec} {
			service := spec.Services["web"]
			service.Mounts = []api.Mount{{Type: api.MountFile, Source: "keys", Target: "/keys"}}
			spec.Services["web"] = service
			spec.Files = map[string]api.FileSource{"keys": {Archive: f.upload("private key", true)}}
		}
		try(f.Apps.Put(f.ctx, api.PutAppRequest{App: "vpn", AppDefinition: vpn})).must(t)
		deployer.put(own).wantError(t, api.InsufficientScope, "vpn")
		deployer.upload("private key", true) // uploading proves that the token has the content
		deployer.put(own).must(t)
	})
}

func TestUndeliverableSpecIsNotStored(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		def := fromCompose(`services: {a: &a {image: x, environment: [BIG]}, b: *a, c: *a}`)
		def.Variables = map[string]string{"BIG": strings.Repeat("x", 500_000)}
		f.put(def).wantError(t, api.SecretsTooLarge, "mounted files")
	})
}
