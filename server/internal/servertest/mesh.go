package servertest

import (
	"crypto/sha256"
	"encoding/base64"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// MeshKey returns a WireGuard public key that depends only on seed.
func MeshKey(seed string) string {
	sum := sha256.Sum256([]byte(seed))
	return base64.StdEncoding.EncodeToString(sum[:])
}

// PutMesh replaces the node's mesh settings.
func (a *Agent) PutMesh(t testing.TB, settings api.MeshSettings) api.NodeMesh {
	t.Helper()
	res, err := a.Mesh.PutNode(Admin(t), api.PutNodeMeshRequest{Node: a.ID, MeshSettings: settings})
	if err != nil {
		t.Fatal(err)
	}
	return res
}

// FetchPeers fetches and verifies the node's peers document.
func (a *Agent) FetchPeers(t testing.TB) (d api.PeersDocument) {
	t.Helper()
	e, err := a.Mesh.Fetch(a.Context(t.Context()), api.DocumentRequest{})
	if err != nil {
		t.Fatal(err)
	}
	a.OpenEnvelope(t, seal.TagPeers, e, &d)
	return d
}

// ReportMesh fetches the peers document and reports that it is applied, with the
// key MeshKey(a.ID) and all peers connected. If edit is not nil, it can change the
// report before it is sent.
func (a *Agent) ReportMesh(t testing.TB, edit func(*api.MeshReport)) {
	t.Helper()
	if err := a.TryReportMesh(t, edit); err != nil {
		t.Fatal(err)
	}
}

// TryReportMesh is like ReportMesh but returns the report's error.
func (a *Agent) TryReportMesh(t testing.TB, edit func(*api.MeshReport)) error {
	t.Helper()
	d := a.FetchPeers(t)
	r := api.MeshReport{Cursor: d.Cursor, Settings: d.Settings, Address: d.Address}
	if d.Settings.Enabled {
		r.PublicKey = MeshKey(a.ID)
		r.Health = &api.MeshHealth{
			Peers: len(d.Peers), Connected: len(d.Peers), Ready: true, Reason: api.MeshConfigured,
		}
	}
	for _, p := range d.Peers {
		r.Peers = append(r.Peers, api.MeshPeerStatus{NodeID: p.NodeID, State: api.PeerConnected})
	}
	if edit != nil {
		edit(&r)
	}
	_, err := a.Mesh.Report(a.Context(t.Context()), r)
	return err
}
