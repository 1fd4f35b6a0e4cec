package ingress

import (
	"cmp"
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/api"
)

// report returns the current status. ok is false until a routing table from
// the server has been applied.
func (m *Manager) report() (report api.IngressReport, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	report = m.status
	report.Routes = slices.Clone(m.loaded.rejected)
	for _, r := range m.loaded.routes {
		pool, deployed := m.pools[r.App][upstream.BackendOf(r)]
		status := newRouteStatus(r, api.RouteActive, "")
		switch {
		case r.Redirect != "":
		case m.serving.mesh.Gateway:
			s := m.gateway.Status(upstream.BackendOf(r))
			status = newRouteStatus(r, s.State, s.Message)
			status.Upstreams = s.Upstreams
		case len(pool.Endpoints) > 0:
			status.Upstreams = len(pool.Endpoints)
		case !deployed:
			status = newRouteStatus(r, api.RoutePending, "waiting for the app")
		default:
			status = newRouteStatus(r, api.RouteUnavailable, cmp.Or(pool.Message, "the service has no instances"))
		}
		report.Routes = append(report.Routes, status)
	}
	return report, m.statusSeq != 0
}

// Reporter sends the status of routes and certificates to the server.
type Reporter struct {
	manager  *Manager
	client   *serverclient.Client
	runner   *loop.Runner
	throttle loop.Throttle
}

// NewReporter returns a Reporter. A Manager can have only one.
func NewReporter(m *Manager, c *serverclient.Client, runner *loop.Runner) *Reporter {
	return &Reporter{manager: m, client: c, runner: runner}
}

// Run reports each change until ctx is done or the node is revoked.
func (r *Reporter) Run(ctx context.Context) error {
	return r.runner.Run(ctx, "ingress", r.manager.changed, func(ctx context.Context) (time.Duration, error) {
		if report, ok := r.manager.report(); ok {
			if _, err := serverclient.Call(ctx, r.client, api.PostIngressReport, limitSize(report), 0); err != nil {
				return 0, err
			}
			if !reflect.DeepEqual(r.manager.reportedHealth.Swap(report.Health), report.Health) {
				r.manager.cfg.Heartbeat.Notify()
			}
			r.throttle.Wait(ctx)
		}
		return time.Hour, nil
	})
}

// limitSize makes a report fit in a request. It first shortens the messages. If that
// is not enough, it drops routes and certificates, which the server then shows as pending.
func limitSize(r api.IngressReport) api.IngressReport {
	fits := func() bool {
		data, _ := json.Marshal(r) // serverclient.Call reports an encoding error
		return len(data) < api.MaxBody
	}
	if fits() {
		return r
	}
	const shortMessage = 100
	r.Certificates = slices.Clone(r.Certificates)
	for i, c := range r.Certificates {
		r.Certificates[i].Error = api.Truncate(c.Error, shortMessage)
	}
	for i, route := range r.Routes {
		r.Routes[i].Message = api.Truncate(route.Message, shortMessage)
	}
	for len(r.Routes) > 0 && !fits() {
		r.Routes, r.Certificates = r.Routes[:len(r.Routes)*9/10], r.Certificates[:len(r.Certificates)*9/10]
	}
	return r
}
