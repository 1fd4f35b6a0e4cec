package console

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"sync/atomic"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

// fakeMesh is the state of a machine's simulated WireGuard interface.
type fakeMesh struct {
	conflict bool // the address range overlaps one of the machine's routes
	health   atomic.Pointer[api.MeshHealth]
}

// fakeMeshTransport reports the status of the mesh on behalf of an agent, with
// every peer connected.
type fakeMeshTransport struct {
	*machine
	next http.RoundTripper
}

func (m fakeMeshTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	switch {
	case m.mesh == nil:
	case r.URL.Path == api.Heartbeat.Path:
		return sendWithEditedBody(r, m.next, func(heartbeat *api.HeartbeatRequest) {
			if heartbeat.Health != nil {
				heartbeat.Health.Mesh = m.mesh.health.Load()
			}
		})
	case r.URL.Path == api.GetPeers.Path:
		return nil, simulateDocument(r, m.next, api.PostMeshReport.Path, m.report)
	}
	return m.next.RoundTrip(r)
}

func (m fakeMeshTransport) report(doc api.PeersDocument) api.MeshReport {
	report := api.MeshReport{Cursor: doc.Cursor, Settings: doc.Settings}
	defer func() { m.mesh.health.Store(report.Health) }()
	if !doc.Settings.Enabled {
		return report
	}
	key := sha256.Sum256([]byte(m.name))
	report.PublicKey = base64.StdEncoding.EncodeToString(key[:])
	if m.mesh.conflict {
		report.Health = &api.MeshHealth{
			Reason: api.MeshRangeConflict,
			Message: "the mesh range overlaps the route 198.18.0.0/15 on tun0; " +
				"choose another with: beckon mesh set --cidr CIDR",
		}
		return report
	}
	report.Driver, report.MTU = "kernel", 1280
	report.Health = &api.MeshHealth{
		Ready: true, Reason: api.MeshConfigured, Peers: len(doc.Peers), Connected: len(doc.Peers),
	}
	for _, p := range doc.Peers {
		status := api.MeshPeerStatus{NodeID: p.NodeID, State: api.PeerConnected}
		if seed := simfleet.JitterSeed(p.NodeID); p.Endpoint == "" {
			status.Endpoint = fmt.Sprintf("198.51.100.%d:%d", 1+seed%250, 40000+seed%9999)
		}
		report.Peers = append(report.Peers, status)
	}
	return report
}

// enableMesh makes web-3 the gateway of the other machines that simulate a mesh.
func (s *showcase) enableMesh() {
	for _, m := range showcaseMachines {
		if s.machines[m.name].mesh == nil {
			continue
		}
		settings := api.MeshSettings{Enabled: true}
		if m.name == "web-3" {
			settings.Gateway, settings.Endpoint = true, "203.0.113.7"
		}
		simfleet.Must(s.Fleet, api.PutNodeMesh, api.PutNodeMeshRequest{Node: m.name, MeshSettings: settings})
	}
}
