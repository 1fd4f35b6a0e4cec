package app

import (
	"context"
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

func TestDeletedContainersAndImagesAreRecreated(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.deployStack()
		synctest.Wait()
		f.engine.withLock(func() { clear(f.engine.instances); clear(f.engine.images) })
		time.Sleep(7 * time.Second)
		f.wantChanges("start db.1@1, start web.1@1")
		f.wantState(api.DeploymentRunning)
		f.wantEvents("app_repaired", 2)
	})
}

func TestRebootStartsServicesUnlessTheyHadCrashed(t *testing.T) {
	withFixture(t, func(f *fixture) {
		reboot := func() {
			f.shutDown()
			f.engine.forEachInstance("", func(i *fakeInstance) {
				if f.engine.boots++; i.up() {
					i.exit(0)
				}
			})
			f.boot()
			time.Sleep(time.Minute)
		}
		f.deployStack()
		reboot()
		f.wantChanges("start db.1@1, start web.1@1")

		f.engine.forEachInstance("web", func(i *fakeInstance) { i.exit(9) })
		time.Sleep(exitSettleTime + time.Minute)
		reboot()
		f.wantChanges("start db.1@1")
		f.wantState(api.DeploymentDegraded, "web.1: instance exited with code 9")

		f.must(f.Stop(f.ctx, servicesPayload()))
		reboot()
		f.wantState(api.DeploymentStopped)
		f.must(f.Start(f.command("start"), servicesPayload()))
		f.wantChanges("stop db.1@1, start db.1@1, start web.1@1")
	})
}

func TestLostVolumeIsNotSilentlyReplaced(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.deployStack()
		f.engine.withLock(func() { clear(f.engine.volumes) })
		f.deleteContainer("db")
		time.Sleep(10 * time.Minute)
		f.wantState(api.DeploymentDegraded, "volume data no longer exists")
		f.wantEvents("app_repair_failed", 1)
		_, err := f.update(2, stack("web.V=2"))
		f.wantText(err, "volume data no longer exists", "revision 1 was not changed")
		res, err := f.deploy(2, stack())
		f.must(nil, err)
		f.wantText(res.Warnings, "volume data no longer exists")
		f.wantChanges("start db.1@2, start job.1@1")
	})
}

// Mounting ./data makes the volume ./data/db part of the volume ./data.
func TestVolumeInsideNewMountIsNotLost(t *testing.T) {
	withFixture(t, func(f *fixture) {
		mounting := func(source string, env map[string]string) api.AppSpec {
			mounts := []api.Mount{{Type: api.MountFile, Source: source, Target: "/data"}}
			spec := webOnlySpec(api.Service{Image: "web", Env: env, Mounts: mounts})
			spec.Files = map[string]api.FileSource{source: {}}
			return spec
		}
		f.must(f.deploy(1, mounting("data/db", nil)))
		_, err := f.deploy(2, mounting("data", map[string]string{"EXIT": "1"}))
		f.wantText(err, "restored revision 1")

		f.must(nil, os.RemoveAll(f.path("mounts/shop/data/data")))
		f.deleteContainer("web")
		time.Sleep(time.Minute)
		f.wantState(api.DeploymentDegraded, "volume ./data/db no longer exists")
	})
}

func TestRepairsBackOff(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.deployStack()
		for range 300 {
			f.deleteContainer("web")
			time.Sleep(time.Second)
		}
		if n := strings.Count(f.takeChanges(), "start"); n < 5 || n > 12 {
			t.Errorf("%d repairs in five minutes, want about 10", n)
		}
	})
}

func TestCommandInterruptsHangingRepair(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.deployStack()
		f.engine.withLock(func() { f.engine.hang = "pull" })
		f.deleteContainer("web")
		time.Sleep(time.Minute)
		f.wantState(api.DeploymentDegraded, "web.1: instance does not exist")
		ctx, cancel := context.WithTimeout(f.ctx, time.Second)
		defer cancel()
		f.must(f.Stop(ctx, servicesPayload("db")))
		f.wantChanges("stop db.1@1")
	})
}

func TestSidecarFollowsItsNamespaceOwner(t *testing.T) {
	withFixture(t, func(f *fixture) {
		spec := webOnlySpec(api.Service{Image: "web"})
		spec.Services["side"] = api.Service{Image: "side", Container: api.ContainerOptions{NetworkMode: "service:web"}}
		f.must(f.deploy(1, spec))
		f.takeChanges()
		f.must(f.Restart(f.command("restart"), servicesPayload("web")))
		f.wantChanges("stop web.1@1, start web.1@1, stop side.1@1, start side.1@1")

		f.engine.forEachInstance("web", func(i *fakeInstance) { i.exit(1); i.State = workload.Restarting })
		time.Sleep(time.Minute)
		f.wantChanges("stop side.1@1, start side.1@1")

		f.deleteContainer("web")
		time.Sleep(10 * time.Second)
		f.wantState(api.DeploymentRunning)
		f.engine.forEachInstance("side", func(i *fakeInstance) {
			f.wantText(i.config.Container.NetworkMode, "container:web3")
		})
	})
}

func TestHealthChangesDegradeTheApp(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.must(f.deploy(1, editService(stack(), "web", func(s *api.Service) { s.Readiness = &api.Readiness{Port: 80} })))
		set := func(service, name, value string) {
			f.engine.forEachInstance(service, func(i *fakeInstance) { i.config.Env[name] = value })
			time.Sleep(20 * time.Second)
		}
		set("web", "CLOSED", "1")
		f.wantState(api.DeploymentDegraded, "web.1: readiness probe")
		set("web", "CLOSED", "")
		f.wantState(api.DeploymentRunning)
		set("db", "HEALTH", "unhealthy")
		f.wantState(api.DeploymentDegraded, "db.1: health check is failing")
		set("db", "HEALTH", "healthy")

		set("db", "LIFE", "20s")
		set("db", "EXIT", "5")
		time.Sleep(10 * time.Second)
		for range 100 {
			f.wantState(api.DeploymentDegraded, "exited with code 5")
			time.Sleep(time.Second)
		}
	})
}

func TestReportsAreStableAcrossClockStepsAndRestarts(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.deployStack()
		time.Sleep(time.Minute)
		want := f.Observe()
		for _, skew := range []time.Duration{-time.Hour, time.Hour} {
			f.skew.Store(int64(skew))
			f.restartAgent()
			time.Sleep(5 * time.Second)
			if got := f.Observe(); !reflect.DeepEqual(got, want) {
				t.Errorf("Observe() = %+v, want %+v", got, want)
			}
		}
	})
}

func TestLostStateLeavesInstancesUnmanaged(t *testing.T) {
	for name, lose := range map[string]func(*fixture){
		"deleted": func(f *fixture) { f.must(nil, os.Remove(f.path("apps.db"))) },
		"corrupt": func(f *fixture) { f.must(nil, os.WriteFile(f.path("apps.db"), []byte("junk"), 0o600)) },
		"rejoin":  func(f *fixture) { f.nodeID += "x" },
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				loseState := func() {
					f.shutDown()
					lose(f)
					f.boot()
					time.Sleep(time.Minute)
					f.wantChanges("")
					f.wantState(api.DeploymentRunning, "unmanaged")
				}
				f.deployStack()
				loseState()
				_, err := f.deploy(2, stack("web.CLOSED=1"))
				f.wantText(err, "unmanaged instances were retained")
				f.wantContainers(stackContainers)
				f.takeChanges()
				f.must(f.deploy(3, stack()))
				f.wantChanges("")

				loseState()
				f.must(f.Stop(f.ctx, servicesPayload("web")))
				f.wantChanges("stop web.1@1")
				f.must(f.Remove(f.ctx, api.RemovePayload{App: "shop", DeploymentID: "dep_1"}))
				f.wantContainers("")
			})
		})
	}
}

// The agent observes the exit while the engine is shutting down, and the engine
// restarts so quickly that no request fails.
func TestQuickEngineRestartStartsExitedServices(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.deployStack()
		f.engine.forEachInstance("web", func(i *fakeInstance) { i.exit(143) })
		time.Sleep(30 * time.Second)
		f.engine.forEachInstance("web", func(*fakeInstance) { f.engine.boots++ })
		time.Sleep(time.Minute)
		f.wantChanges("start web.1@1")
	})
}
