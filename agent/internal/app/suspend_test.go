package app

import (
	"testing"
	"time"
)

func TestSuspendStopsOnlyServicesThatMountTheVolume(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.deployStack()
		f.must(nil, f.Suspend(f.ctx, "shop", "data"))
		time.Sleep(time.Hour)
		f.wantChanges("stop db.1@1")
		f.must(nil, f.Resume(f.ctx, "shop"))
		f.wantChanges("start db.1@1")
		f.wantContainers(stackContainers)
		f.wantEvents("app_repaired", 0)
	})
}

func TestOtherServicesAreRepairedDuringSuspension(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.deployStack()
		f.must(nil, f.Suspend(f.ctx, "shop", "db.1:/cache"))
		f.deleteContainer("web")
		time.Sleep(time.Minute)
		f.wantChanges("stop db.1@1, start web.1@1")
	})
}

func TestResumeLeavesStoppedServicesStopped(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.deployStack()
		f.must(f.Stop(f.ctx, servicesPayload("db")))
		f.must(nil, f.Suspend(f.ctx, "shop", "data"))
		f.must(nil, f.Resume(f.ctx, "shop"))
		time.Sleep(time.Minute)
		f.wantChanges("stop db.1@1")
	})
}

func TestSuspendedServicesRestartAfterAgentCrashOrShutdown(t *testing.T) {
	for name, exit := range map[string]func(*fixture){
		"crash": func(f *fixture) {
			f.kill()
			f.restartAgent()
			time.Sleep(time.Minute)
		},
		"shutdown": func(f *fixture) {
			f.cancel()
			_ = f.Resume(f.ctx, "shop") // the service need not become ready in time
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				spec := stack()
				db := spec.Services["db"]
				db.Restart = "no" // only the agent can start it again
				spec.Services["db"] = db
				f.must(f.deploy(1, spec))
				f.must(nil, f.Suspend(f.ctx, "shop", "data"))
				f.wantContainers("(db.1@1) (job.1@1) web.1@1")
				exit(f)
				f.wantContainers(stackContainers)
			})
		})
	}
}

func TestNoReplicaStartsWithAVolumeAwaitingRestore(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.deployStack()
		f.must(nil, f.SetAwaitingRestore("shop", "data", true))
		f.deleteContainer("db")
		f.restartAgent()
		time.Sleep(5 * time.Minute)
		f.wantChanges("")
		f.must(nil, f.SetAwaitingRestore("shop", "data", false))
		time.Sleep(5 * time.Minute)
		f.wantChanges("start db.1@1")
	})
}
