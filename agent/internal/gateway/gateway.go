// Package gateway maintains the load-balancing pools of a mesh gateway, a node whose
// reverse proxy forwards requests to other nodes over WireGuard.
//
// Each backend (one port of an app's service) has a pool, which contains the gateway's
// own instances and the other nodes that can serve the backend. A node is in a pool
// only if the server lists the app for that node, the node responds to probes, and it
// reports the backend as ready. See PROTOCOL.md, "Routing over the mesh".
package gateway

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/api"
)

// holdTime is how long requests wait after a pool has lost its last endpoint. An
// app that moves may be ready on its new node before the gateway's probes show it.
const holdTime = 10 * time.Second

// errNoBackends is returned for probe results until SetBackends is called. The pools
// cannot be updated until then, so the prober must not confirm to the node that the
// gateway has applied the node's status.
var errNoBackends = errors.New("the backends are not known yet")

// Config holds the dependencies of a [Gateway]. All fields are required.
type Config struct {
	Files   upstream.Dir
	Network Network
	Changed loop.Signal // notified when the status of a pool changes
	Log     *slog.Logger
}

// Node is a WireGuard peer of the gateway, or a node that the gateway should forward
// requests to but has no tunnel to.
type Node struct {
	ID      string
	Address netip.Addr // invalid if the node is not a peer
	Served  bool       // false for another gateway that only exchanges ACME challenges
	Apps    []string   // names of the apps whose requests it may receive
}

// Gateway probes nodes and writes the upstream files. After an agent restart, a node
// stays in the existing files until it has been probed. A Gateway is safe for
// concurrent use.
type Gateway struct {
	cfg    Config
	wakeup loop.Signal

	freezeMu sync.RWMutex // held for reading while the result of a probe is applied

	// filesMu guards the files and the fields below. It is acquired before mu.
	filesMu sync.Mutex
	// backends is keyed by app name and then by backend. The value is true if the backend
	// is its service's only routed port (see planInput.anyPort). The map is nil until
	// SetBackends is called.
	backends map[string]map[upstream.Backend]bool
	pools    map[upstream.Backend]pool

	mu            sync.Mutex                                    // guards the fields below and those of the nodes
	seed          string                                        // the gateway's mesh address; see planInput.seed
	nodes         map[string]*node                              // by ID
	appNodes      map[string][]*node                            // by app name; each list is sorted by ID
	local         map[string]map[upstream.Backend]upstream.Pool // pools of the gateway's own instances, by app name
	dirty         map[string]bool                               // apps whose pools are out of date
	nodesWithApps int                                           // number of nodes that have apps
}

// A pool is a poolPlan that has been written to the upstream files.
type pool struct {
	poolPlan
	heldUntil time.Time // requests wait until then; zero unless the pool just became empty
}

// New returns a Gateway without nodes or backends.
func New(cfg Config) *Gateway {
	return &Gateway{
		cfg: cfg, wakeup: loop.NewSignal(), pools: map[upstream.Backend]pool{},
		local: map[string]map[upstream.Backend]upstream.Pool{}, dirty: map[string]bool{},
	}
}

// SetNodes replaces the set of nodes. The pools are then updated in the background. self
// is the gateway's own mesh address.
func (g *Gateway) SetNodes(self netip.Addr, nodes []Node) {
	g.mu.Lock()
	defer g.mu.Unlock()
	oldNodes, oldApps := g.nodes, g.appNodes
	g.seed, g.nodes, g.appNodes, g.nodesWithApps = self.String(), map[string]*node{}, map[string][]*node{}, 0
	for _, spec := range slices.SortedFunc(slices.Values(nodes), compareNodes) {
		n := oldNodes[spec.ID]
		switch {
		case n == nil || n.address != spec.Address || n.served != spec.Served:
			n = newNode(g, spec, nil)
		case len(n.apps) == 0 && len(spec.Apps) > 0: // restart the prober to skip idlePollWait
			n = newNode(g, spec, n.result)
		}
		n.apps, g.nodes[n.id] = spec.Apps, n
		g.nodesWithApps += min(len(n.apps), 1)
		for _, app := range n.apps {
			g.appNodes[app] = append(g.appNodes[app], n)
		}
	}
	for _, apps := range []map[string][]*node{oldApps, g.appNodes} {
		for app := range apps {
			if !slices.Equal(oldApps[app], g.appNodes[app]) {
				g.dirty[app] = true
			}
		}
	}
	g.wakeup.Notify()
}

// SetLocal replaces the pools of an app's instances on the gateway itself. Once it
// returns nil, the proxy uses them for new requests.
func (g *Gateway) SetLocal(app string, pools map[upstream.Backend]upstream.Pool) error {
	g.mu.Lock()
	if !reflect.DeepEqual(g.local[app], pools) {
		g.local[app], g.dirty[app] = pools, true
	}
	g.mu.Unlock()
	g.filesMu.Lock()
	defer g.filesMu.Unlock()
	return g.flush()
}

// SetBackends sets the backends for which the gateway maintains pools. Each argument
// lists the backends of one route table. It creates any missing files and deletes
// those of other backends.
func (g *Gateway) SetBackends(tables ...[]upstream.Backend) error {
	g.filesMu.Lock()
	defer g.filesMu.Unlock()
	old := g.backends
	g.backends = map[string]map[upstream.Backend]bool{}
	for _, table := range tables {
		ports := upstream.PortCounts(table)
		for _, b := range table {
			if g.backends[b.App] == nil {
				g.backends[b.App] = map[upstream.Backend]bool{}
			}
			g.backends[b.App][b] = g.backends[b.App][b] || ports[b.QualifiedService()] == 1
			if !g.cfg.Files.Exists(b) {
				g.markDirty(b.App)
			}
		}
	}
	if maps.EqualFunc(old, g.backends, maps.Equal) {
		return g.flush()
	}
	for app, backends := range g.backends {
		if !maps.Equal(old[app], backends) {
			g.markDirty(app)
		}
	}
	g.wakeup.Notify()
	err := g.flush()
	for b := range g.pools {
		if _, ok := g.backends[b.App][b]; !ok {
			delete(g.pools, b)
		}
		if g.backends[b.App] == nil {
			err = errors.Join(err, g.cfg.Files.PruneAddresses(b.App, nil))
		}
	}
	return errors.Join(err, g.cfg.Files.PrunePools(slices.Concat(tables...)))
}

// Status returns the status of a backend. It is pending until the pool is written.
func (g *Gateway) Status(b upstream.Backend) Status {
	g.filesMu.Lock()
	defer g.filesMu.Unlock()
	return cmp.Or(g.pools[b].status, Status{State: api.RoutePending})
}

// HoldingRequests reports whether requests are waiting for another node that should
// soon be ready again. Reloading the gateway's proxy would fail them.
func (g *Gateway) HoldingRequests() bool {
	g.filesMu.Lock()
	defer g.filesMu.Unlock()
	for _, p := range g.pools {
		if p.paused || p.remoteStarting && !p.heldUntil.IsZero() {
			return true
		}
	}
	return false
}

// Freeze postpones applying probe results until unfreeze is called. A node that
// withdraws a backend in the meantime keeps serving it, because the node waits for the
// gateway to confirm that it has applied the withdrawal.
func (g *Gateway) Freeze() (unfreeze func()) {
	g.freezeMu.Lock()
	return g.freezeMu.Unlock
}

// Probes returns the error of the last probe of each node, by ID. It omits the
// nodes that have not been probed.
func (g *Gateway) Probes() map[string]error {
	g.mu.Lock()
	defer g.mu.Unlock()
	probes := make(map[string]error, len(g.nodes))
	for id, n := range g.nodes {
		if n.result != nil {
			probes[id] = n.result.Err
		}
	}
	return probes
}

func (g *Gateway) markDirty(app string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.dirty[app] = true
}

// flush updates the pools of the dirty apps. Changes that arrive meanwhile are
// combined in the next flush. The caller must hold g.filesMu.
func (g *Gateway) flush() (err error) {
	g.mu.Lock()
	var apps []string
	if g.backends != nil {
		apps = slices.Collect(maps.Keys(g.dirty))
		clear(g.dirty)
	}
	g.mu.Unlock()
	for _, app := range apps {
		if appErr := g.writePools(app); appErr != nil {
			err = fmt.Errorf("write upstream files: %w", appErr)
			g.markDirty(app)
		}
	}
	return err
}

func (g *Gateway) writePools(app string) error {
	if len(g.backends[app]) == 0 {
		return nil
	}
	g.mu.Lock()
	local, seed := g.local[app], g.seed
	nodes := make([]candidate, len(g.appNodes[app]))
	for i, n := range g.appNodes[app] {
		nodes[i] = n.candidate()
	}
	g.mu.Unlock()

	var instanceIDs []string
	for b, anyPort := range g.backends[app] {
		in := planInput{
			backend: b, anyPort: anyPort, local: findPool(local, b, anyPort), nodes: nodes,
			current: g.cfg.Files.Endpoints(b), seed: seed,
		}
		old, next := g.pools[b], pool{poolPlan: plan(in)}
		switch {
		case len(next.pool.Endpoints) > 0:
		case len(in.current) > 0:
			next.heldUntil = time.Now().Add(holdTime)
		case time.Now().Before(old.heldUntil):
			next.heldUntil = old.heldUntil
		}
		next.pool.Starting = next.pool.Starting || !next.heldUntil.IsZero()
		if err := g.cfg.Files.Set(b, next.pool); err != nil {
			return err
		}
		if g.pools[b] = next; next.status != old.status {
			g.cfg.Changed.Notify()
		}
		for _, e := range next.pool.Endpoints {
			instanceIDs = append(instanceIDs, e.InstanceID)
		}
	}
	return g.cfg.Files.PruneAddresses(app, instanceIDs)
}

// refresh stops holding requests for pools whose holdTime has passed, and retries
// failed writes.
func (g *Gateway) refresh() error {
	g.filesMu.Lock()
	defer g.filesMu.Unlock()
	for b, p := range g.pools {
		if !p.heldUntil.IsZero() && time.Now().After(p.heldUntil) {
			g.markDirty(b.App)
		}
	}
	return g.flush()
}
