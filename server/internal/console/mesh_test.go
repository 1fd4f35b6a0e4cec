package console

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestMeshStatus(t *testing.T) {
	enabled := api.MeshSettings{Enabled: true}
	ready, conflict := &api.MeshHealth{Ready: true}, &api.MeshHealth{Reason: api.MeshRangeConflict}
	starting := &api.MeshHealth{Reason: api.MeshStarting}
	for want, node := range map[status]api.NodeMesh{
		{severityInactive, "Disabled"}:            {Applied: true, Presence: api.Offline},
		{severityError, "Removal failed"}:         {Health: conflict},
		{severityPending, "Disabling"}:            {},
		{severityError, "Offline"}:                {Settings: enabled, Applied: true, Presence: api.Offline},
		{severityPending, "Starting"}:             {Settings: enabled, Health: starting},
		{severityError, "Not ready"}:              {Settings: enabled, Health: conflict},
		{severityPending, "Waiting for the node"}: {Settings: enabled, Health: ready},
		{severityUnknown, "Unknown"}:              {Settings: enabled, Applied: true},
		{severityOK, "Ready"}:                     {Settings: enabled, Applied: true, Health: ready},
	} {
		if got := meshStatus(node); got != want {
			t.Errorf("meshStatus(%+v) = %v, want %v", node, got, want)
		}
	}
}
