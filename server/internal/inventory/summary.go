package inventory

import (
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// reportTTL is how long an inventory remains current without a status report.
// Agents send one every minute.
const reportTTL = 3 * time.Minute

// Summary describes the inventory of a cluster whose agent has the given presence.
// Its cost does not depend on the number of resources.
func Summary(tx *store.Tx, nodeID string, presence api.Presence) (api.InventorySummary, error) {
	inv, err := load(tx, nodeID)
	if err != nil {
		return api.InventorySummary{}, err
	}
	paused, err := fleetpause.IsPaused(tx)
	return inv.summary(presence, paused, tx.Now), err
}

func (inv *inventory) summary(presence api.Presence, fleetPaused bool, now time.Time) api.InventorySummary {
	s := api.InventorySummary{
		State:      api.InventoryPending,
		Reason:     inv.staleReason(presence, fleetPaused, now),
		Counts:     map[api.KubeKind]int{},
		Collectors: collectorStatuses(inv.scope, inv.report.collectors),
	}
	if v := inv.visible; v != nil {
		s.State, s.Counts, s.Deltas = api.InventoryCurrent, v.counts, v.seq
		s.SnapshotAt, s.UpdatedAt = store.Time(v.committedAt), store.Time(v.updatedAt)
		if s.Reason != "" {
			s.State = api.InventoryStale
		}
	}
	return s
}

// staleReason returns why the inventory is not current, or "" if it is. Causes take
// precedence over their effects.
func (inv *inventory) staleReason(presence api.Presence, fleetPaused bool, now time.Time) string {
	switch {
	case inv.status == api.StatusPending:
		return "the agent has not joined yet"
	case inv.status == api.StatusAwaitingApproval:
		return "the cluster is awaiting approval"
	case inv.status == api.StatusRevoked:
		return "the cluster was revoked"
	case inv.status == api.StatusLeft:
		return "the cluster has left the fleet"
	case fleetPaused:
		return "collection is paused after a restore; check the cluster's scope, then run `beckon fleet resume`"
	case presence != api.Online:
		return "the agent is offline"
	case inv.report.at != 0 && now.Sub(time.UnixMilli(inv.report.at)).Abs() > reportTTL:
		return "the agent has stopped reporting the status of its collectors"
	}
	var reason string
	for _, c := range collectorStatuses(inv.scope, inv.report.collectors) {
		switch {
		case c.State == api.CollectorFailing:
			return fmt.Sprintf("the %s collector is failing: %s", c.Name, c.Error)
		case c.State == api.CollectorStarting && reason == "":
			reason = fmt.Sprintf("the %s collector is starting", c.Name)
		}
	}
	switch {
	case inv.report.syncError != "":
		return "the agent cannot send the inventory: " + inv.report.syncError
	case inv.visible == nil:
		return "waiting for the first snapshot"
	case inv.visible.state == frozen:
		return "waiting for a new snapshot"
	}
	return reason
}
