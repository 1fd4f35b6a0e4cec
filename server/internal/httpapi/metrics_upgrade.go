package httpapi

import (
	"cmp"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/metric"
)

// maxAgentVersions limits the series of [metric.NodesByAgentVersion], whose label
// values come from agents.
const maxAgentVersions = 20

// collectAgents counts the active nodes by agent version and by upgrade state.
func collectAgents(snapshot *metric.Snapshot, nodes []api.Node) {
	byVersion, byState := map[string]int{}, map[api.UpgradeState]int{}
	var other int
	for _, n := range nodes {
		if n.Status != api.StatusActive {
			continue
		}
		if version, err := api.ParseVersion(n.AgentVersion); err == nil {
			byVersion[version]++
		} else {
			other++
		}
		if n.Upgrade != nil {
			byState[n.Upgrade.State]++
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
		snapshot.Add(metric.AgentUpgrades, float64(byState[state]), string(state))
	}
}
