package mesh

import (
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// delayPerPeer is multiplied by the number of peers and added to the delay between
	// reports. In the largest mesh, that adds 10 seconds.
	delayPerPeer = 4 * time.Millisecond
	// maxStatusPeers limits the unreachable peers listed in the agent's status.
	maxStatusPeers = 5
)

// publish records the outcome of applying s, for heartbeats and the Reporter.
func (m *Manager) publish(s *spec, report api.MeshReport, err error) {
	if s.doc.Settings.Enabled || err != nil {
		report.Health = healthOf(err, m.cfg.Proxy.MeshProxyHealth())
		report.Health.Peers, report.Health.Connected = len(report.Peers), m.peers.countHandshakes(time.Now())
	}
	m.cfg.Status.SetMesh(m.statusOf(s, report))

	m.mu.Lock()
	defer m.mu.Unlock()
	if h, old := report.Health, m.report.Health; reasonOf(h) != reasonOf(old) {
		m.cfg.Heartbeat.Notify()
		switch {
		case h == nil:
			m.cfg.Log.Info("the mesh is disabled")
		case h.Ready:
			m.cfg.Log.Info("the mesh is ready", "address", s.doc.Address, "driver", report.Driver)
		case h.Reason != api.MeshStarting:
			m.cfg.Log.Error("the mesh is not ready", "reason", h.Reason, "err", h.Message)
		}
	}
	if s.doc.Seq != m.reportSeq || !reflect.DeepEqual(withoutMessages(report), withoutMessages(m.report)) {
		m.changed.Notify()
	}
	m.report, m.reportSeq = report, s.doc.Seq
}

func reasonOf(h *api.MeshHealth) api.MeshReason {
	if h == nil {
		return ""
	}
	return h.Reason
}

func (m *Manager) statusOf(s *spec, report api.MeshReport) *status.Mesh {
	if report.Health == nil {
		return nil
	}
	mesh := &status.Mesh{Health: *report.Health, Driver: report.Driver, MTU: report.MTU}
	if report.Driver != "" {
		mesh.Interface, mesh.Address = m.cfg.Names.Interface, s.doc.Address
	}
	for _, p := range report.Peers {
		if p.State == api.PeerUnreachable && len(mesh.Unreachable) < maxStatusPeers {
			mesh.Unreachable = append(mesh.Unreachable, p)
		}
	}
	return mesh
}

// withoutMessages returns a copy of r without the peers' messages, which can differ
// each time that the same error occurs.
func withoutMessages(r api.MeshReport) api.MeshReport {
	r.Peers = slices.Clone(r.Peers)
	for i := range r.Peers {
		r.Peers[i].Message = ""
	}
	return r
}

// limitSize makes a report fit in a request. Even the largest mesh fits without
// messages.
func limitSize(r api.MeshReport) api.MeshReport {
	if data, _ := json.Marshal(r); len(data) >= api.MaxBody { // serverclient.Call reports an encoding error
		return withoutMessages(r)
	}
	return r
}

// Reporter sends the node's public key and the states of its peers to the server.
type Reporter struct {
	manager  *Manager
	client   *serverclient.Client
	runner   *loop.Runner
	throttle loop.Throttle
}

// NewReporter returns a Reporter. A Manager can have only one.
func NewReporter(m *Manager, client *serverclient.Client, runner *loop.Runner) *Reporter {
	return &Reporter{manager: m, client: client, runner: runner}
}

// Run sends a report whenever the state of the mesh changes or the node has applied a
// new mesh configuration from the server, until ctx is done or the node is revoked.
func (r *Reporter) Run(ctx context.Context) error {
	return r.runner.Run(ctx, "mesh", r.manager.changed, r.step)
}

func (r *Reporter) step(ctx context.Context) (time.Duration, error) {
	m := r.manager
	m.mu.Lock()
	report, seq := m.report, m.reportSeq
	m.mu.Unlock()
	if seq == 0 {
		return time.Hour, nil
	}
	_, err := serverclient.Call(ctx, r.client, api.PostMeshReport, limitSize(report), 0)
	if errors.Is(err, api.Conflict) {
		m.rejectedKey.Store(&report.PublicKey)
		m.wakeup.Notify()
	}
	if err != nil {
		return 0, err
	}
	r.throttle.Wait(ctx)
	retry.Sleep(ctx, time.Duration(len(report.Peers))*delayPerPeer)
	return time.Hour, nil
}
