package alert

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/inventory"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// inventoryStale detects online Kubernetes clusters whose inventory is not current.
type inventoryStale struct{}

func (inventoryStale) defaults() api.AlertRule {
	return api.AlertRule{
		Kind: api.AlertInventoryStale, Title: "Inventory stale", Enabled: true, DelayS: 600,
		Description: "A Kubernetes cluster is online, but its inventory is not being updated.",
	}
}

func (k inventoryStale) scan(tx *store.Tx, rule api.AlertRule) (map[target]finding, error) {
	ids, err := tx.QueryStrings(`SELECT id FROM nodes WHERE kind = 'kubernetes' AND status = 'active'`)
	if err != nil {
		return nil, err
	}
	found := map[target]finding{}
	for _, id := range ids {
		t := target{ID: id}
		if found[t], err = k.check(tx, rule, t); err != nil {
			return nil, err
		}
	}
	return found, nil
}

func (inventoryStale) check(tx *store.Tx, _ api.AlertRule, t target) (finding, error) {
	f, err := checkNode(tx, t.ID)
	if err != nil || f.status != healthy {
		return f, err
	}
	if paused, err := fleetpause.IsPaused(tx); err != nil || paused { // collection is paused too
		return finding{node: f.node}, err
	}
	summary, err := inventory.Summary(tx, t.ID, api.Online)
	if summary.State != api.InventoryCurrent {
		f.status = failing
	}
	return f, err
}

func (inventoryStale) describe(a api.Alert, _ string) (summary, remedy string) {
	return "The inventory is stale on " + describeNodes(a, ""), "Find the cause with `beckon cluster show`."
}
