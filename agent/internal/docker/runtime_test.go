package docker_test

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err, target error, text string) {
	t.Helper()
	if !errors.Is(err, target) || !strings.Contains(err.Error(), text) {
		t.Errorf("error = %v, want %v containing %q", err, target, text)
	}
}

// fixture is one app on a private engine that has the BusyBox image box:1.
type fixture struct {
	*docker.Driver
	t      *testing.T
	daemon *engine.Engine
	kind   engine.Kind
	app    string
}

func TestRuntime(t *testing.T) {
	t.Parallel()
	for _, kind := range []engine.Kind{engine.Docker, engine.Docker26, engine.Podman} {
		t.Run(string(kind), func(t *testing.T) {
			if kind != engine.Docker {
				testenv.SkipUnlessFull(t)
			}
			daemon := engine.New(t, kind)
			daemon.Import(engine.Image{Name: "box:1"})
			d, err := docker.New(docker.Config{Host: daemon.Host})
			must(t, err)
			defer d.Close()
			for _, test := range []struct {
				app string
				run func(*testing.T, fixture)
			}{
				{"lifecycle", testLifecycle},
				{"health", testHealth},
				{"names", testContainerName},
				{"volumes", testVolumes},
				{"foreign", testForeignResources},
				{"pins", testLocalImagePin},
				{"networks", testNetworks},
				{"subnets", testNetworkChange},
				{"reboot", testEngineRestart},
				{"pools", testExhaustedAddressPools},
			} {
				t.Run(test.app, func(t *testing.T) {
					f := fixture{d, t, daemon, kind, test.app}
					defer f.removeAll()
					test.run(t, f)
				})
			}
		})
	}
}

// spec returns the spec of an instance of service s, with a random config hash. By
// default, the container runs sleep in the image box:1.
func (f fixture) spec(service string, s api.Service) workload.InstanceSpec {
	f.t.Helper()
	s.Image, s.StopGracePeriodS = cmp.Or(s.Image, "box:1"), cmp.Or(s.StopGracePeriodS, new(0))
	if s.Command == nil {
		s.Command = []string{"sleep", "3600"}
	}
	img, err := f.EnsureImage(f.t.Context(), docker.ImageRequest{Reference: s.Image, Policy: api.PullNever})
	must(f.t, err)
	return workload.InstanceSpec{
		Identity: workload.Identity{App: f.app, Service: service, Replica: 1, ConfigHash: rand.Text(), Revision: 3},
		Config:   s, ImageID: img.ID,
	}
}

func (f fixture) create(spec workload.InstanceSpec) string {
	f.t.Helper()
	instance, err := f.Create(f.t.Context(), spec)
	must(f.t, err)
	return instance.ID
}

func (f fixture) run(spec workload.InstanceSpec) string {
	f.t.Helper()
	id := f.create(spec)
	must(f.t, f.Start(f.t.Context(), id))
	return id
}

func (f fixture) get(id string) workload.Instance {
	f.t.Helper()
	instance, err := f.Inspect(f.t.Context(), id)
	must(f.t, err)
	return instance
}

// wantRefusal checks that both Validate and Create reject spec.
func (f fixture) wantRefusal(spec workload.InstanceSpec, reason error, text string) {
	f.t.Helper()
	wantError(f.t, f.Validate(f.t.Context(), f.app, api.AppSpec{
		Services: map[string]api.Service{spec.Service: spec.Config}, Volumes: spec.Volumes, Networks: spec.Networks,
	}), reason, text)
	_, err := f.Create(f.t.Context(), spec)
	wantError(f.t, err, reason, text)
}

// cli runs the docker CLI and checks that its output contains want.
func (f fixture) cli(want string, args ...string) string {
	f.t.Helper()
	out, err := f.daemon.TryDocker(args...)
	if err != nil || !strings.Contains(out, want) {
		f.t.Fatalf("docker %s = %q, %v; want %q", args, out, err, want)
	}
	return out
}

func (f fixture) removeAll() {
	all, err := f.List(f.t.Context(), f.app)
	must(f.t, err)
	for _, instance := range all {
		must(f.t, f.Remove(f.t.Context(), instance.ID))
	}
	must(f.t, f.Cleanup(f.t.Context(), f.app))
	if left := f.cli("", "network", "ls", "--quiet", "--filter", "label=beckon.app="+f.app); left != "" {
		f.t.Errorf("networks after Cleanup = %q, want none", left)
	}
}

func testLifecycle(t *testing.T, f fixture) {
	ctx, ports := t.Context(), []api.Port{{Target: 80, Published: 8080}}
	spec := f.spec("web", api.Service{
		Command:    []string{"sh", "-c", "trap 'echo bye; exit 7' USR1; touch /ready; sleep 3600 & wait"},
		StopSignal: "SIGUSR1", StopGracePeriodS: new(60), Ports: ports,
	})
	replaced, id := f.create(spec), f.create(spec)
	wantError(t, f.Start(ctx, replaced), workload.ErrNotFound, "")
	if got := f.get(id); got.State != workload.Created || got.Exit != nil || got.Identity != spec.Identity {
		t.Errorf("new instance = %+v", got)
	}
	must(t, f.Start(ctx, id))
	must(t, f.Start(ctx, id))
	if all, err := f.List(ctx, f.app); len(all) != 1 || all[0].State != workload.Running || all[0].Health != "" {
		t.Errorf("List() = %+v, %v; want one running instance", all, err)
	}
	f.cli("box:1 beckon_lifecycle_web_1", "ps", "--format", "{{.Image}} {{.Names}}")
	if f.kind != engine.Podman {
		f.cli("max-size:10m", "inspect", "--format", "{{.HostConfig.LogConfig}}", id)
	}
	if all := f.cli("", "ps", "--all", "--quiet", "--no-trunc"); all != id {
		t.Errorf("containers = %q, want only the instance", all)
	}
	_, err := f.Create(ctx, spec)
	wantError(t, err, docker.NameInUse, "already running")
	wantError(t, f.Start(ctx, f.create(f.spec("other", api.Service{Ports: ports}))), workload.ErrPortInUse, "8080")

	f.cli("", "exec", id, "sh", "-c", "until test -e /ready; do sleep 0.1; done")
	f.cli("", "pause", id)
	if got := f.get(id); got.State != workload.Running || got.Health != api.Unhealthy {
		t.Errorf("paused instance = %+v, want running and unhealthy", got)
	}
	must(t, f.Stop(ctx, id))
	must(t, f.Stop(ctx, id))
	if got := f.get(id); got.State != workload.Exited || got.Exit.Code != 7 || !slices.Equal(got.Ports, ports) {
		t.Errorf("stopped instance = %+v, exit %+v; want code 7 and its ports", got, got.Exit)
	}
	if lines, err := f.Tail(ctx, id, 5); !slices.Equal(lines, []string{"bye"}) {
		t.Errorf("Tail() = %q, %v; want bye", lines, err)
	}
	must(t, f.Remove(ctx, id))
	must(t, f.Remove(ctx, id))
}

func testHealth(t *testing.T, f fixture) {
	for _, test := range [][]string{{"CMD", "cat", "/is ok"}, {"CMD-SHELL", "cat '/is ok' || exit 1"}} {
		id := f.run(f.spec("web", api.Service{HealthCheck: &api.HealthCheck{Test: test, IntervalMS: 200, Retries: 1}}))
		for _, want := range []api.InstanceHealth{api.Unhealthy, api.Healthy} {
			must(t, wait.Until(wait.Timeout, func() error {
				got := f.get(id)
				if got.Health != want || strings.Contains(got.HealthOutput, "/is ok") != (want == api.Unhealthy) {
					return fmt.Errorf("%s: health is %s (%s), want %s", test, got.Health, got.HealthOutput, want)
				}
				return nil
			}))
			f.cli("", "exec", id, "touch", "/is ok")
		}
	}
}

func testContainerName(t *testing.T, f fixture) {
	testenv.SkipUnlessFull(t)
	named := api.Service{Container: api.ContainerOptions{Name: "db"}}
	old, next := f.create(f.spec("db", named)), f.create(f.spec("db", named))
	for _, id := range []string{old, next, old} {
		must(t, f.Start(t.Context(), id))
		if name := f.get(id).Name; name != "db" {
			t.Errorf("name = %s, want db", name)
		}
		must(t, f.Stop(t.Context(), id))
	}
	err := f.Validate(t.Context(), "other", api.AppSpec{Services: map[string]api.Service{"db": named}})
	wantError(t, err, docker.NameInUse, "container_name")
}

func testVolumes(t *testing.T, f fixture) {
	ctx := t.Context()
	f.daemon.Import(engine.Image{Name: "db:1", Instructions: []string{"VOLUME /image /named"}})
	service := api.Service{Image: "db:1", Mounts: []api.Mount{
		{Type: api.MountVolume, Source: "data", Target: "/named"}, {Type: api.MountVolume, Target: "/anonymous"},
	}}
	id := f.run(f.spec("db", service))
	f.cli("", "exec", id, "sh", "-c", "printf x | tee /image/f /named/f /anonymous/f")
	f.removeAll()
	f.cli("xxx", "exec", f.run(f.spec("db", service)), "cat", "/image/f", "/named/f", "/anonymous/f")

	volumes, err := f.Volumes(ctx, true)
	must(t, err)
	var keys []string
	for _, v := range volumes {
		keys = append(keys, v.Key)
		if v.App != f.app || !v.InUse || v.SizeBytes == nil || *v.SizeBytes == 0 {
			t.Errorf("volume = %+v, want it in use and measured", v)
		}
	}
	// The key of an anonymous volume is SERVICE.REPLICA:PATH.
	if slices.Sort(keys); !slices.Equal(keys, []string{"data", "db.1:/anonymous", "db.1:/image"}) {
		t.Errorf("volume keys = %q", keys)
	}
	wantError(t, f.RemoveVolume(ctx, f.app, "data"), docker.Conflict, "")
	f.removeAll()
	wantError(t, f.RemoveVolume(ctx, "other", "data"), workload.ErrNotFound, "")
	must(t, f.RemoveVolume(ctx, f.app, "data"))

	// A spec without host access must not reuse an existing volume that points to a
	// host path.
	privileged := f.spec("db", service)
	privileged.Volumes = map[string]api.VolumeSpec{
		"data": {DriverOpts: map[string]string{"type": "none", "o": "bind", "device": t.TempDir()}},
	}
	f.create(privileged)
	f.create(privileged)
	f.wantRefusal(f.spec("db", service), docker.Conflict, "driver options")
}

// The driver must not remove volumes, networks or containers that it did not create,
// nor use such a volume or network unless the spec names it explicitly.
func testForeignResources(t *testing.T, f fixture) {
	const name = "beckon_foreign_default"
	spec := f.spec("web", api.Service{Mounts: []api.Mount{{Type: api.MountVolume, Source: "default", Target: "/v"}}})
	spec.Volumes = map[string]api.VolumeSpec{"default": {Name: name, External: true}}
	f.wantRefusal(spec, docker.Refused, "docker volume create")
	f.cli("", "volume", "create", name)
	spec.Volumes = nil
	f.wantRefusal(spec, docker.NameInUse, "volume "+name)
	spec.Volumes = map[string]api.VolumeSpec{"default": {Name: name}}
	f.removeAll()

	spec.Networks = map[string]api.NetworkSpec{"default": {Name: name, External: true}}
	f.wantRefusal(spec, docker.Refused, "docker network create")
	f.cli("", "network", "create", name)
	spec.Networks = nil
	f.wantRefusal(spec, docker.NameInUse, "network "+name)
	spec.Networks = map[string]api.NetworkSpec{"default": {Name: name}}

	// A container inherits the labels of its image, so one that is created from a
	// "docker commit" of an instance has Beckon's labels without being an instance.
	f.create(spec)
	f.daemon.Import(engine.Image{Name: "copy:1", Instructions: []string{
		`CMD ["true"]`, "LABEL beckon.namespace=beckon", "LABEL beckon.app=foreign",
		"LABEL beckon.image=" + spec.ImageID,
	}})
	lookalikeID := f.cli("", "create", "copy:1")
	must(t, f.Remove(t.Context(), lookalikeID))
	f.removeAll()
	wantError(t, f.RemoveVolume(t.Context(), f.app, "default"), workload.ErrNotFound, "")
	f.cli("", "rm", lookalikeID)
	f.cli("", "network", "rm", name)
}

// An instance keeps using the local image that its tag first resolved to, even after
// the tag moves and unused images are pruned.
func testLocalImagePin(t *testing.T, f fixture) {
	f.daemon.Import(engine.Image{Name: "local:1", Instructions: []string{"ENV VERSION=old"}})
	old := f.spec("web", api.Service{Image: "local:1"})
	f.daemon.Import(engine.Image{Name: "local:1", Instructions: []string{"ENV VERSION=new"}})
	f.cli("", "image", "prune", "--force")
	f.cli("VERSION=old", "exec", f.run(old), "env")
	f.cli("/local:1-", "ps", "--format", "{{.Image}}")

	current, err := f.EnsureImage(t.Context(), docker.ImageRequest{Reference: "local:1"})
	// Some image stores assign digests to local images, which makes them look pulled.
	hasDigest := strings.Contains(f.cli("", "image", "inspect", "--format", "{{.RepoDigests}}", "local:1"), "@")
	if err != nil || current.Pulled || (len(current.Warnings) > 0) != hasDigest {
		t.Errorf("EnsureImage(local) = %+v, %v; want a pull attempt: %t", current, err, hasDigest)
	}
	f.removeAll()
	must(t, f.RemoveImage(t.Context(), current.ID))
	must(t, f.RemoveImage(t.Context(), old.ImageID))
	f.cli("VERSION=new", "image", "inspect", "local:1")
	_, err = f.EnsureImage(t.Context(), docker.ImageRequest{
		Reference: "local:1", Pin: api.NodeImage{ID: old.ImageID}, Exact: true,
	})
	wantError(t, err, docker.ImageUnknown, "load it again")
}

func testNetworks(t *testing.T, f fixture) {
	ctx, ids := t.Context(), make([]string, 3)
	var wg sync.WaitGroup
	for i, spec := range []workload.InstanceSpec{
		f.spec("web", api.Service{Networks: map[string]api.NetworkAttachment{
			"a": {}, "b": {Aliases: []string{"www"}},
		}}),
		f.spec("one", api.Service{Networks: map[string]api.NetworkAttachment{"a": {}}}),
		f.spec("two", api.Service{Networks: map[string]api.NetworkAttachment{"b": {}}}),
	} {
		wg.Go(func() {
			instance, err := f.Create(ctx, spec)
			if ids[i] = instance.ID; err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	startAndResolve := func() {
		t.Helper()
		for _, id := range ids {
			must(t, f.Start(ctx, id))
		}
		f.cli("", "exec", ids[1], "nslookup", "-type=a", "web.")
		f.cli("", "exec", ids[2], "nslookup", "-type=a", "www.")
	}
	must(t, f.Cleanup(ctx, f.app))
	f.cli("", "network", "disconnect", "beckon_networks_b", ids[0]) // as after a crash in Create
	startAndResolve()
	if f.kind == engine.Podman {
		return // Podman does not delete the networks of stopped containers.
	}
	for _, id := range ids {
		must(t, f.Stop(ctx, id))
	}
	f.cli("", "network", "rm", "beckon_networks_a", "beckon_networks_b")
	startAndResolve()
}

func testNetworkChange(t *testing.T, f fixture) {
	testenv.SkipUnlessFull(t)
	spec := func(service, key, cidr, addr string) workload.InstanceSpec {
		s := f.spec(service, api.Service{Networks: map[string]api.NetworkAttachment{key: {IPv4Address: addr}}})
		s.Networks = map[string]api.NetworkSpec{key: {Subnets: []api.Subnet{{CIDR: cidr}}}}
		return s
	}
	old := f.run(spec("web", "a", "10.99.0.0/24", "10.99.0.10"))
	peer := f.run(spec("db", "a", "10.99.0.0/24", "10.99.0.11"))
	for _, key := range []string{"a", "renamed"} {
		must(t, f.Stop(t.Context(), old))
		next := f.run(spec("web", key, "10.99.0.0/16", "10.99.7.10"))
		f.cli("10.99.7.10/16", "exec", next, "ip", "addr")

		// The deploy fails and the previous revision is restored.
		must(t, f.Remove(t.Context(), next))
		must(t, f.Start(t.Context(), old))
		f.cli("10.99.0.10/24", "exec", old, "ip", "addr")
		f.cli("10.99.0.11/24", "exec", peer, "ip", "addr")
	}

	f.cli("", "network", "create", "--subnet", "10.98.0.0/24", "taken")
	_, err := f.Create(t.Context(), spec("new", "a", "10.98.0.0/24", ""))
	wantError(t, err, docker.Refused, "create network")
	must(t, f.Cleanup(t.Context(), f.app))
	f.cli("10.99.0.11/24", "exec", peer, "ip", "addr")
}

func testEngineRestart(t *testing.T, f fixture) {
	testenv.SkipUnlessFull(t)
	if f.kind == engine.Podman {
		t.Skip("Podman has no daemon that runs containers")
	}
	ctx := t.Context()
	stopped := f.run(f.spec("stopped", api.Service{Restart: api.RestartOnFailure}))
	resumed := f.run(f.spec("resumed", api.Service{Restart: api.RestartAlways}))
	must(t, errors.Join(f.Stop(ctx, stopped), f.Stop(ctx, resumed), f.Start(ctx, resumed)))
	before, err := f.Info(ctx)
	must(t, err)
	if again, err := f.Info(ctx); again != before {
		t.Errorf("Info() = %+v, %v; want %+v", again, err, before)
	}
	f.daemon.Stop()
	_, err = f.Info(ctx)
	wantError(t, err, workload.ErrUnavailable, "")
	f.daemon.Start()
	if after, err := f.Info(ctx); err != nil || after.BootID == before.BootID {
		t.Errorf("Info() after a restart = %+v, %v; want a new boot ID", after, err)
	}
	if a, b := f.get(stopped).State, f.get(resumed).State; a != workload.Exited || b != workload.Running {
		t.Errorf("states after a restart = %s, %s; want exited, running", a, b)
	}
}

func testExhaustedAddressPools(t *testing.T, f fixture) {
	testenv.SkipUnlessFull(t)
	if f.kind == engine.Podman {
		t.Skip("Podman's pools hold thousands of networks")
	}
	for i, subnet := range []string{
		"172.18.0.0/15", "172.20.0.0/14", "172.24.0.0/13", "192.168.0.0/16", "10.213.0.0/24",
	} {
		f.cli("", "network", "create", "--subnet", subnet, fmt.Sprint("filler", i))
	}
	f.cli("inet 10.213.", "exec", f.run(f.spec("web", api.Service{})), "ip", "addr")
}
