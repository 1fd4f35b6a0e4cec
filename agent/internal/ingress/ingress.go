// Package ingress serves the routes of the node's apps through Caddy.
//
// Reloading Caddy can drop requests, so it is reloaded only when the routes or
// settings change. A deploy moves traffic by replacing the upstream files, from which
// Caddy reads instance addresses (see package upstream).
//
// The server sends each node a signed routing table ([state.Routes], the "routes
// document" of PROTOCOL.md) with its ingress settings, routes and certificates.
//
// In the mesh, Caddy also has a listener for the requests that gateways forward,
// even if ingress is disabled. See PROTOCOL.md, "Ingress" and "Routing over the mesh".
package ingress

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/caddy"
	"github.com/beckon-fleet/beckon/agent/internal/gateway"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/meshprobe"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

const drainPollInterval = 100 * time.Millisecond

// Config holds the dependencies of a [Manager]. All fields are required.
type Config struct {
	Dir       caddy.RuntimeDir
	Launcher  *caddy.Launcher
	Node      TierSource
	Heartbeat loop.Signal // notified when the health changes
	Log       *slog.Logger
}

// TierSource provides the node's privilege level, or nil if it is unrestricted.
type TierSource interface{ Tier() *int }

// Manager keeps Caddy running with the node's routes. It is safe for concurrent
// use.
type Manager struct {
	cfg         Config
	admin       *caddy.Admin
	traffic     trafficCounter
	gateway     *gateway.Gateway // has no nodes or backends unless the node is a gateway
	probeServer *meshprobe.Server
	wakeup      loop.Signal
	changed     loop.Signal // wakes the Reporter

	reportedHealth atomic.Pointer[api.IngressHealth]

	reconcileMu sync.Mutex // guards the fields below and the launcher
	lastContact time.Time
	certs       certMonitor

	loadMu      sync.Mutex // serializes loads and guards the fields below
	rendered    *renderedConfig
	savedDigest string // digest of the configuration on disk

	mu          sync.Mutex // guards the fields below and the upstream files
	serverTable state.Routes
	mesh        MeshNetwork
	routes      map[string][]api.AppRoute                     // by app
	aliases     map[string][]upstream.Backend                 // by app; see SetRoutes
	pools       map[string]map[upstream.Backend]upstream.Pool // by app
	version     int                                           // counts changes to serverTable, mesh and routes
	loaded      table                                         // what Caddy is serving
	status      api.IngressReport                             // as of the last reconcile, without routes
	// serving is the last configuration that Caddy was known to have, if any.
	serving     *renderedConfig
	meshKnown   bool               // SetMesh has been called
	listenErr   error              // why Caddy cannot bind the mesh listener
	paused      bool               // all backends are withdrawn from gateways
	proxyHealth *api.IngressHealth // like status.Health, but set even if ingress is disabled
	// statusSeq is the sequence number of the server's routing table that status reflects.
	statusSeq int64
}

// New returns a Manager. Before calling [Manager.Run], supply the stored copy of the
// server's routing table and the routes of all apps, so that a running Caddy is left
// as it is.
func New(cfg Config) *Manager {
	changed := loop.NewSignal()
	return &Manager{
		cfg: cfg, admin: caddy.NewAdmin(cfg.Dir), wakeup: loop.NewSignal(), changed: changed,
		gateway: gateway.New(gateway.Config{
			Files: cfg.Dir.GatewayUpstreams(), Network: &gateway.HostNetwork{}, Changed: changed, Log: cfg.Log,
		}),
		probeServer: meshprobe.NewServer(cfg.Dir.ProbeSocket()), aliases: map[string][]upstream.Backend{},
		routes: map[string][]api.AppRoute{}, pools: map[string]map[upstream.Backend]upstream.Pool{},
		traffic: trafficCounter{log: cfg.Dir.AccessLog(), counts: map[string]api.HostTraffic{}},
		certs:   newCertMonitor(cfg.Dir.TLSLog()), lastContact: time.Now(),
	}
}

// SetServerTable replaces the routing table from the server. Its settings must be
// valid.
func (m *Manager) SetServerTable(serverTable state.Routes) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.serverTable = serverTable
	m.updatePeers()
	m.version++
	m.wakeup.Notify()
}

// Enabled reports whether the node is configured and permitted to run the proxy,
// for ingress or for the mesh.
func (m *Manager) Enabled() bool { return m.needsProxy() && m.tierAllowsIngress() }

func (m *Manager) needsProxy() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	// A mesh address alone is not enough: without the server's routing table, the
	// rest of Caddy's configuration is unknown.
	return m.serverTable.Settings.Enabled || m.serverTable.Mesh != nil ||
		m.serverTable.Seq != 0 && m.mesh.Address.IsValid()
}

func (m *Manager) tierAllowsIngress() bool {
	tier := m.cfg.Node.Tier()
	return tier == nil || *tier >= int(api.TierManage)
}

func (m *Manager) currentServerTable() state.Routes {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.serverTable
}

// CheckRoutes returns an error if the node could not serve an app's new routes,
// because a certificate is missing or Caddy cannot be reloaded.
func (m *Manager) CheckRoutes(ctx context.Context, routes []api.AppRoute) error {
	// If ingress is disabled, only the gateways need certificates.
	if serverTable := m.currentServerTable(); serverTable.Settings.Enabled {
		t := buildTable(state.Routes{Certificates: serverTable.Certificates}, nil)
		for _, r := range routes {
			if err := t.add(r); err != nil {
				return fmt.Errorf("%s: %w", r.Key(), err)
			}
		}
	}
	if _, err := m.load(ctx, false); errors.Is(err, caddy.ErrPortInUse) || errors.Is(err, caddy.ErrRejected) {
		return errors.New(healthOf(err).Message)
	}
	return nil // a Caddy that is down gets the routes when it starts
}

// SetRoutes replaces the routes of an app. They are loaded in the background. aliases
// are backends that no route uses anymore, but that gateways may still request.
func (m *Manager) SetRoutes(app string, routes []api.AppRoute, aliases ...upstream.Backend) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !slices.Equal(m.routes[app], routes) || !slices.Equal(m.aliases[app], aliases) {
		m.routes[app], m.aliases[app] = routes, aliases
		m.version++
		m.wakeup.Notify()
	}
}

// SetPools switches an app's traffic: once it returns nil, new requests go only to
// the given endpoints. instanceIDs lists all of the app's instances, including
// those that have yet to be drained.
//
// If a backend loses its last endpoint, SetPools first withdraws it from the node's
// gateways, which can take several seconds.
func (m *Manager) SetPools(
	ctx context.Context, app string, pools map[upstream.Backend]upstream.Pool, instanceIDs []string,
) error {
	withdrawn, err := m.publishPools(app, pools)
	if err != nil {
		return err
	}
	if len(withdrawn) > 0 && m.probeServer.WaitForGateways(ctx) && ctx.Err() != nil {
		return ctx.Err()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	files := m.cfg.Dir.Upstreams()
	for _, b := range withdrawn {
		if err := files.Set(b, pools[b]); err != nil {
			return fmt.Errorf("write upstream files: %w", err)
		}
	}
	return files.PruneAddresses(app, instanceIDs)
}

// publishPools records an app's pools and notifies the node's gateways. It writes
// the files of all backends except those that lose their last endpoint, which it
// returns.
func (m *Manager) publishPools(
	app string, pools map[upstream.Backend]upstream.Pool,
) (withdrawn []upstream.Backend, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.cfg.Dir.Prepare(); err != nil {
		return nil, err
	}
	files := m.cfg.Dir.Upstreams()
	for b, pool := range pools {
		if len(pool.Endpoints) == 0 && len(files.Endpoints(b)) > 0 {
			withdrawn = append(withdrawn, b)
		} else {
			err = errors.Join(err, files.Set(b, pool))
		}
	}
	if err != nil {
		return nil, fmt.Errorf("write upstream files: %w", err)
	}
	if !reflect.DeepEqual(m.pools[app], pools) {
		m.pools[app] = pools
		m.changed.Notify()
		m.publishReadiness()
	}
	return withdrawn, m.gateway.SetLocal(app, pools)
}

// Drain waits until an instance that was removed from its pools has no unfinished
// requests, or until timeout. It returns the number that remain.
func (m *Manager) Drain(ctx context.Context, app, instanceID string, timeout time.Duration) (remaining int) {
	addresses := m.cfg.Dir.Upstreams().Addresses(app, instanceID)
	if len(addresses) == 0 {
		return 0
	}
	// If the deploy changed a route's port or service, only a reload moves traffic.
	// The background loop reports failures.
	_, _ = m.load(ctx, false)
	fault.CrashPoint("traffic switched")
	defer fault.CrashPoint("instance drained")

	// Caddy reads the upstream address shortly before it counts the request, so a
	// single count of zero is not conclusive. A reload briefly interrupts the admin API,
	// but if the API keeps failing, Caddy is down and has no requests.
	for start, idle, failures := time.Now(), 0, 0; idle < 2 && failures < 10; {
		retry.Sleep(ctx, drainPollInterval)
		n, err := m.admin.InFlight(ctx, addresses)
		switch {
		case time.Since(start) >= timeout || ctx.Err() != nil:
			return n
		case err != nil:
			failures++
		case n == 0:
			idle++
		default:
			idle, failures = 0, 0
		}
	}
	return 0
}

// Apply loads any changed routes into Caddy now and waits until the node's gateways
// have received the node's current status. It returns a message for each problem that
// keeps this node from serving the routes of app.
func (m *Manager) Apply(ctx context.Context, app string) (problems []string) {
	if _, err := m.load(ctx, false); err != nil {
		message := healthOf(err).Message
		if h := m.health(); h != nil && !h.Ready {
			message = h.Message // includes the reason why Caddy is not running
		}
		if !m.currentServerTable().Settings.Enabled {
			return []string{"the mesh proxy is not ready on this node: " + message}
		}
		return []string{"ingress is not ready on this node: " + message}
	}
	if !m.probeServer.WaitForGateways(ctx) && m.hasGateways() {
		problems = append(problems, "no gateway reaches this node over the mesh yet; "+
			"a new tunnel can take several seconds to connect, so check `beckon mesh status`")
	}
	report, _ := m.report()
	for _, r := range report.Routes {
		if r.App == app && r.State != api.RouteActive {
			problems = append(problems, fmt.Sprintf("route %s%s is not served: %s", r.Host, r.Path, r.Message))
		}
	}
	return problems
}

// Health returns the state of the proxy, or nil if ingress is disabled. The result
// changes only after the [Reporter] has sent the new state, so that the server never
// receives a health change before the matching route statuses.
func (m *Manager) Health() *api.IngressHealth { return m.reportedHealth.Load() }

func (m *Manager) health() *api.IngressHealth {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.proxyHealth
}
