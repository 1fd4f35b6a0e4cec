package process

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/beckon-fleet/beckon/agent/internal/archive"
	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// Runtime implements [workload.Runtime] for services that run an archive.
type Runtime struct{ driver *Driver }

var _ workload.Runtime = (*Runtime)(nil)

// NewRuntime returns a Runtime that manages the instances of d.
func NewRuntime(d *Driver) *Runtime { return &Runtime{driver: d} }

// Info reports the kernel version as the runtime's version. The runtime is always
// available.
func (r *Runtime) Info(context.Context) (workload.Info, error) {
	bootID, _ := hostinfo.Uptime()
	return workload.Info{Version: kernelVersion(), Health: api.RuntimeHealth{Available: true}, BootID: bootID}, nil
}

// List returns the instances of an app, or of all apps if app is empty. If an
// instance's spec is corrupt, its identity contains only the app.
func (r *Runtime) List(_ context.Context, app string) (all []workload.Instance, err error) {
	processes, err := r.driver.List(app)
	for _, p := range processes {
		all = append(all, p.instance())
	}
	return all, err
}

// Inspect returns the state of an instance, or [workload.ErrNotFound].
func (r *Runtime) Inspect(_ context.Context, id string) (workload.Instance, error) {
	p, found, err := r.driver.Inspect(id)
	if err == nil && !found {
		err = fmt.Errorf("instance %s: %w", id, workload.ErrNotFound)
	}
	if err != nil {
		return workload.Instance{}, err
	}
	return p.instance(), nil
}

func (p Process) instance() workload.Instance {
	inst := workload.Instance{
		Identity: p.Identity, ID: p.ID, Name: fmt.Sprintf("%s_%s_%d", p.App, p.Service, p.Replica),
		Runtime: api.RuntimeProcess, Ports: p.Ports, State: workload.State(p.State),
		Restarts: p.Restarts, StartedAt: p.StartedAt, Exit: (*workload.Exit)(p.Exit),
		Error: p.StartError, PID: p.PID, MemLimitBytes: p.MemLimit, Warnings: p.Warnings,
	}
	switch {
	case p.State == Starting:
		// The recorded exit status, error and restart count belong to an earlier run,
		// so clear them. Reporting Created is safe: if the caller then calls Start, it
		// waits for the supervisor that is already starting.
		inst.State, inst.Exit, inst.Error, inst.Restarts = workload.Created, nil, "", 0
	case p.Lost && !p.Stopped:
		inst.Error = cmp.Or(inst.Error, "the process lost its supervisor")
	}
	return inst
}

// Validate checks that every service can run as a process on this node.
func (r *Runtime) Validate(_ context.Context, _ string, app api.AppSpec) error {
	for _, name := range app.ServiceNames() {
		if _, err := newSpec(app.Services[name]); err != nil {
			return fmt.Errorf("service %s: %w", name, err)
		}
	}
	return nil
}

// Create extracts the archive into a new instance without starting it.
func (r *Runtime) Create(ctx context.Context, in workload.InstanceSpec) (workload.Instance, error) {
	s, err := newSpec(in.Config)
	if err != nil {
		return workload.Instance{}, err
	}
	// The ID is used to find the instance's processes and cgroups, so it must be
	// unique on the host.
	s.Identity, s.ID = in.Identity, strings.ToLower(rand.Text())
	err = r.driver.Create(s, func(root string, owner *Owner) error {
		limits, err := archive.DefaultLimits(root, in.Config.Archive.SizeBytes)
		if err == nil {
			err = archive.Unpack(ctx, in.Archive, root, limits, (*archive.Owner)(owner))
		}
		if err != nil {
			return fmt.Errorf("unpack archive %s: %w", in.Config.Archive.FileID, err)
		}
		return nil
	})
	if err != nil {
		return workload.Instance{}, err
	}
	return r.Inspect(ctx, s.ID)
}

// newSpec converts a service to a Spec that has no identity yet.
func newSpec(service api.Service) (Spec, error) {
	if service.Archive == nil || len(service.Command) == 0 {
		return Spec{}, errors.New("a process needs an archive and a command")
	}
	signal, err := parseSignal(cmp.Or(service.StopSignal, "SIGTERM"))
	if err != nil {
		return Spec{}, err
	}
	resources := service.Resources
	s := Spec{
		Command: service.Command, Env: environment(service), Ports: service.Ports,
		Limits:  Limits{CPUCores: resources.CPUCores, MemBytes: resources.MemBytes, Pids: resources.Pids},
		Restart: Never, MaxRestarts: service.MaxRestarts,
		StopSignal: signal, StopGracePeriod: service.StopGracePeriod(),
	}
	switch service.Restart {
	case api.RestartAlways, api.RestartUnlessStopped:
		s.Restart = Always
	case api.RestartOnFailure:
		s.Restart = OnFailure
	}
	return s, nil
}

// parseSignal accepts a number, or a name with or without the SIG prefix.
func parseSignal(name string) (syscall.Signal, error) {
	if n, err := strconv.Atoi(name); err == nil && n >= 1 && n <= 64 {
		return syscall.Signal(n), nil
	}
	if signal := unix.SignalNum("SIG" + strings.TrimPrefix(strings.ToUpper(name), "SIG")); signal != 0 {
		return signal, nil
	}
	return 0, fmt.Errorf("unknown stop signal %q (example: SIGINT)", name)
}

// environment returns a service's variables, followed by HOST and PORT, which
// tell it where to listen.
func environment(service api.Service) (env []string) {
	for _, name := range slices.Sorted(maps.Keys(service.Env)) {
		env = append(env, name+"="+service.Env[name])
	}
	for _, p := range service.Ports { // a valid spec has at most one
		env = append(env, "HOST="+cmp.Or(p.HostIP, "0.0.0.0"), "PORT="+strconv.Itoa(p.Published))
	}
	return env
}

// Start calls [Driver.Start].
func (r *Runtime) Start(ctx context.Context, id string) error { return r.driver.Start(ctx, id) }

// Stop calls [Driver.Stop].
func (r *Runtime) Stop(ctx context.Context, id string) error { return r.driver.Stop(ctx, id) }

// Remove calls [Driver.Remove].
func (r *Runtime) Remove(ctx context.Context, id string) error { return r.driver.Remove(ctx, id) }

// Cleanup does nothing, because an app's instances share only their data.
func (r *Runtime) Cleanup(context.Context, string) error { return nil }

// Dial connects to the address at which a target port is published. Any other
// port is dialed on the loopback interface.
func (r *Runtime) Dial(ctx context.Context, id string, port int) (net.Conn, error) {
	inst, err := r.Inspect(ctx, id)
	if err != nil {
		return nil, err
	}
	if inst.State != workload.Running {
		return nil, fmt.Errorf("instance %s is not running", inst.Name)
	}
	host := "127.0.0.1"
	for _, p := range inst.Ports {
		if p.Target == port && p.Protocol != "udp" {
			host, port = cmp.Or(p.HostIP, host), p.Published
			break
		}
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(port)))
}

// Tail returns up to n of an instance's most recent log lines, oldest first.
func (r *Runtime) Tail(_ context.Context, id string, n int) (texts []string, err error) {
	lines, err := r.driver.Tail(id, n)
	for _, l := range lines {
		texts = append(texts, l.Line)
	}
	return texts, err
}

// Usage measures running instances, including their child processes.
func (r *Runtime) Usage(_ context.Context, instances []workload.Instance) map[string]workload.Usage {
	var pids []int
	for _, inst := range instances {
		pids = append(pids, inst.PID)
	}
	byPID, byID := r.driver.Usage(pids), map[string]workload.Usage{}
	for _, inst := range instances {
		if u, ok := byPID[inst.PID]; ok {
			byID[inst.ID] = workload.Usage{CPU: u.CPU, MemBytes: u.MemBytes}
		}
	}
	return byID
}
