package ingress

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/beckon-fleet/beckon/agent/internal/caddy"
	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/api"
)

// A renderedConfig is the routing table and Caddy configuration that were computed for
// one value of Manager.version.
type renderedConfig struct {
	version      int
	table        table
	mesh         caddy.Mesh
	backends     []upstream.Backend // backends that need local upstream files, sorted
	gatewayPools []upstream.Backend // backends of table; nil unless the node is a gateway
	config       caddy.Config
}

// gatewayBackends returns the backends for which a gateway maintains endpoint pools
// that include other nodes. r may be nil.
func (r *renderedConfig) gatewayBackends() []upstream.Backend {
	if r == nil {
		return nil
	}
	return r.gatewayPools
}

// load makes Caddy serve the current routes. Unless force is set, it reloads only
// if Caddy has a different configuration.
func (m *Manager) load(ctx context.Context, force bool) (reloaded bool, err error) {
	m.loadMu.Lock()
	defer m.loadMu.Unlock()
	if err := m.checkMeshListener(ctx); err != nil {
		return false, err
	}
	r, err := m.render()
	if err == nil {
		err = m.createFiles(r)
	}
	if err != nil {
		return false, err
	}
	current, err := m.admin.Has(ctx, r.config)
	if err != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.loaded = table{}
		return false, err
	}
	if reloaded = force || !current; reloaded {
		if err := m.admin.CheckPorts(ctx, r.config); err != nil {
			return false, err
		}
		if err := m.reload(ctx, r); err != nil {
			return false, err
		}
		m.certs.stale.Store(true)
		m.savedDigest = ""
	}
	m.setLoaded(r)
	if m.savedDigest != r.config.Digest {
		if err := m.admin.Save(r.config); err != nil {
			return reloaded, fmt.Errorf("save configuration: %w", err)
		}
		m.savedDigest = r.config.Digest
	}
	return reloaded, nil
}

// render returns the desired configuration. The caller must hold m.loadMu.
func (m *Manager) render() (*renderedConfig, error) {
	m.mu.Lock()
	version, serverTable, network, local := m.version, m.serverTable, m.mesh, maps.Clone(m.routes)
	listenErr := m.listenErr
	aliases := slices.Concat(slices.Collect(maps.Values(m.aliases))...)
	m.mu.Unlock()
	if m.rendered != nil && m.rendered.version == version {
		return m.rendered, nil
	}
	r := &renderedConfig{version: version, mesh: meshConfig(serverTable, network)}
	if listenErr != nil {
		r.mesh.Address = netip.Addr{}
	}
	if serverTable.Settings.Enabled {
		r.table = buildTable(serverTable, local)
	}
	// A gateway's listener has all backends of the table, so that its configuration
	// does not depend on which apps run on the gateway itself.
	r.backends = backendsOf(r.table.routes)
	if r.mesh.Gateway {
		r.gatewayPools = slices.Clone(r.backends)
	}
	if network.Address.IsValid() {
		for _, routes := range local {
			r.backends = append(r.backends, backendsOf(slices.DeleteFunc(slices.Clone(routes), isInvalid))...)
		}
		r.backends = append(r.backends, aliases...)
		slices.SortFunc(r.backends, upstream.Backend.Compare)
		r.backends = slices.Compact(r.backends)
	}
	r.mesh.Backends = r.backends
	var err error
	r.config, err = caddy.Render(m.cfg.Dir, serverTable.Settings, r.table.routes, r.table.certs, r.mesh)
	if err != nil {
		return nil, err
	}
	m.rendered = r
	return r, nil
}

func isInvalid(r api.AppRoute) bool { return r.Validate() != nil }

// createFiles creates the upstream files that a configuration needs.
func (m *Manager) createFiles(r *renderedConfig) (err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	files := m.cfg.Dir.Upstreams()
	for _, b := range r.backends {
		if !files.Exists(b) {
			// The app's reconcile loop supplies the endpoints on its next pass.
			if err := files.Set(b, upstream.Pool{Starting: m.awaitsPools(b.App)}); err != nil {
				return fmt.Errorf("write upstream files: %w", err)
			}
		}
	}
	if r.mesh.Gateway {
		for app := range m.routes {
			err = errors.Join(err, m.gateway.SetLocal(app, m.localPools(app)))
		}
	}
	// Also keep the pools of the configuration that Caddy is serving, because Caddy uses
	// them until it has loaded r.
	return errors.Join(err, m.gateway.SetBackends(r.gatewayBackends(), m.serving.gatewayBackends()))
}

// awaitsPools reports whether an app has routes, but its endpoints have not been set
// since the proxy was enabled or the agent started. The caller must hold m.mu.
func (m *Manager) awaitsPools(app string) bool { return len(m.routes[app]) > 0 && m.pools[app] == nil }

// localPools returns the endpoints on this node of each of an app's backends. Until the
// app's endpoints have been set, it reads them from the upstream files that the previous
// agent process left. The caller must hold m.mu.
func (m *Manager) localPools(app string) map[upstream.Backend]upstream.Pool {
	if !m.awaitsPools(app) {
		return m.pools[app]
	}
	pools := map[upstream.Backend]upstream.Pool{}
	for _, b := range append(backendsOf(m.routes[app]), m.aliases[app]...) {
		pools[b] = upstream.Pool{Endpoints: m.cfg.Dir.Upstreams().Endpoints(b), Starting: true}
	}
	return pools
}

// setLoaded records the configuration that Caddy is serving and deletes unused
// upstream files.
func (m *Manager) setLoaded(r *renderedConfig) {
	m.traffic.setHosts(r.table.hosts)
	m.mu.Lock()
	defer m.mu.Unlock()
	old, t := m.serving, r.table
	sameTable := slices.Equal(m.loaded.routes, t.routes) && slices.Equal(m.loaded.rejected, t.rejected)
	m.serving, m.loaded = r, t
	if sameTable && old != nil && old.config.Digest == r.config.Digest {
		return
	}
	if !sameTable || r.mesh.Gateway || old.gatewayBackends() != nil {
		m.changed.Notify()
	}
	m.publishReadiness()
	keep := slices.Clone(r.backends)
	for _, pools := range m.pools { // these may be newer than r
		keep = slices.AppendSeq(keep, maps.Keys(pools))
	}
	err := errors.Join(m.cfg.Dir.Upstreams().PrunePools(keep), m.gateway.SetBackends(r.gatewayBackends()))
	if err != nil {
		m.cfg.Log.Warn("failed to remove upstream files", "err", err)
	}
}
