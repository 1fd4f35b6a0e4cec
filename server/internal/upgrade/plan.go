package upgrade

import (
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"golang.org/x/mod/semver"
)

// params holds the settings of an agent rollout.
type params struct {
	// DowngradeFrom lists the newer versions that the rollout may replace: those that
	// the selected nodes ran, or were upgrading to, when the operator started it. Any
	// other newer version was installed later, either by hand or by an upgrade that a
	// server restore erased from the database. The operator did not ask to replace it.
	DowngradeFrom []string `json:"downgrade_from,omitempty"`
}

// A target is the release (agent version and binaries) that a rollout installs.
type target struct {
	version  string
	binaries []api.AgentBinary
	params
}

// normalizeVersion returns an agent's version without a leading "v".
func normalizeVersion(version string) string { return strings.TrimPrefix(version, "v") }

// isDowngradeFrom reports whether version is newer than the target. A version that
// is not semantic, such as that of a development build, is older than any other.
func (t target) isDowngradeFrom(version string) bool {
	return semver.Compare("v"+version, "v"+t.version) > 0
}

// obsoleteReason returns why the target no longer applies to n, or "" if it does.
func (t target) obsoleteReason(n nodeInfo) string {
	switch {
	case n.Status != api.StatusActive:
		return "the node has status " + string(n.Status)
	case len(t.binaries) == 0:
		return fmt.Sprintf("the server no longer has release %s", t.version)
	case t.isDowngradeFrom(n.AgentVersion) && !slices.Contains(t.DowngradeFrom, n.AgentVersion):
		return fmt.Sprintf("the agent has since been upgraded to %s", n.AgentVersion)
	}
	return ""
}

// skipReason returns why n cannot start an upgrade to the target, or "" if there is
// no known reason. The agent checks any requirement for which the server lacks data.
func (t target) skipReason(n nodeInfo) string {
	if reason := t.obsoleteReason(n); reason != "" {
		return reason
	}
	platform := api.AgentBinary{OS: n.OS, Arch: n.Arch}.Platform()
	hasBinary := slices.ContainsFunc(t.binaries, func(b api.AgentBinary) bool {
		return b.Platform() == platform
	})
	switch hello := n.Hello; { // the system information that the agent reports
	case hello != nil && hello.Installation != nil && hello.Installation.UpgradesDisabled != "":
		return hello.Installation.UpgradesDisabled
	case hello != nil && !slices.Contains(hello.Capabilities, api.CapabilityUpgrade):
		return "the agent does not support remote upgrades; upgrade it on the machine"
	case n.Tier != nil && *n.Tier < int(api.TierManage):
		return fmt.Sprintf("the node allows tier %d, but upgrades require tier %d", *n.Tier, api.TierManage)
	case n.OS != "" && n.Arch != "" && !hasBinary:
		return fmt.Sprintf("release %s has no binary for %s", t.version, platform)
	}
	return ""
}

// upToDate reports whether n runs the target and will keep it. The version that a
// node last reported is not proof, because the agent runs a new version for a trial
// period and rolls back if the trial fails.
func (t target) upToDate(n nodeInfo) bool {
	unconfirmed := n.request.version == t.version && n.request.delivered &&
		n.request.state != api.UpgradeSucceeded
	return n.Status == api.StatusActive && n.AgentVersion == t.version && !n.busy() && !unconfirmed
}

// A plan groups the nodes that an operator selected. Lists of strings hold node IDs.
type plan struct {
	target
	selected []nodeInfo
	first    []string // nodes that can start upgrading immediately
	last     []string // nodes that may be slow to start and should not be in the first batch
	offline  []string
	skipped  []api.RolloutNode
	current  int // number of nodes that are already up to date
}

func newPlan(t target, nodes []nodeInfo) plan {
	p := plan{target: t, selected: nodes}
	for _, n := range nodes {
		for _, version := range []string{n.AgentVersion, n.nextVersion()} {
			if p.isDowngradeFrom(version) && !slices.Contains(p.DowngradeFrom, version) {
				p.DowngradeFrom = append(p.DowngradeFrom, version)
			}
		}
		switch reason := p.skipReason(n); {
		case p.upToDate(n):
			p.current++
		case reason != "":
			p.skipped = append(p.skipped, api.RolloutNode{NodeID: n.ID, Node: n.Name, Message: reason})
		case n.Presence == api.Offline:
			p.offline = append(p.offline, n.ID)
		case n.Presence == api.PresenceUnknown || n.busy() || n.outdated:
			p.last = append(p.last, n.ID)
		default:
			p.first = append(p.first, n.ID)
		}
	}
	return p
}

func (p plan) summary() api.UpgradeAgentsResponse {
	return api.UpgradeAgentsResponse{
		Version: p.version, Upgrading: len(p.first) + len(p.last) + len(p.offline),
		Offline: len(p.offline), UpToDate: p.current, Skipped: rollout.GroupFailures(p.skipped),
	}
}

func (p plan) describeSkipped() string {
	var parts []string
	for _, g := range rollout.GroupFailures(p.skipped) {
		names := api.JoinNames(g.Nodes, g.Count, len(g.Nodes))
		parts = append(parts, fmt.Sprintf("%s (%s)", names, g.Cause))
	}
	return strings.Join(parts, "; ")
}
