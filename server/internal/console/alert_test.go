package console

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestAlertsLinkToRelevantPage(t *testing.T) {
	for want, alert := range map[string]api.Alert{
		"/mesh":                  {Kind: api.AlertMeshDown},
		"/routes":                {Kind: api.AlertCertificateFailing},
		"/backups":               {Kind: api.AlertBackupFailed},
		"/backups/schedules":     {Kind: api.AlertBackupOverdue},
		"/databases":             {Kind: api.AlertDatabaseDown},
		"/upgrades":              {Kind: api.AlertRolloutFailed},
		"/apps/shop":             {Kind: api.AlertRolloutFailed, App: "shop"},
		"/alerts?state=firing#1": {Kind: api.AlertDiskNearlyFull, ID: "1"},
	} {
		if got := needsAttention(api.Status{}, []api.Alert{alert}, nil, nil); len(got) != 1 || got[0].URL != want {
			t.Errorf("needsAttention(%s) = %+v, want a link to %s", alert.Kind, got, want)
		}
	}
}
