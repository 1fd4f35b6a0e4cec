package httpapi

import (
	"cmp"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/metric"
	"github.com/beckon-fleet/beckon/server/internal/node"
)

// maxAgentVersions limits the series of [metric.NodesByAgentVersion], whose label
// values come from agents.
const maxAgentVersions = 20

// collectAgents counts the active nodes by agent version and by upgrade state.
func collectAgents(snapshot *metric.Snapshot, totals node.Totals) {
	byVersion := map[string]int{}
	var other int
	for reported, n := range totals.ByAgentVersion {
		if version, err := api.ParseVersion(reported); err == nil {
			byVersion[version] += n
		} else {
			other += n
		}
	}
	versions := slices.SortedFunc(maps.Keys(byVersion), func(a, b string) int {
		return cmp.Or(cmp.Compare(byVersion[b], byVersion[a]), cmp.Compare(a, b))
	})
	for i, version := range versions {
		if i < maxAgentVersions {
			snapshot.Add(metric.NodesByAgentVersion, float64(byVersion[version]), version)
		} else {
			other += byVersion[version]
		}
	}
	snapshot.Add(metric.NodesByAgentVersion, float64(other), "other")
	for _, state := range []api.UpgradeState{
		api.UpgradePending, api.UpgradeDownloading, api.UpgradeWaiting, api.UpgradeTrial,
		api.UpgradeSucceeded, api.UpgradeFailed, api.UpgradeRolledBack,
	} {
		snapshot.Add(metric.AgentUpgrades, float64(totals.ByUpgradeState[state]), string(state))
	}
}
