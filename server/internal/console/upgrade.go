package console

import (
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

// recentUpgrades is the number of rollouts that the upgrades page lists.
const recentUpgrades = 10

type upgradesPage struct {
	Releases api.Page[api.AgentRelease]
	Rollouts []api.Rollout
}

func loadUpgrades(r *request) upgradesPage {
	return upgradesPage{
		Releases: get(r, api.ListAgentReleases, api.ListAgentReleasesRequest{PageRequest: r.pageRequest()}),
		Rollouts: get(r, api.ListRollouts, api.ListRolloutsRequest{
			PageRequest: api.PageRequest{Limit: recentUpgrades}, Kind: api.RolloutOfAgent,
		}).Items,
	}
}

// upgradeStatus describes a node's most recent upgrade request.
func upgradeStatus(u api.NodeUpgrade) status {
	switch u.State {
	case api.UpgradeSucceeded:
		return status{severityOK, "Upgraded to " + u.DesiredVersion}
	case api.UpgradeDownloading, api.UpgradeWaiting, api.UpgradeTrial:
		return status{severityPending, "Upgrading to " + u.DesiredVersion}
	}
	s := statusOf(u.State)
	s.Text = "Upgrade to " + u.DesiredVersion + " " + strings.ToLower(s.Text)
	return s
}

// upgradeUnavailable explains why a node cannot be upgraded to any release. It
// returns "" if it finds no reason. The server makes the final decision when it
// plans an upgrade.
func upgradeUnavailable(n api.Node) string {
	tier := n.Tier
	if n.Config != nil {
		tier = n.Config.Settings.EffectiveTier(tier)
	}
	switch {
	case n.Hello != nil && n.Hello.Installation != nil && n.Hello.Installation.UpgradesDisabled != "":
		return n.Hello.Installation.UpgradesDisabled
	case tier != nil && *tier < int(api.TierManage):
		return fmt.Sprintf("the node allows tier %d, but upgrades require tier %d", *tier, api.TierManage)
	case n.Hello != nil && !slices.Contains(n.Hello.Capabilities, api.CapabilityUpgrade):
		return "the agent does not support remote upgrades; upgrade it on the machine"
	}
	return ""
}

type upgradeAction = action[api.UpgradeAgentsRequest, api.UpgradeAgentsResponse]

const upgradeHelp = "Apps keep running. If the new agent cannot connect, the node returns to its previous version."

var (
	releaseField  = form.Field{Name: "version", Label: "Release"}
	rolloutFields = []form.Field{
		{Name: "canary", Label: "Canary nodes", Type: "number", Placeholder: "1"},
		{Name: "parallel", Label: "Nodes per batch (N or N%)", Placeholder: "10%"},
		{Name: "failures", Label: "Failures before pausing", Type: "number", Placeholder: "1"},
		{Name: "healthy", Label: "Minimum healthy time (s)", Type: "number", Placeholder: "10"},
	}
)

var upgradeActions = map[string]anyAction{
	"release/upload": uploadAction[api.AddAgentBinaryResponse]{
		endpoint: api.AddAgentBinary,
		label:    "Upload binary", submitLabel: "Upload", title: "Upload an agent binary",
		help: "A release has one binary per platform. The server reads the version and platform from the file.",
		fields: []form.Field{
			{Label: "beckon-agent binary", Type: "body", Required: true},
			{Name: "version", Label: "Version", Help: "Needed only if the binary has no version stamp."},
		},
		params: func(v *form.Values) any { return api.AddAgentBinaryRequest{Version: v.String("version")} },
		message: func(res api.AddAgentBinaryResponse) string {
			if !res.Created {
				return fmt.Sprintf("Release %s already has this %s binary", res.Release.Version, res.Binary.Platform())
			}
			return fmt.Sprintf("Added %s to release %s", res.Binary.Platform(), res.Release.Version)
		},
	},
	"release/remove": action[api.DeleteAgentReleaseRequest, api.AgentRelease]{
		endpoint: api.DeleteAgentRelease, destructive: true,
		label: "Remove", title: "Remove release $version?", message: "Removed release $version",
		help: "This deletes its binaries from the server. Nodes that run it are not affected.",
		build: func(v *form.Values) api.DeleteAgentReleaseRequest {
			return api.DeleteAgentReleaseRequest{Version: v.String("version")}
		},
	},
	"upgrade/start": upgradeAction{
		endpoint: api.UpgradeAgents, prepare: prepareUpgrade, preview: previewUpgrade, redirect: upgradeURL,
		label: "Upgrade nodes", submitLabel: "Upgrade", title: "Upgrade agents",
		help: upgradeHelp, message: "Upgrade to $version requested",
		fields: []form.Field{
			releaseField,
			nodeNamesField,
			{
				Name: "labels", Label: "Nodes by label", Placeholder: "site=berlin",
				Help: "Leave both empty to upgrade all nodes.",
			},
		},
		build: func(v *form.Values) api.UpgradeAgentsRequest {
			selector := parseSelector(v)
			selector.AllNodes = selector.IsEmpty()
			return parseUpgrade(v, selector)
		},
	},
	// One rollout covers all of the selected nodes, so this is not a bulk action.
	"node/upgrade": upgradeAction{
		endpoint: api.UpgradeAgents, prepare: prepareUpgrade, preview: previewUpgrade, redirect: upgradeURL,
		label: "Upgrade", title: "Upgrade the agent on $node",
		help: upgradeHelp, message: "Upgrade to $version requested",
		fields: []form.Field{releaseField},
		build: func(v *form.Values) api.UpgradeAgentsRequest {
			return parseUpgrade(v, api.NodeSelector{Nodes: v.Form["node"]})
		},
	},
}

// prepareUpgrade adds the releases to a dialog, and the rollout options unless it is
// for a single node.
func prepareUpgrade(r *request, d *dialog) {
	if len(r.Form["node"]) != 1 {
		d.ShortFields = rolloutFields
	}
	req := api.ListAgentReleasesRequest{PageRequest: api.PageRequest{Limit: api.MaxPage}}
	releases := get(r, api.ListAgentReleases, req).Items
	if r.err == nil && len(releases) == 0 {
		r.err = api.Errorf(api.NotFound, "the server has no agent release; upload one under Nodes > Agent upgrades")
	}
	field := d.field(releaseField.Name)
	for _, release := range releases {
		field.Options = append(field.Options, form.Option{Value: release.Version, Label: release.Version})
	}
}

func parseUpgrade(v *form.Values, selector api.NodeSelector) api.UpgradeAgentsRequest {
	return api.UpgradeAgentsRequest{
		NodeSelector: selector, Version: v.String("version"),
		Rollout: api.RolloutPolicy{
			Canary: v.OptionalInt("canary"), MaxParallel: v.String("parallel"),
			MaxFailures: v.Int("failures"), MinHealthyS: v.OptionalInt("healthy"),
		},
	}
}

// previewUpgrade returns lines of text that describe what an upgrade would do. It
// sets r.err if the upgrade would do nothing.
func previewUpgrade(r *request, req api.UpgradeAgentsRequest) []string {
	req.DryRun = true
	plan := get(r, api.UpgradeAgents, req)
	effects := []string{fmt.Sprintf("Upgrade to %s: %s", plan.Version, count(plan.Upgrading, "node"))}
	if plan.Offline > 0 {
		effects[0] += fmt.Sprintf(", including %d offline that will upgrade after reconnecting", plan.Offline)
	}
	if plan.UpToDate > 0 {
		effects = append(effects, fmt.Sprintf("Already on %s: %s", plan.Version, count(plan.UpToDate, "node")))
	}
	for _, group := range plan.Skipped {
		effects = append(effects, fmt.Sprintf("Skip %s: %s", listNames(group.Nodes, group.Count), group.Cause))
	}
	if r.err == nil && plan.Upgrading == 0 {
		r.err = api.Errorf(api.NoEligibleNode, "there is nothing to upgrade\n%s", strings.Join(effects[1:], "\n"))
	}
	return effects
}

func upgradeURL(res api.UpgradeAgentsResponse) string {
	if res.Rollout == nil { // the nodes changed after the preview
		return "/upgrades"
	}
	return "/rollouts/" + res.Rollout.ID
}
