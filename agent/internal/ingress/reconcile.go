package ingress

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/caddy"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
)

const (
	checkInterval = 2 * time.Second
	// maxRetryDelay bounds the delay between failed attempts to start Caddy.
	maxRetryDelay = time.Minute
	// hangTimeout is how long a running Caddy may be unresponsive before it is
	// replaced.
	hangTimeout = time.Minute
)

var errTierTooLow = errors.New("ingress requires tier 3: raise the node's tier, or disable ingress")

// Run reconciles Caddy until ctx is done. Caddy keeps running afterward.
func (m *Manager) Run(ctx context.Context) error {
	defer m.closeLogs()
	// If the stored routing table was lost, leave Caddy alone until the server sends one.
	for m.currentServerTable().Seq == 0 && ctx.Err() == nil {
		m.wakeup.Wait(ctx, time.Hour)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer m.probeServer.Close()
	wg.Go(func() { m.traffic.run(ctx) })
	wg.Go(func() { m.gateway.Run(ctx) })
	for delay := checkInterval; ctx.Err() == nil; m.wakeup.Wait(ctx, delay) {
		if _, err := m.reconcile(ctx, false); err == nil || errors.Is(err, caddy.ErrPortInUse) {
			delay = checkInterval
		} else {
			delay = min(2*delay, maxRetryDelay)
		}
	}
	return nil
}

func (m *Manager) closeLogs() {
	m.reconcileMu.Lock()
	defer m.reconcileMu.Unlock()
	m.certs.log.Close()
	m.traffic.close()
}

// Sync reconciles Caddy now. If a certificate could not be issued, it forces a
// reload, which makes Caddy try again.
func (m *Manager) Sync(ctx context.Context) (res api.SyncRoutesResult, err error) {
	if !m.currentServerTable().Settings.Enabled {
		return res, errors.New("ingress is not enabled on this node")
	}
	report, _ := m.report()
	force := slices.ContainsFunc(report.Certificates, func(c api.CertificateStatus) bool { return c.Error != "" })
	if res.Reloaded, err = m.reconcile(ctx, force); err != nil {
		return res, errors.New(healthOf(err).Message)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	res.Routes, res.Failed = len(m.loaded.routes), len(m.loaded.rejected)
	return res, nil
}

// reconcile starts, configures or stops Caddy, and publishes the outcome.
func (m *Manager) reconcile(ctx context.Context, forceReload bool) (reloaded bool, err error) {
	m.reconcileMu.Lock()
	defer m.reconcileMu.Unlock()
	serverTable := m.currentServerTable()
	if !m.Enabled() {
		return false, m.stop(ctx, serverTable)
	}
	startErr := m.ensureRunning(ctx, serverTable)
	// If a new image is unavailable, the old Caddy still needs route changes.
	if reloaded, err = m.load(ctx, forceReload); startErr != nil {
		err = startErr
	}
	m.mu.Lock()
	status, hosts := m.status, m.loaded.hosts
	m.mu.Unlock()
	if err == nil && serverTable.Settings.Enabled {
		status.Certificates = m.certs.check(ctx, serverTable.Settings.WithDefaults().HTTPSAddress, hosts)
		if status.InternalCA == "" || reloaded {
			status.InternalCA, _ = m.admin.InternalCA(ctx) // tried again next time
		}
	}
	if ctx.Err() != nil {
		return reloaded, ctx.Err()
	}
	status.Health, status.Proxy = healthOf(err), m.cfg.Launcher.Source()
	m.publish(serverTable, status)
	return reloaded, err
}

func (m *Manager) stop(ctx context.Context, serverTable state.Routes) error {
	m.probeServer.Close()
	err := m.cfg.Launcher.Stop(ctx)
	if err == nil && m.needsProxy() && !m.tierAllowsIngress() {
		err = errTierTooLow
	}
	m.mu.Lock()
	m.loaded, m.serving = table{}, nil
	clear(m.pools)
	err = errors.Join(err, m.gateway.SetBackends())
	m.mu.Unlock()
	var status api.IngressReport
	if err != nil {
		status.Health = healthOf(err)
	}
	m.publish(serverTable, status)
	return err
}

func (m *Manager) ensureRunning(ctx context.Context, serverTable state.Routes) error {
	err := m.prepare(ctx)
	if err != nil {
		return err
	}
	m.loadMu.Lock() // loading a configuration restarts Caddy's admin server
	err = m.admin.Ping(ctx)
	m.loadMu.Unlock()
	if err == nil {
		m.lastContact = time.Now()
	}
	image := serverTable.Settings.Image
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case m.cfg.Launcher.UsesOtherImage(image):
	case err == nil, time.Since(m.lastContact) < hangTimeout && m.cfg.Launcher.Running(ctx):
		return err
	}
	if h := m.health(); err != nil && (h == nil || h.Ready) {
		m.publish(serverTable, api.IngressReport{
			Health: &api.IngressHealth{Reason: api.IngressStarting, Message: "Caddy is starting"},
		})
	}
	if err := m.cfg.Launcher.Start(ctx, image); err != nil {
		return err
	}
	// Do not wait for mesh gateways to confirm route changes: they cannot poll this
	// node until the new Caddy is configured.
	m.probeServer.ResetGateways()
	return nil
}

// publish records the outcome of applying serverTable.
func (m *Manager) publish(serverTable state.Routes, status api.IngressReport) {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := status.Health
	if h != nil && !h.Ready && h.Reason != api.IngressStarting && !reflect.DeepEqual(h, m.proxyHealth) {
		m.cfg.Log.Error("ingress is not ready", "reason", h.Reason, "err", h.Message)
	}
	if m.proxyHealth = h; !serverTable.Settings.Enabled && (serverTable.Mesh != nil || m.mesh.Address.IsValid()) {
		// Caddy runs only for the mesh, so its health is part of the mesh report.
		status = api.IngressReport{}
	}
	status.Settings = serverTable.Settings
	if serverTable.Seq != m.statusSeq || !reflect.DeepEqual(status, m.status) {
		m.status, m.statusSeq = status, serverTable.Seq
		m.changed.Notify()
	}
}

func healthOf(err error) *api.IngressHealth {
	if err == nil {
		return &api.IngressHealth{Ready: true, Reason: api.IngressServing}
	}
	h := &api.IngressHealth{Reason: api.IngressCaddyUnavailable, Message: api.Truncate(err.Error(), api.MaxMessage/2)}
	switch {
	case errors.Is(err, errTierTooLow):
		h.Reason = api.IngressTierTooLow
	case errors.Is(err, caddy.ErrTooOld):
		h.Reason = api.IngressCaddyTooOld
	case errors.Is(err, caddy.ErrPortInUse):
		h.Reason = api.IngressPortInUse
		h.Message += "; stop that program (find it with `ss -ltnp`), or change the node's ingress addresses"
	case errors.Is(err, caddy.ErrRejected):
		h.Reason = api.IngressConfigRejected
		h.Message = "configuration " + h.Message + "; any previous one is still in use. Check that the ingress " +
			"addresses belong to the node and, if the agent is not root, that their ports are above 1023"
	}
	return h
}
