package alert_test

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestMeshDown(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		const title = "The mesh is down on b"
		f.must(f.Alerts.UpdateRule(t.Context(), api.UpdateAlertRuleRequest{Kind: api.AlertMeshDown, DelayS: new(0)}))
		f.a.PutIngress(t, api.IngressSettings{Enabled: true})
		f.a.PutMesh(t, api.MeshSettings{Enabled: true, Gateway: true})
		f.b.PutMesh(t, api.MeshSettings{Enabled: true})
		f.b.ReportMesh(t, nil)
		unreachable := func(r *api.MeshReport) { r.Peers[0].State = api.PeerUnreachable }
		f.a.ReportMesh(t, unreachable)
		f.expectNotifications(title + " (unreachable from a)")
		f.a.ReportMesh(t, nil)
		f.expectNotifications("Resolved: " + title)

		f.online = []*servertest.Agent{f.a}
		f.expectNotifications("Node b is offline")
		f.a.ReportMesh(t, unreachable)
		f.expectNotifications()
		f.a.ReportMesh(t, nil)
		f.online = []*servertest.Agent{f.a, f.b}
		f.expectNotifications("Resolved: Node b is offline")

		// A failed gateway does not raise alerts for its peers.
		failed := func(r *api.MeshReport) { r.Health = &api.MeshHealth{Reason: api.MeshPortInUse} }
		f.a.ReportMesh(t, failed)
		f.b.ReportMesh(t, unreachable)
		f.expectNotifications("The mesh is down on a")
		f.a.PutMesh(t, api.MeshSettings{})
		f.expectNotifications("Closed: The mesh is down on a")
	})
}
