package inventory

import (
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// MaxTier returns the highest access tier that a cluster's Helm release allows. It
// is 0 until the agent has joined.
func MaxTier(cluster api.Node) int {
	if cluster.Tier == nil {
		return api.KubeTierIdentity
	}
	return min(*cluster.Tier, api.KubeTierWorkloads)
}

// Scope returns which resources are collected from a cluster. It depends only on the
// cluster's own settings and tier, not on the fleet-wide settings.
func Scope(cluster api.Node) api.InventoryScope {
	return cluster.Settings.InventoryScope(MaxTier(cluster))
}

// ApplyScope must be called by a transaction that has changed a cluster's settings
// or tier. If the scope differs from the old one, it deletes the resources outside
// the new scope and makes the agent send a new snapshot.
func ApplyScope(tx *store.Tx, nodeID string, old api.InventoryScope) error {
	inv, err := loadForUpdate(tx, nodeID)
	if err != nil || inv.scope.Equal(old) {
		return err
	}
	for state, s := range map[snapshotState]*snapshot{frozen: inv.visible, discarded: inv.hidden} {
		if s == nil {
			continue
		}
		for _, r := range removedRanges(old, inv.scope) {
			if err := s.deleteRange(tx, r); err != nil {
				return err
			}
		}
		s.state = state
		if err := s.save(tx); err != nil {
			return err
		}
	}
	// A collector that is resumed later must not show the status that it had before it
	// was paused.
	inv.report.collectors = collectorStatuses(inv.scope, inv.report.collectors)
	if err := inv.saveReport(tx); err != nil {
		return err
	}
	return event.RecordStateChange(tx, api.Event{
		Kind: "inventory_scope_changed", NodeID: nodeID, Message: describeScope(inv.scope),
	})
}

// removedRanges selects the resources that old includes and next does not.
func removedRanges(old, next api.InventoryScope) (ranges []keyRange) {
	for _, info := range api.KubeKinds() {
		if !next.IncludesKind(info.Kind) {
			ranges = append(ranges, rangeOf(info.Kind, ""))
			continue
		}
		for _, namespace := range next.ExcludedNamespaces {
			switch {
			case slices.Contains(old.ExcludedNamespaces, namespace):
			case info.Namespaced:
				ranges = append(ranges, rangeOf(info.Kind, namespace))
			case info.Kind == api.KubeKindNamespace:
				ranges = append(ranges, rangeOfKey(api.KubeResourceKey{Kind: info.Kind, Name: namespace}))
			}
		}
	}
	return ranges
}

// describeScope returns text such as "tier 2; excluded namespaces: a, b".
func describeScope(scope api.InventoryScope) string {
	text := fmt.Sprintf("tier %d", scope.Tier)
	var paused []string
	for _, collector := range scope.PausedCollectors {
		paused = append(paused, string(collector))
	}
	if len(paused) > 0 {
		text += "; paused collectors: " + strings.Join(paused, ", ")
	}
	if len(scope.ExcludedNamespaces) > 0 {
		text += "; excluded namespaces: " + api.Abbreviate(scope.ExcludedNamespaces)
	}
	return text
}
