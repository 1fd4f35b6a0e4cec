package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// rank is a node's priority when an app is to run on a fixed number of nodes
// (Placement.Count). Lower ranks are selected first. Spreading across label values
// and node load only break ties within a rank, so they never cause an app to move.
type rank int

const (
	rankRunning    rank = iota // has the app and can be updated
	rankImpaired               // has the app, but is ineligible or recently went offline
	rankPinned                 // draining or offline too long, but has the app and its data
	rankHasVolumes             // has data from an earlier deployment
	rankNew                    // can take the app now
	rankDraining               // draining; keeps the app until there is a replacement
	rankLost                   // has the app, but has been offline for too long
	rankOffline                // can take the app when it returns
	rankExcluded
)

func (c candidate) rank(stateful bool) rank {
	staying := c.HasApp && !c.draining() && !c.Lost
	switch {
	case staying && c.Online && c.ineligibleReason == "":
		return rankRunning
	case staying:
		return rankImpaired
	case c.HasApp && (stateful || c.HasVolumes):
		return rankPinned
	case c.HasApp && c.Lost:
		return rankLost
	case c.HasApp:
		return rankDraining
	case c.HasVolumes:
		return rankHasVolumes
	case c.ineligibleReason != "":
		return rankExcluded
	case c.Online:
		return rankNew
	}
	return rankOffline
}

// hasWritableMount reports whether the spec stores data on its node.
func hasWritableMount(spec api.AppSpec) bool {
	for _, service := range spec.Services {
		for _, m := range service.Mounts {
			persistent := m.Type == api.MountVolume || m.Type == api.MountFile || m.Type == api.MountBind
			if persistent && !m.ReadOnly {
				return true
			}
		}
	}
	return false
}

// selectCount selects up to app.Placement.Count of the candidates.
func selectCount(app App, candidates []candidate) {
	p, stateful, reasonIfPinned := app.Placement, hasWritableMount(app.Spec), pinnedReason(app.Spec)
	var byRank [rankExcluded + 1][]candidate
	for _, c := range candidates {
		r := c.rank(stateful)
		byRank[r] = append(byRank[r], c)
	}
	remaining := p.Count
	notNeededReason := fmt.Sprintf("not needed: other nodes satisfy the count of %d", p.Count)
	selectedByValue := map[string]int{} // by value of the spread label
	for r := range rankExcluded {
		if remaining > 0 {
			sortByPreference(byRank[r], p.Spread, selectedByValue)
		}
		for _, c := range byRank[r] {
			switch {
			case remaining > 0:
				c.chooseWithRank(r, reasonIfPinned)
				selectedByValue[c.Labels[p.Spread]]++
				remaining--
			case r == rankDraining:
				c.decision.Reason = "draining"
			case r == rankLost:
				c.decision.Reason = "offline for too long; replaced by another node"
			case r == rankOffline:
				c.decision.Reason = "offline"
			default:
				c.decision.Reason = notNeededReason
			}
		}
	}
}

// pinnedReason explains why an app stays on the node that has its data. A directory
// that was empty when last measured still counts, because the app may write to it
// at any time.
func pinnedReason(spec api.AppSpec) string {
	const remedy = " (to start without it elsewhere, relabel or remove the node)"
	for _, service := range spec.Services {
		if service.Archive != nil {
			return "has the process app's data directory, which does not move even if it is empty" + remedy
		}
	}
	return "has the app's data, which does not move" + remedy
}

func (c candidate) chooseWithRank(r rank, reasonIfPinned string) {
	switch {
	case r == rankPinned && c.draining():
		c.blockDrain(reasonIfPinned)
	case c.HasApp && c.draining():
		c.blockDrain("no other node can take the app; add one, or lower the count")
	case r == rankHasVolumes && c.Online && c.ineligibleReason == "":
		c.choose("has the app's volumes")
	case r == rankPinned || r == rankHasVolumes:
		c.choose(reasonIfPinned)
	case r == rankLost:
		c.choose("no other node can take the app")
	case c.HasApp:
		c.choose("already has the app")
	default:
		c.choose("chosen by spread and free capacity")
	}
}

// sortByPreference orders candidates so that the first n, for any n, are spread as
// evenly as possible across the values of a label. selectedByValue is the number of
// nodes already selected for each value. Nodes without the label count as one
// value. Ties go to the least loaded node.
func sortByPreference(candidates []candidate, label string, selectedByValue map[string]int) {
	slices.SortFunc(candidates, compareLoad)
	// A node's position is n if it would be the nth selected node with its label value.
	position := make(map[*Node]int, len(candidates))
	seen := map[string]int{}
	for _, c := range candidates {
		value := c.Labels[label]
		seen[value]++
		position[c.Node] = selectedByValue[value] + seen[value]
	}
	slices.SortFunc(candidates, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(position[a.Node], position[b.Node]), compareLoad(a, b))
	})
}

// compareLoad orders two candidates of the same rank.
func compareLoad(a, b candidate) int {
	byID := strings.Compare(a.ID, b.ID)
	if a.HasApp || a.HasVolumes {
		// Ignore load, so that deploying other apps does not change which copy is
		// removed. Prefer the copy with the oldest data; "~" sorts after every ID.
		return cmp.Or(strings.Compare(cmp.Or(a.OldestVolumeID, "~"), cmp.Or(b.OldestVolumeID, "~")), byID)
	}
	return cmp.Or(cmp.Compare(a.reservedShare(), b.reservedShare()),
		cmp.Compare(a.AppCount, b.AppCount), cmp.Compare(b.MemBytes, a.MemBytes), byID)
}

// reservedShare returns the reserved fraction of the node's CPU or memory,
// whichever is higher.
func (n *Node) reservedShare() float64 {
	return max(n.ReservedCPU/float64(max(n.CPUCores, 1)), float64(n.ReservedMem)/float64(max(n.MemBytes, 1)))
}
