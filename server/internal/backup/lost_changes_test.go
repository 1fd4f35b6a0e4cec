package backup

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// A restore undoes the changes made since the backup. Those that may affect access
// control are listed individually. Routine ones, such as deploys, are only counted.
func TestLostChangesAreListedUnlessRoutine(t *testing.T) {
	for operation, want := range map[string]bool{
		"PATCH /api/v1/nodes/{node}":           true,
		"DELETE /api/v1/nodes/{node}":          true,
		"POST /api/v1/nodes/{node}/approve":    true,
		"DELETE /api/v1/alert-channels/{name}": true,
		"POST /agent/v1/leave":                 true,
		"beckon server token":                  true,
		"POST /api/v1/databases":               true,
		"POST /api/v1/unknown":                 true,
		"POST /api/v1/apps/{app}/deployments":  false,
		"POST /api/v1/fleet/resume":            false,
		"POST /sign-in":                        false,
		"deploy after build":                   false,
		"automatic rollback":                   false,
	} {
		var l LostChanges
		l.add(api.AuditEntry{Operation: operation, Outcome: api.AuditOK}, time.Time{})
		if listed, counted := len(l.AccessChanges) == 1, l.OtherChanges == 1; listed != want || counted == want {
			t.Errorf("%s: listed = %v, counted = %v; want %v, %v", operation, listed, counted, want, !want)
		}
	}
}
