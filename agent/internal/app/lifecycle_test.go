package app

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

func TestCommandsOnMissingAppsAndServices(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.must(f.Stop(f.ctx, servicesPayload()))
		f.must(f.Remove(f.ctx, api.RemovePayload{App: "shop"}))
		_, err := f.Restart(f.command("restart"), servicesPayload())
		f.wantText(err, "deploy it first")
		f.deployStack()
		_, err = f.Stop(f.ctx, servicesPayload("wbe"))
		f.wantText(err, `no service "wbe" (services: db, job, web)`)
		f.must(f.Remove(f.ctx, api.RemovePayload{App: "shop", DeploymentID: "other", Volumes: true}))
		f.wantContainers(stackContainers)
	})
}

func TestStartRerunsANamedJobAndReportsItsFailure(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.deployStack()
		f.engine.forEachInstance("job", func(i *fakeInstance) {
			i.config.Env = map[string]string{"EXIT": "2", "LOG": "oops"}
		})
		_, err := f.Start(f.command("start"), servicesPayload("job"))
		f.wantText(err, "exited with code 2", "oops")
		f.wantChanges("start job.1@1")
	})
}

func TestVolumesAreDeletedOnlyOnRequest(t *testing.T) {
	withFixture(t, func(f *fixture) {
		volume := api.RemoveVolumePayload{App: "shop", Key: "data"}
		wantNone := func() {
			t.Helper()
			synctest.Wait()
			if v := f.Observe().Volumes; v == nil || len(v) > 0 {
				t.Errorf("volumes = %#v, want an empty list", v)
			}
		}
		f.deployStack()
		if _, err := f.RemoveVolume(f.ctx, volume); !errors.Is(err, api.VolumeInUse) {
			t.Errorf("RemoveVolume() = %v, want volume_in_use", err)
		}
		f.must(f.Remove(f.ctx, api.RemovePayload{App: "shop"}))
		time.Sleep(5 * time.Second)
		if v := f.Observe().Volumes; len(v) != 1 || v[0].InUse || v[0].SizeBytes == nil {
			t.Errorf("volumes = %+v, want one that is unused and measured", v)
		}
		f.must(f.RemoveVolume(f.ctx, volume))
		wantNone()
		f.must(f.deploy(2, stack()))
		f.must(f.Remove(f.ctx, api.RemovePayload{App: "shop", Volumes: true}))
		wantNone()
	})
}

func TestUsageBelongsToTheCurrentDeployment(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.deployStack()
		f.must(f.deploy(2, stack()))
		f.Usage(f.ctx)
		time.Sleep(10 * time.Second)
		all, omitted := f.Usage(f.ctx)
		if len(all) != 2 || omitted != 0 ||
			all[0].Service != "web" || all[0].DeploymentID != "dep_2" || *all[0].CPUCores != 0.5 {
			t.Errorf("Usage() = %+v, %d, want web of dep_2 first, with 0.5 cores", all, omitted)
		}
	})
}
