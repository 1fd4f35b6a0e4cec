package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/plan"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// fakeRuntime simulates a container engine in fake time. These environment
// variables control the behavior of an instance:
//
//	EXIT     exit with this code after LIFE (default 1s)
//	HEALTH   health check result, two seconds after the start
//	CLOSED   refuse connections
//	LOG      log output
type fakeRuntime struct {
	t         *testing.T
	tailDelay time.Duration

	mu        sync.Mutex
	instances map[string]*fakeInstance
	volumes   map[api.VolumeStatus]bool
	images    map[string]bool
	changes   []string // such as "start web.1@2", where 2 is the revision
	created   int
	boots     int
	down      error  // returned by every call
	hang      string // name of a call that blocks, or "*"
	points    int    // crash points passed: one before and one after each call
	crashAt   int    // call crash when points reaches this value
	crash     func()
}

type fakeInstance struct {
	workload.Instance
	config api.Service
}

func newFakeRuntime(t *testing.T) *fakeRuntime {
	return &fakeRuntime{
		t: t, instances: map[string]*fakeInstance{}, volumes: map[api.VolumeStatus]bool{}, images: map[string]bool{},
	}
}

func (i *fakeInstance) label() string {
	return fmt.Sprintf("%s.%d@%d", i.Service, i.Replica, i.Revision)
}

func (i *fakeInstance) up() bool { return plan.Instance{Instance: i.Instance}.Up() }

func (i *fakeInstance) exit(code int) {
	i.State, i.Exit = workload.Exited, &workload.Exit{Code: code, OOM: code == 137, At: time.Now()}
}

func (i *fakeInstance) advance() {
	env := i.config.Env
	if i.State == workload.Restarting && time.Since(i.Exit.At) >= time.Second {
		i.State, i.StartedAt, i.Exit, i.Restarts = workload.Running, time.Now(), nil, i.Restarts+1
	}
	if i.State != workload.Running {
		return
	}
	if i.Health = api.InstanceHealth(env["HEALTH"]); i.Health != "" && time.Since(i.StartedAt) < 2*time.Second {
		i.Health = api.HealthStarting
	}
	life, _ := time.ParseDuration(cmp.Or(env["LIFE"], "1s"))
	if code, err := strconv.Atoi(env["EXIT"]); err == nil && time.Since(i.StartedAt) >= life {
		if i.exit(code); i.config.Restart == api.RestartAlways {
			i.State = workload.Restarting
		}
	}
}

// withLock locks the runtime, advances its instances to the current time and calls
// fn.
func (r *fakeRuntime) withLock(fn func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, inst := range r.instances {
		inst.advance()
	}
	fn()
}

// forEachInstance calls fn for the instances of a service, or for all instances if
// service is empty.
func (r *fakeRuntime) forEachInstance(service string, fn func(*fakeInstance)) {
	r.withLock(func() {
		for _, inst := range r.instances {
			if service == "" || inst.Service == service {
				fn(inst)
			}
		}
	})
}

func (r *fakeRuntime) call(ctx context.Context, name string, fn func() error) (err error) {
	var hang bool
	if r.withLock(func() { hang = r.hang == name || r.hang == "*" }); hang {
		<-ctx.Done()
	}
	crashPoint := func() error {
		if r.points++; r.points == r.crashAt {
			r.crash()
		}
		return cmp.Or(ctx.Err(), r.down)
	}
	r.withLock(func() {
		if err = crashPoint(); err == nil {
			err = fn()
			err = cmp.Or(crashPoint(), err)
		}
	})
	return err
}

func (r *fakeRuntime) callOn(ctx context.Context, name, id string, fn func(*fakeInstance) error) error {
	return r.call(ctx, name, func() error {
		if r.instances[id] == nil {
			return workload.ErrNotFound
		}
		return fn(r.instances[id])
	})
}

func (r *fakeRuntime) Info(ctx context.Context) (info workload.Info, err error) {
	err = r.call(ctx, "info", func() error {
		info = workload.Info{Version: "1", Health: api.RuntimeHealth{Available: true}, BootID: fmt.Sprint(r.boots)}
		return nil
	})
	return info, err
}

func (r *fakeRuntime) List(ctx context.Context, app string) (all []workload.Instance, err error) {
	err = r.call(ctx, "list", func() error {
		for _, inst := range r.instances {
			if app == "" || inst.App == app {
				all = append(all, inst.Instance)
			}
		}
		return nil
	})
	slices.SortFunc(all, compareInstances)
	return all, err
}

func (r *fakeRuntime) Inspect(ctx context.Context, id string) (inst workload.Instance, err error) {
	err = r.callOn(ctx, "inspect", id, func(i *fakeInstance) error { inst = i.Instance; return nil })
	return inst, err
}

func (r *fakeRuntime) Create(ctx context.Context, spec workload.InstanceSpec) (inst workload.Instance, err error) {
	err = r.call(ctx, "create", func() error {
		r.created++
		inst = workload.Instance{
			Identity: spec.Identity, ID: fmt.Sprint(spec.Service, r.created), Runtime: api.RuntimeDocker,
			Ports: spec.Config.Ports, State: workload.Created,
		}
		if spec.Archive != nil {
			inst.Runtime = api.RuntimeProcess
		} else if !r.images[spec.ImageID] {
			return errors.New("no such image")
		}
		r.instances[inst.ID] = &fakeInstance{inst, spec.Config}
		for _, m := range spec.Config.Mounts {
			r.volumes[api.VolumeStatus{App: spec.App, Key: m.Source, Location: m.Source}] = true
		}
		return nil
	})
	return inst, err
}

func (r *fakeRuntime) Start(ctx context.Context, id string) error {
	return r.callOn(ctx, "start", id, func(inst *fakeInstance) error {
		if inst.up() {
			return nil
		}
		for _, other := range r.instances {
			sameVolume := len(inst.config.Mounts) > 0 && reflect.DeepEqual(inst.config.Mounts, other.config.Mounts)
			samePort := len(inst.Ports) > 0 && slices.Equal(inst.Ports, other.Ports)
			if other.up() && other.App == inst.App && (sameVolume || samePort) {
				r.t.Errorf("%s started while %s had its volume or port", inst.label(), other.label())
			}
		}
		inst.State, inst.StartedAt, inst.Exit, inst.Restarts = workload.Running, time.Now(), nil, 0
		r.changes = append(r.changes, "start "+inst.label())
		return nil
	})
}

func (r *fakeRuntime) Stop(ctx context.Context, id string) error {
	retry.Sleep(ctx, 150*time.Millisecond)
	return r.callOn(ctx, "stop", id, func(inst *fakeInstance) error {
		if inst.up() {
			inst.exit(0)
			r.changes = append(r.changes, "stop "+inst.label())
		}
		return nil
	})
}

func (r *fakeRuntime) Remove(ctx context.Context, id string) error {
	return r.call(ctx, "remove", func() error { delete(r.instances, id); return nil })
}

func (r *fakeRuntime) Validate(ctx context.Context, _ string, _ api.AppSpec) error {
	return r.call(ctx, "validate", func() error { return nil })
}

func (r *fakeRuntime) Cleanup(ctx context.Context, _ string) error {
	return r.call(ctx, "cleanup", func() error { return nil })
}

func (r *fakeRuntime) Dial(ctx context.Context, id string, _ int) (net.Conn, error) {
	conn, _ := net.Pipe()
	return conn, r.callOn(ctx, "dial", id, func(inst *fakeInstance) error {
		if inst.config.Env["CLOSED"] != "" {
			return syscall.ECONNREFUSED
		}
		return nil
	})
}

func (r *fakeRuntime) Tail(ctx context.Context, id string, _ int) (lines []string, err error) {
	time.Sleep(r.tailDelay)
	err = r.callOn(ctx, "tail", id, func(inst *fakeInstance) error {
		lines = strings.Split(inst.config.Env["LOG"], "\n")
		return nil
	})
	return lines, err
}

func (r *fakeRuntime) Usage(_ context.Context, instances []workload.Instance) map[string]workload.Usage {
	usage := map[string]workload.Usage{}
	for _, inst := range instances {
		usage[inst.ID] = workload.Usage{CPU: time.Since(inst.StartedAt) / 2, MemBytes: int64(len(inst.Service))}
	}
	return usage
}

func (r *fakeRuntime) Volumes(ctx context.Context, withSizes bool) (all []api.VolumeStatus, err error) {
	err = r.call(ctx, "volumes", func() error {
		for v := range r.volumes {
			if withSizes {
				v.SizeBytes = new(int64(42))
			}
			all = append(all, v)
		}
		return nil
	})
	return all, err
}

func (r *fakeRuntime) RemoveVolume(ctx context.Context, app, key string) error {
	return r.call(ctx, "remove volume", func() error {
		delete(r.volumes, api.VolumeStatus{App: app, Key: key, Location: key})
		return nil
	})
}

func (r *fakeRuntime) EnsureImage(ctx context.Context, req docker.ImageRequest) (image docker.Image, err error) {
	image.ID = cmp.Or(req.Pin.ID, req.Reference)
	return image, r.call(ctx, "pull", func() error {
		if req.Reference == "missing" {
			return errors.New("image not found")
		}
		r.images[image.ID] = true
		return nil
	})
}

func (r *fakeRuntime) EvictImage(ctx context.Context, id string) error { return r.RemoveImage(ctx, id) }

func (r *fakeRuntime) RemoveImage(ctx context.Context, id string) error {
	return r.call(ctx, "remove image", func() error { delete(r.images, id); return nil })
}
