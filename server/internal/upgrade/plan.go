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
	// DowngradeFrom lists the versions newer than the target that the selected nodes
	// ran, or were moving to, when the operator started the rollout. A node with any
	// other newer version got it later, by hand or after the backup that the rollout
	// was restored from, so the operator did not ask to downgrade it.
	DowngradeFrom []string `json:"downgrade_from,omitempty"`
}

// A target is the release that a rollout installs.
type target struct {
	version  string
	binaries []api.AgentBinary
	params
}

// normalize returns an agent's version as releases spell it.
func normalize(version string) string { return strings.TrimPrefix(version, "v") }

// isDowngradeFrom reports whether version is newer than the target. A version that
// is not semantic, such as that of a development build, is older than any other.
func (t target) isDowngradeFrom(version string) bool {
	return semver.Compare("v"+version, "v"+t.version) > 0
}

// obsolete returns why the target no longer applies to h, or "" if it does.
func (t target) obsolete(h host) string {
	switch {
	case h.Status != api.StatusActive:
		return "the node has status " + string(h.Status)
	case len(t.binaries) == 0:
		return fmt.Sprintf("the server no longer has release %s", t.version)
	case t.isDowngradeFrom(h.AgentVersion) && !slices.Contains(t.DowngradeFrom, h.AgentVersion):
		return fmt.Sprintf("the agent has since been upgraded to %s", h.AgentVersion)
	}
	return ""
}

// ineligible returns why h cannot start an upgrade to the target, or "" if there is
// no known reason. Whatever the server does not know, the agent checks.
func (t target) ineligible(h host) string {
	if reason := t.obsolete(h); reason != "" {
		return reason
	}
	platform := api.AgentBinary{OS: h.OS, Arch: h.Arch}.Platform()
	hasBinary := slices.ContainsFunc(t.binaries, func(b api.AgentBinary) bool {
		return b.Platform() == platform
	})
	switch hello := h.Hello; {
	case hello != nil && hello.Installation != nil && hello.Installation.UpgradesDisabled != "":
		return hello.Installation.UpgradesDisabled
	case hello != nil && !slices.Contains(hello.Capabilities, api.CapabilityUpgrade):
		return "the agent does not support remote upgrades; upgrade it on the machine"
	case h.Tier != nil && *h.Tier < int(api.TierManage):
		return fmt.Sprintf("the node allows tier %d, but upgrades require tier %d", *h.Tier, api.TierManage)
	case h.OS != "" && h.Arch != "" && !hasBinary:
		return fmt.Sprintf("release %s has no binary for %s", t.version, platform)
	}
	return ""
}

// upToDate reports whether h runs the target and will keep it. The version that a
// node last announced is not proof during a trial or just after a failed one.
func (t target) upToDate(h host) bool {
	unconfirmed := h.request.version == t.version && h.request.delivered &&
		h.request.state != api.UpgradeSucceeded
	return h.Status == api.StatusActive && h.AgentVersion == t.version && !h.busy() && !unconfirmed
}

// A plan sorts the nodes that an operator selected. Lists of strings hold node IDs.
type plan struct {
	target
	selected []host
	first    []string // can start at once
	last     []string // would be slow to start, so they should not be the canary
	offline  []string
	skipped  []api.RolloutNode
	current  int // already up to date
}

func newPlan(t target, hosts []host) plan {
	p := plan{target: t, selected: hosts}
	for _, h := range hosts {
		for _, version := range []string{h.AgentVersion, h.nextVersion()} {
			if p.isDowngradeFrom(version) && !slices.Contains(p.DowngradeFrom, version) {
				p.DowngradeFrom = append(p.DowngradeFrom, version)
			}
		}
		switch reason := p.ineligible(h); {
		case p.upToDate(h):
			p.current++
		case reason != "":
			p.skipped = append(p.skipped, api.RolloutNode{NodeID: h.ID, Node: h.Name, Message: reason})
		case h.Presence == api.Offline:
			p.offline = append(p.offline, h.ID)
		case h.Presence == api.PresenceUnknown || h.busy() || h.outdated:
			p.last = append(p.last, h.ID)
		default:
			p.first = append(p.first, h.ID)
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
		names := strings.Join(g.Nodes, ", ")
		if more := g.Count - len(g.Nodes); more > 0 {
			names += fmt.Sprintf(" and %d more", more)
		}
		parts = append(parts, fmt.Sprintf("%s (%s)", names, g.Cause))
	}
	return strings.Join(parts, "; ")
}
