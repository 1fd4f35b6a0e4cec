package alert_test

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestInventoryStaleAlertFiresAndResolves(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		const title = "The inventory is stale on prod"
		f.must(f.Alerts.UpdateRule(t.Context(),
			api.UpdateAlertRuleRequest{Kind: api.AlertInventoryStale, DelayS: new(0)}))
		cluster := f.JoinCluster(t, "prod", 2)
		f.online = append(f.online, cluster)
		f.expectNotifications(title)
		cluster.SyncInventory(t)
		f.expectNotifications("Resolved: " + title)

		// Restoring the server from a backup must not fire the alert.
		f.simulateRestore()
		f.expectNotifications()
	})
}
