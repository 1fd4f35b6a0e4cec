package app

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/plan"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// Default drain timeouts. The first applies to an old instance after a successful
	// deploy has replaced it. The second applies otherwise, as in a stop-first update
	// or a rollback. It is shorter because no replacement may be serving yet, in which
	// case new requests wait during the drain.
	replacedDrainTimeout = 30 * time.Second
	inPlaceDrainTimeout  = 5 * time.Second
	// routableTimeout is how long a ready revision waits for its routed ports to open
	// and its uploaded certificates to arrive.
	routableTimeout = 10 * time.Second
)

// Ingress controls the reverse proxy that routes HTTP requests to instances. The
// ingress package implements and documents the methods. While Enabled returns false,
// the only other method that is called is SetRoutes.
type Ingress interface {
	Enabled() bool
	SetRoutes(app string, routes []api.AppRoute, aliases ...upstream.Backend)
	CheckRoutes(ctx context.Context, routes []api.AppRoute) error
	SetPools(ctx context.Context, app string, pools map[upstream.Backend]upstream.Pool, instanceIDs []string) error
	Drain(ctx context.Context, app, instanceID string, timeout time.Duration) (remaining int)
	Apply(ctx context.Context, app string) (problems []string)
}

// routing holds the addresses at which a worker's instances can be reached.
type routing struct {
	mu        sync.Mutex // held from reading the desired state until traffic has switched
	observed  plan.Observed
	endpoints map[endpointKey]upstream.Endpoint
	failing   bool // the last switchTraffic call in updateTraffic failed
}

// An endpointKey is the cache key for the address of an instance's port. It changes
// when the instance restarts or its IP addresses change.
type endpointKey struct {
	runID, addresses string
	port             int
}

func (w *worker) currentRoutes() []api.AppRoute {
	if rev := w.state().Current; rev != nil {
		return rev.Spec.Routes(w.name)
	}
	return nil
}

func (w *worker) backend(p desired.ServicePort) upstream.Backend {
	return upstream.Backend{App: w.name, Service: p.Service, Port: p.Port}
}

// aliasBackends returns the backends that the app's routes no longer use, but that
// mesh gateways may still send requests to. See [desired.Alias].
func (w *worker) aliasBackends() (backends []upstream.Backend) {
	for _, alias := range w.state().Aliases {
		backends = append(backends, w.backend(alias.From))
	}
	return backends
}

// updateTraffic records the latest observed state of the app's instances and updates
// the proxy's routes and endpoints to match.
func (w *worker) updateTraffic(ctx context.Context, observed plan.Observed) {
	r := &w.routing
	r.mu.Lock()
	defer r.mu.Unlock()
	r.observed = observed
	runs := map[string]bool{}
	for _, inst := range observed.Instances {
		runs[desired.RunID(inst.Instance)] = true
	}
	maps.DeleteFunc(r.endpoints, func(key endpointKey, _ upstream.Endpoint) bool { return !runs[key.runID] })
	err := w.switchTraffic(ctx)
	if err != nil && !r.failing && ctx.Err() == nil {
		w.reportWarning("app_routing_failed", "failed to update routes; will retry: "+err.Error())
	}
	r.failing = err != nil
}

// switchTraffic sends the requests for the current revision's routes to the
// instances that can serve them. The caller must hold w.routing.mu.
func (w *worker) switchTraffic(ctx context.Context) error {
	ingress, routes := w.m.cfg.Ingress, w.currentRoutes()
	if ingress.Enabled() {
		pools := map[upstream.Backend]upstream.Pool{}
		for _, route := range routes {
			backend := upstream.BackendOf(route)
			if _, done := pools[backend]; done || route.Redirect != "" {
				continue
			}
			pool, err := w.pool(ctx, backend)
			if err != nil {
				return err
			}
			pools[backend] = pool
		}
		for _, alias := range w.state().Aliases {
			pools[w.backend(alias.From)] = pools[w.backend(alias.To)]
		}
		var ids []string
		for _, inst := range w.routing.observed.Instances {
			ids = append(ids, inst.ID)
		}
		if err := ingress.SetPools(ctx, w.name, pools, ids); err != nil {
			return err
		}
	}
	ingress.SetRoutes(w.name, routes, w.aliasBackends()...)
	return nil
}

// pool returns the endpoints of a backend, or an error if they are unknown.
func (w *worker) pool(ctx context.Context, b upstream.Backend) (upstream.Pool, error) {
	traffic := plan.RouteTraffic(w.state(), b.Service, w.routing.observed)
	pool := upstream.Pool{Starting: traffic.Starting, Message: traffic.Message}
	for _, inst := range traffic.Instances {
		switch endpoint, err := w.endpoint(ctx, inst.Instance, b.Port); {
		case err == nil:
			pool.Endpoints = append(pool.Endpoints, endpoint)
		case isTransient(err) || ctx.Err() != nil:
			return pool, err
		default: // an instance that has just restarted may not be listening yet
			pool.Message, pool.Starting = err.Error(), pool.Starting || inst.Uptime < time.Minute
		}
	}
	pool.Message = w.sanitize(pool.Message)
	return pool, nil
}

// endpoint finds the address of a port by connecting to it. The proxy is on the
// same network as the agent, so this selects an address that it can reach.
func (w *worker) endpoint(ctx context.Context, inst workload.Instance, port int) (upstream.Endpoint, error) {
	key := endpointKey{desired.RunID(inst), inst.Addresses, port}
	e, ok := w.routing.endpoints[key]
	if ok {
		return e, nil
	}
	if inst.Runtime == api.RuntimeDocker {
		e.PID = upstream.VisiblePID(inst.ID, inst.PID)
	}
	conn, err := w.runtime(inst.Runtime).Dial(ctx, inst.ID, port)
	if err != nil {
		return e, fmt.Errorf("%s.%d: routed port %d is unreachable: %w", inst.Service, inst.Replica, port, err)
	}
	defer conn.Close()
	e.InstanceID, e.Address = inst.ID, conn.RemoteAddr().String()
	w.routing.endpoints[key] = e
	return e, nil
}

// waitUntilRoutable waits until traffic can switch to a revision that is ready.
func (w *worker) waitUntilRoutable(ctx context.Context, rev *desired.Revision) error {
	for start := time.Now(); w.m.cfg.Ingress.Enabled(); retry.Sleep(ctx, 5*pollInterval) {
		if err := w.checkRoutable(ctx, rev); err == nil || ctx.Err() != nil || time.Since(start) > routableTimeout {
			return err
		}
	}
	return nil
}

func (w *worker) checkRoutable(ctx context.Context, rev *desired.Revision) error {
	old, next := w.currentRoutes(), rev.Spec.Routes(w.name)
	if len(old) > 0 && len(next) > 0 && !slices.Equal(old, next) {
		if err := w.m.cfg.Ingress.CheckRoutes(ctx, next); err != nil {
			return fmt.Errorf("cannot change routes: %w", err)
		}
	}
	w.routing.mu.Lock()
	defer w.routing.mu.Unlock()
	for _, slot := range rev.Slots {
		inst, _ := w.routing.observed.Find(slot)
		// The readiness probe may have checked a different port than the routed ones.
		for _, port := range rev.Spec.Services[slot.Service].RoutedPorts() {
			if slot.Stopped {
				break
			}
			if _, err := w.endpoint(ctx, inst.Instance, port); err != nil {
				return err
			}
		}
	}
	return nil
}

// warnAboutImageVolumes adds a warning for each service that is updated stop-first
// because its image declares a volume. The server cannot predict this, because it does
// not inspect images.
func warnAboutImageVolumes(current, rev *desired.Revision) {
	for _, slot := range rev.Slots {
		replaced := slot.Replica == 1 && current.Slot(slot.Identity()) == nil
		if replaced && rev.Spec.Services[slot.Service].EffectiveUpdateOrder() == api.StartFirst &&
			!plan.StartsFirst(desired.App{Current: current, Pending: rev}, slot) {
			rev.Warnings = append(rev.Warnings, "service "+slot.Service+" was updated stop-first because its image "+
				"declares a volume; set deploy.update_config.order to choose")
		}
	}
}

// drain stops sending requests to an instance that is marked for stopping, and waits
// for its requests to finish. It returns an error if the instance must keep running.
func (w *worker) drain(ctx context.Context, inst workload.Instance) error {
	state := w.state()
	if !w.m.cfg.Ingress.Enabled() || state.Current == nil {
		return nil
	}
	w.routing.mu.Lock()
	err := w.switchTraffic(ctx)
	w.routing.mu.Unlock()
	timeout := inPlaceDrainTimeout
	if state.Current.Slot(inst.Identity) == nil && state.Failure == nil && !state.Removing {
		if err != nil {
			return fmt.Errorf("switch traffic: %w (%w)", err, workload.ErrUnavailable)
		}
		timeout = replacedDrainTimeout
	}
	next, current := state.Target().Spec.Services[inst.Service], state.Current.Spec.Services[inst.Service]
	if seconds := cmp.Or(next.DrainTimeoutS, current.DrainTimeoutS); seconds != nil {
		timeout = time.Duration(*seconds) * time.Second
	}
	if n := w.m.cfg.Ingress.Drain(ctx, w.name, inst.ID, timeout); n > 0 && ctx.Err() == nil {
		w.reportWarning("app_drain_timeout", fmt.Sprintf(
			"stopping %s.%d after %s with requests or streams still open: %d",
			inst.Service, inst.Replica, timeout, n))
	}
	return ctx.Err()
}

// applyRoutes waits until the current revision's routes are loaded, and returns
// warnings about those that are not served.
func (w *worker) applyRoutes(ctx context.Context) []string {
	if !w.m.cfg.Ingress.Enabled() || len(w.currentRoutes()) == 0 {
		return nil
	}
	return w.m.cfg.Ingress.Apply(ctx, w.name)
}
