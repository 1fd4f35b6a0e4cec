package scheduler

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// Unschedulable returns nil if the app can be deployed to at least one node.
// Otherwise it returns [api.NoNodeMatches] if the placement matches no node, or
// [api.NoEligibleNode] with the most common reasons and some nodes for each.
func Unschedulable(app App, decisions []Decision) error {
	var matching []Decision
	for _, d := range decisions {
		if d.Eligible {
			return nil
		}
		if d.Matches {
			matching = append(matching, d)
		}
	}
	switch p := app.Placement; {
	case len(matching) > 0:
		return api.Errorf(api.NoEligibleNode, "no node can run the app. %s", Summarize(matching))
	case app.DatabaseNode != "":
		return api.Errorf(api.NoNodeMatches, "the app must run on the node that has %s, "+
			"which its placement does not select; deploy it to that node", describeDatabases(app.Spec))
	case p.Node != "":
		return api.Errorf(api.NoNodeMatches, "there is no active node %q", p.Node)
	case len(p.Labels) > 0:
		return api.Errorf(api.NoNodeMatches,
			"no active machine has all of the labels %s (Kubernetes clusters do not run apps)", p.Labels)
	}
	return api.Errorf(api.NoNodeMatches,
		"there are no active machines; join and approve one first (Kubernetes clusters do not run apps)")
}

// Summarize groups decisions by reason and formats each group as "NODES: REASON",
// largest group first. It lists at most five reasons, and five nodes for each.
func Summarize(decisions []Decision) string {
	names := map[string][]string{} // by reason
	for _, d := range decisions {
		names[d.Reason] = append(names[d.Reason], d.NodeName)
	}
	const limit = 5 // reasons, and names per reason
	reasons := slices.SortedFunc(maps.Keys(names), func(a, b string) int {
		return cmp.Or(cmp.Compare(len(names[b]), len(names[a])), strings.Compare(a, b))
	})
	var parts []string
	for _, reason := range reasons[:min(len(reasons), limit)] {
		nodes := slices.Sorted(slices.Values(names[reason]))
		parts = append(parts, api.JoinNames(nodes, len(nodes), limit)+": "+reason)
	}
	if len(reasons) > limit {
		parts = append(parts, "Other nodes have other reasons")
	}
	return strings.Join(parts, ". ")
}
