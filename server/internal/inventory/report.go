package inventory

import (
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	maxCollectorErrorBytes = 512
	maxSyncErrorBytes      = 1024
)

// report is what a Kubernetes agent last reported about its collectors. A collector
// watches one or more kinds of resources.
type report struct {
	collectors []api.CollectorStatus
	syncError  string
	at         int64 // Unix milliseconds
}

// recordReport stores a report, and records one event for the collectors that have
// started to fail and another for those that have recovered.
func (inv *inventory) recordReport(tx *store.Tx, reported []api.CollectorStatus, syncError string) error {
	collectors := collectorStatuses(inv.scope, reported)
	var failed, recovered []string
	for i, before := range collectorStatuses(inv.scope, inv.report.collectors) {
		wasFailing := before.State == api.CollectorFailing
		switch c := collectors[i]; {
		case wasFailing && c.State == api.CollectorStarting:
			collectors[i] = before // restarting the agent is not a recovery
		case wasFailing && c.State == api.CollectorRunning:
			recovered = append(recovered, string(c.Name))
		case !wasFailing && c.State == api.CollectorFailing:
			failed = append(failed, string(c.Name))
		}
	}
	inv.report = report{collectors, api.OneLine(syncError, maxSyncErrorBytes), tx.Now.UnixMilli()}
	if err := inv.saveReport(tx); err != nil {
		return err
	}
	if len(failed) > 0 {
		err := event.RecordStateChange(tx, api.Event{
			Kind: "collector_failed", NodeID: inv.nodeID,
			Message: strings.Join(failed, ", ") + ": " + findCollector(collectors, api.Collector(failed[0])).Error,
		})
		if err != nil {
			return err
		}
	}
	if len(recovered) == 0 {
		return nil
	}
	return event.RecordStateChange(tx, api.Event{
		Kind: "collector_recovered", NodeID: inv.nodeID, Message: strings.Join(recovered, ", "),
	})
}

func (inv *inventory) saveReport(tx *store.Tx) error {
	_, err := tx.Exec(`UPDATE inventories SET collectors = $2, error = $3, reported_at = $4 WHERE node_id = $1`,
		inv.nodeID, store.JSON(inv.report.collectors), inv.report.syncError, inv.report.at)
	if err != nil {
		return fmt.Errorf("store collector status: %w", err)
	}
	return nil
}

// collectorStatuses returns the status of every collector, ordered by tier. It uses
// the reported status only for the collectors that the inventory scope enables.
func collectorStatuses(scope api.InventoryScope, reported []api.CollectorStatus) []api.CollectorStatus {
	var statuses []api.CollectorStatus
	for _, kind := range api.KubeKinds() {
		status := api.CollectorStatus{Name: kind.Collector, State: api.CollectorStarting}
		switch r := findCollector(reported, kind.Collector); {
		case kind.Tier > scope.Tier:
			status.State = api.CollectorDisabled
		case !scope.IncludesKind(kind.Kind):
			status.State = api.CollectorPaused
		case r.State == api.CollectorRunning:
			status.State = r.State
		case r.State == api.CollectorFailing:
			status.State, status.Error = r.State, api.OneLine(r.Error, maxCollectorErrorBytes)
		}
		statuses = append(statuses, status)
	}
	return slices.Compact(statuses) // some collectors have several kinds
}

// findCollector returns the status with the given name, or the zero value.
func findCollector(statuses []api.CollectorStatus, name api.Collector) api.CollectorStatus {
	for _, status := range statuses {
		if status.Name == name {
			return status
		}
	}
	return api.CollectorStatus{}
}
