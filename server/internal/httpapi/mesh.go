package httpapi

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/metric"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// bindMeshRoutes binds the operator endpoints for the mesh.
func (s *Server) bindMeshRoutes(r *rest.Router) {
	rest.Bind(r, api.GetMesh, s.svc.Mesh.Get)
	rest.Bind(r, api.PutMesh, s.svc.Mesh.Put)
	rest.BindList(r, api.ListMeshNodes, s.svc.Mesh.ListNodes)
	rest.BindList(r, api.ListMeshTunnels, s.svc.Mesh.ListTunnels)
	rest.Bind(r, api.GetNodeMesh, s.svc.Mesh.GetNode)
	rest.Bind(r, api.PutNodeMesh, s.svc.Mesh.PutNode)
}

// collectMesh adds the numbers of mesh nodes and tunnels.
func (s *Server) collectMesh(tx *store.Tx, snapshot *metric.Snapshot) error {
	m, err := s.svc.Mesh.Summary(tx)
	snapshot.Add(metric.MeshNodes, float64(m.Nodes))
	snapshot.Add(metric.MeshReadyNodes, float64(m.ReadyNodes))
	snapshot.Add(metric.MeshPendingNodes, float64(m.PendingNodes))
	for state, n := range map[api.PeerState]int{
		api.PeerConnected:   m.ConnectedTunnels,
		api.PeerConnecting:  m.Tunnels - m.ConnectedTunnels - m.UnreachableTunnels,
		api.PeerUnreachable: m.UnreachableTunnels,
	} {
		snapshot.Add(metric.MeshTunnels, float64(n), string(state))
	}
	return err
}
