package app

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// These tests write an instance as SERVICE.REPLICA@REVISION, such as web.1@3. In a list
// of containers, parentheses mean that the instance is not running.

func TestDeployReplacesOnlyChangedServices(t *testing.T) {
	withFixture(t, func(f *fixture) {
		start := time.Now()
		f.deployStack()
		if took := time.Since(start); took < 3*time.Second || took > 3400*time.Millisecond {
			t.Errorf("deploy took %s, want just over the 3s of the health check and the job", took)
		}
		before, err := f.deploy(2, stack())
		f.must(nil, err)
		f.wantChanges("")
		after, err := f.deploy(3, stack("web.V=2"))
		f.must(nil, err)
		f.wantChanges("stop web.1@1, start web.1@3")
		f.wantContainers("(job.1@1) db.1@1 web.1@3")
		f.wantState(api.DeploymentRunning)
		if a, b := before.Instances[2].Ports[0], after.Instances[2].Ports[0]; a != b || a.Published == 0 {
			t.Errorf("automatic port changed from %v to %v", a, b)
		}
		f.must(f.deploy(4, editService(stack("web.V=2"), "web", func(s *api.Service) { s.Replicas = new(2) })))
		f.wantChanges("start web.2@4")
		f.wantEvents("app_repaired", 0)
	})
}

func TestNodeLabelChangeReplacesOnlyServiceThatUsesIt(t *testing.T) {
	withFixture(t, func(f *fixture) {
		spec := editService(stack(), "web", func(s *api.Service) { s.NodeEnv = map[string]string{"SITE": "labels.site"} })
		deploy := func(id, site string) {
			f.takeChanges()
			f.must(f.Deploy(f.command(id), api.DeployPayload{
				DeploymentID: id, AppID: "app_1", App: "shop", Revision: 1, Spec: spec,
				NodeValues: map[string]string{"labels.site": site},
			}, f.secrets))
		}
		deploy("dep_1", "oslo")
		f.restartAgent()
		deploy("dep_2", "oslo")
		f.wantChanges("")
		deploy("dep_3", "lima")
		f.wantChanges("stop web.1@1, start web.1@1")
		f.wantState(api.DeploymentRunning)
	})
}

func TestStartFirstStartsNewInstanceBeforeStoppingOld(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.must(f.deploy(1, webOnlySpec(api.Service{Image: "a"})))
		f.must(f.deploy(2, webOnlySpec(api.Service{Image: "b", UpdateOrder: api.StartFirst})))
		f.wantChanges("start web.1@1, start web.1@2, stop web.1@1")
	})
}

func TestFailedDeployRestoresPreviousRevision(t *testing.T) {
	for name, tc := range map[string]struct {
		spec api.AppSpec
		want []string
	}{
		"image": {
			editService(stack("db.V=2"), "web", func(s *api.Service) { s.Image = "missing" }),
			[]string{"service web: image not found", "revision 1 was not changed"},
		},
		"secret set": {
			editService(stack(), "web", func(s *api.Service) { s.Secrets = []string{"pay"} }), []string{"secret set pay"},
		},
		"job": {
			stack("job.EXIT=3", "job.LOG=\x1b[31mbad\a schema", "web.V=2"),
			[]string{"job.1: instance exited with code 3", "revision 1 is still running", "lines:\nbad schema"},
		},
		"crash loop": {stack("db.EXIT=137"), []string{"out of memory", "restored revision 1"}},
		"unhealthy":  {stack("db.HEALTH=unhealthy"), []string{"health check is failing", "restored revision 1"}},
		"starting":   {stack("db.HEALTH=starting"), []string{"waiting for the health check", "restored revision 1"}},
		"closed":     {stack("web.CLOSED=1", "db.V=2"), []string{"port 80 does not accept", "restored revision 1"}},
		"clean exit": {stack("web.CLOSED=1", "web.EXIT=0"), []string{"exited with code 0", "restored revision 1"}},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.deployStack()
				_, err := f.deploy(2, tc.spec)
				f.wantText(err, tc.want...)
				f.wantContainers(stackContainers)
				f.wantState(api.DeploymentRunning)
				if changes := f.takeChanges(); strings.Contains(changes, "job.1@1") {
					t.Errorf("changes = %q, want the old job left alone", changes)
				}
			})
		})
	}
}

func TestDeployWaitsForSlowServices(t *testing.T) {
	type env = map[string]string
	for name, tc := range map[string]struct {
		web     api.Service
		changes map[time.Duration]env // applied to web at each time
	}{
		"crashes until its database is initialized": {
			api.Service{Restart: api.RestartAlways, Env: env{"EXIT": "1"}},
			map[time.Duration]env{time.Minute: {"EXIT": ""}},
		},
		"is unhealthy within its ready timeout": {
			api.Service{ReadyTimeoutS: 300, Env: env{"HEALTH": "unhealthy"}},
			map[time.Duration]env{time.Minute: {"HEALTH": "healthy"}},
		},
		"listens just after a slow health check passes": {
			api.Service{Ports: []api.Port{{Target: 80}}, Env: env{"HEALTH": "starting", "CLOSED": "1"}},
			map[time.Duration]env{180 * time.Second: {"HEALTH": "healthy"}, 185 * time.Second: {"CLOSED": ""}},
		},
		"has a slow health check after a crash": {
			api.Service{Restart: api.RestartAlways, Env: env{"EXIT": "1", "HEALTH": "starting"}},
			map[time.Duration]env{5 * time.Second: {"EXIT": ""}, 3 * time.Minute: {"HEALTH": "healthy"}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				for delay, change := range tc.changes {
					time.AfterFunc(delay, func() {
						f.engine.forEachInstance("web", func(i *fakeInstance) { maps.Copy(i.config.Env, change) })
					})
				}
				tc.web.Image = "web"
				f.must(f.deploy(1, api.AppSpec{Services: map[string]api.Service{"web": tc.web, "db": {Image: "db"}}}))
				f.wantState(api.DeploymentRunning)
			})
		})
	}
}

func TestFailureToRestorePreviousRevisionIsReported(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.deployStack()
		f.engine.forEachInstance("web", func(i *fakeInstance) { i.config.Env["CLOSED"] = "1" })
		_, err := f.deploy(2, stack("web.CLOSED=2"))
		f.wantText(err, "failed to restore revision 1: web.1: not ready")
		f.wantState(api.DeploymentDegraded)
	})
}

func TestFailedDeployLeavesStoppedServicesStopped(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.deployStack()
		f.must(f.Stop(f.ctx, servicesPayload()))
		_, err := f.deploy(2, stack("job.EXIT=1"))
		f.wantText(err, "revision 1 is still stopped")
		f.wantContainers("(db.1@1) (job.1@1) (web.1@1)")
	})
}

func TestFailedFirstDeployKeepsOnlyVolumes(t *testing.T) {
	withFixture(t, func(f *fixture) {
		_, err := f.deploy(1, stack("job.EXIT=1"))
		f.wantText(err, "exited with code 1")
		f.wantContainers("")
		synctest.Wait()
		if o := f.Observe(); len(o.Deployments) != 0 || !o.Complete || len(o.Volumes) != 1 || o.Volumes[0].InUse {
			t.Errorf("Observe() = %+v, want only an unused volume", o)
		}
	})
}

func TestUnchangedServiceThatExitsDuringDeployIsStarted(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.deployStack()
		time.AfterFunc(time.Second, func() {
			f.wantText(f.Observe().Progress, "dep_2 starting db: waiting for the health check")
			f.engine.forEachInstance("web", func(i *fakeInstance) { i.exit(1) })
		})
		f.must(f.deploy(2, stack("db.V=2")))
		f.wantChanges("stop db.1@1, start db.1@2, start web.1@1")
	})
}

func TestSecretsAreInjectedAndMasked(t *testing.T) {
	withFixture(t, func(f *fixture) {
		spec := editService(stack("web.KEY=env"), "web", func(s *api.Service) { s.Secrets = []string{"a", "b"} })
		for i, value := range []string{"CANARY-first", "CANARY-second"} {
			f.secrets.Sets = []api.SecretSet{
				{Name: "b", Values: map[string]string{"KEY": value}},
				{Name: "a", Values: map[string]string{"KEY": "a"}},
			}
			f.must(f.deploy(int64(i+1), spec))
			f.engine.forEachInstance("", func(inst *fakeInstance) {
				if got := inst.config.Env["KEY"]; (got == value) != (inst.Service == "web") {
					t.Errorf("%s has KEY=%q", inst.label(), got)
				}
			})
		}
		f.secrets.Registries = []api.RegistryCredential{{Password: "CANARY-registry"}}
		longLine := strings.Repeat("x", maxLineBytes-12) + "CANARY-second and more\n"
		failing := stack("job.EXIT=1", "job.LOG="+strings.Repeat(longLine, 19)+"CANARY-registry CANARY-file end")
		failing.SecretFiles = map[string]api.InlineFile{"key": {Content: []byte("CANARY-file")}}
		_, err := f.deploy(3, failing)
		got := fmt.Sprint(err)
		if strings.Contains(got, "CANARY") || !strings.HasSuffix(got, " end") || len(got) > api.MaxMessage {
			t.Errorf("Deploy() = %q, want a bounded, masked message that ends with the last line", got)
		}
	})
}

func TestEngineOutageDuringDeploy(t *testing.T) {
	withFixture(t, func(f *fixture) {
		outage := func(length time.Duration) {
			time.AfterFunc(time.Second, func() {
				f.engine.withLock(func() { f.engine.down = workload.ErrUnavailable })
			})
			time.AfterFunc(length, func() { f.engine.withLock(func() { f.engine.down = nil }) })
		}
		outage(20 * time.Second)
		f.deployStack()

		outage(2 * time.Minute)
		_, err := f.deploy(2, stack("db.V=2"))
		f.wantText(err, "state of the instances is unknown")
		f.wantState(api.DeploymentUnknown)
		time.Sleep(2 * time.Minute)
		f.wantContainers(stackContainers)
		f.wantState(api.DeploymentRunning)
	})
}

func TestProcessAppsDoNotNeedDocker(t *testing.T) {
	for _, hang := range []string{"", "*"} {
		withFixture(t, func(f *fixture) {
			f.engine.withLock(func() { f.engine.down, f.engine.hang = docker.Absent, hang })
			f.must(f.deploy(1, webOnlySpec(api.Service{Archive: f.archiveRef(), Command: []string{"./run"}})))
			f.wantState(api.DeploymentRunning)
			f.must(f.Remove(f.ctx, api.RemovePayload{App: "shop"}))
			time.Sleep(time.Minute)
			if got, want := f.Observe().Complete, hang == ""; got != want {
				t.Errorf("hang = %q: Complete = %t, want %t", hang, got, want)
			}
			if versions, health := f.Runtimes(); len(versions) != 1 || len(health) != 2 {
				t.Errorf("Runtimes() = %v, %v, want only processes to be available", versions, health)
			}
		})
	}
}

func TestUnwritableStateBlocksDeploysButNotRepairs(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.deployStack()
		f.cfg.Store.Close()
		_, err := f.deploy(2, stack("web.V=2"))
		f.wantText(err, "save app state")
		f.wantChanges("")
		f.deleteContainer("web")
		time.Sleep(5 * time.Second)
		f.wantContainers(stackContainers)
	})
}

func TestImagesOfRecentAndCurrentRevisionsAreRetained(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.must(f.deploy(1, webOnlySpec(api.Service{Image: "v1"})))
		for n := int64(2); n <= 12; n++ {
			_, err := f.deploy(n, webOnlySpec(api.Service{Image: fmt.Sprint("v", n), Env: map[string]string{"EXIT": "1"}}))
			f.wantText(err, "restored revision 1")
		}
		synctest.Wait()
		f.engine.withLock(func() {
			if images := f.engine.images; len(images) != 11 || images["v2"] {
				t.Errorf("images = %v, want all but v2", images)
			}
		})
	})
}

func TestLargeInstanceListsAreBounded(t *testing.T) {
	instances := slices.Repeat([]api.Instance{{Service: "web", State: api.InstanceRunning}}, 5000)
	got := limitInstances(append(instances, api.Instance{State: api.InstanceFailed}))
	if data, _ := json.Marshal(got); len(data) > maxInstancesBytes || got[0].Ready() {
		t.Errorf("limitInstances() has %d bytes and starts with %+v, want the failed instance", len(data), got[0])
	}
}

func TestLongRunningServiceMustNotExitAtStartup(t *testing.T) {
	withFixture(t, func(f *fixture) {
		exits := map[string]string{"EXIT": "0"}
		f.must(f.deploy(1, webOnlySpec(api.Service{Image: "a", Env: exits})))
		f.must(f.deploy(2, webOnlySpec(api.Service{Image: "b", Env: exits})))
		f.must(f.deploy(3, webOnlySpec(api.Service{Image: "b"})))
		_, err := f.deploy(4, webOnlySpec(api.Service{Image: "b", Env: exits}))
		f.wantText(err, "exited with code 0", "x-beckon.job", "restored revision 3")
		f.must(f.deploy(5, webOnlySpec(api.Service{Image: "b", Env: exits, Job: true})))
	})
}

func TestUpdateKeepsServicesStopped(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.deployStack()
		f.must(f.Stop(f.ctx, servicesPayload("web")))
		f.must(f.update(2, stack("db.V=2")))
		f.wantChanges("stop web.1@1, stop db.1@1, start db.1@2")

		f.must(f.Stop(f.command("stop"), servicesPayload()))
		f.must(f.update(3, stack("db.V=2", "job.V=2", "web.V=2")))
		f.wantChanges("stop db.1@2")
		f.wantState(api.DeploymentStopped)
		f.must(f.Start(f.command("start"), servicesPayload()))
		f.wantChanges("start db.1@2, start job.1@3, start web.1@3")
	})
}

func TestPortConflictFailsBeforeAnyChange(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	ports := []api.Port{{HostIP: "127.0.0.1", Published: listener.Addr().(*net.TCPAddr).Port, Target: 80}}
	spec := editService(stack("db.V=2"), "web", func(s *api.Service) { s.Ports = ports })
	withFixture(t, func(f *fixture) {
		f.deployStack()
		_, err := f.deploy(2, spec)
		f.wantText(err, "service web: port", "in use by another program")
		f.wantChanges("")

		listener.Close()
		f.must(f.deploy(3, spec))
		f.takeChanges()
		_, err = f.deployWith(api.DeployPayload{App: "copy"}, 4, spec)
		f.wantText(err, "in use by app shop")
		f.wantChanges("")

		f.must(f.Stop(f.ctx, servicesPayload()))
		f.must(f.deployWith(api.DeployPayload{App: "copy"}, 5, spec))
	})
}
