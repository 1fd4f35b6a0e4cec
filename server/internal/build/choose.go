package build

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/scheduler"
)

// requirements holds the tier and capabilities that a build command requires.
var requirements = api.BuildImage.Requirements([]byte(`{}`))

// minMemBytes is the lowest default memory limit of a build.
const minMemBytes = 64 << 20

// A candidate is a node that is allowed to run a task.
type candidate struct {
	scheduler.Node
	settings api.BuilderSettings
	slots    []int // build slots in use
}

// A verdict reports whether a node can run a task. Lower values are better.
type verdict int

const (
	ready       verdict = iota
	busy                // all slots are in use
	unavailable         // the node may recover by itself
	impossible          // an operator must change something
)

// A choice is the outcome of [choose].
type choice struct {
	verdict verdict
	node    candidate // if the verdict is ready
	reason  string    // otherwise
}

// choose selects the node for a task. It prefers the node with the ID lastNode, which
// has the service's layers in its cache, and otherwise the least loaded one. The node
// that the app is placed on need not be enabled as a builder, but is then chosen only if
// no enabled builder is ready or busy, because a build can starve the node's apps.
func choose(t taskSpec, lastNode string, candidates []candidate) choice {
	if len(candidates) == 0 {
		return choice{verdict: impossible, reason: "no node is enabled as a builder, and the app is not placed on " +
			"a node by name; run `beckon node builder enable NODE`, or deploy with --node"}
	}
	var choices []choice
	for _, c := range candidates {
		v, reason := c.check(t)
		choices = append(choices, choice{v, c, fmt.Sprintf("node %s %s", c.Name, reason)})
	}
	if slices.ContainsFunc(choices, func(c choice) bool { return c.node.settings.Enabled && c.verdict <= busy }) {
		choices = slices.DeleteFunc(choices, func(c choice) bool { return !c.node.settings.Enabled })
	}
	load := func(c choice) int {
		if c.node.ID == lastNode {
			return -1
		}
		return len(c.node.slots)
	}
	best := slices.MinFunc(choices, func(a, b choice) int {
		return cmp.Or(cmp.Compare(a.verdict, b.verdict), cmp.Compare(load(a), load(b)))
	})
	var reasons []string
	for _, c := range choices {
		if c.verdict == best.verdict {
			reasons = append(reasons, c.reason)
		}
	}
	best.reason = strings.Join(reasons, "; ")
	if best.verdict == impossible {
		best.reason += "; to add a builder, run `beckon node builder enable NODE`"
	}
	return best
}

// check returns the verdict for a node and, unless it is ready, a reason that
// completes a sentence starting with the node's name.
func (c candidate) check(t taskSpec) (verdict, string) {
	if reason := c.unsuitable(t); reason != "" {
		return impossible, reason
	}
	if reason := c.unhealthy(t); reason != "" {
		return unavailable, reason
	}
	if len(c.slots) >= c.settings.MaxConcurrent {
		return busy, fmt.Sprintf("is at its limit of concurrent builds (%d)", c.settings.MaxConcurrent)
	}
	return ready, ""
}

// unsuitable returns why the node cannot run t until an operator acts, or "".
func (c candidate) unsuitable(t taskSpec) string {
	emulates := slices.ContainsFunc(c.settings.Platforms, func(p string) bool { return sameArch(p, t.Platform) })
	switch {
	case c.Tier != nil && *c.Tier < int(requirements.Tier):
		return fmt.Sprintf("allows tier %d, but builds require tier %d", *c.Tier, requirements.Tier)
	case !c.HasEncryptionKey,
		c.Hello != nil && len(api.MissingCapabilities(requirements.Capabilities, c.Hello.Capabilities)) > 0:
		return "does not support builds (upgrade its agent)"
	case c.OS != "" && !sameArch(c.OS+"/"+c.Arch, t.Platform) && !emulates:
		return fmt.Sprintf("is %s/%s (if it can emulate %s, enable it with --platform %[3]s)", c.OS, c.Arch, t.Platform)
	case c.Availability != api.Schedulable && c.ID != t.PlacementNode: // an app is updated even on a cordoned node
		return "is " + string(c.Availability)
	case c.Health == nil:
		return ""
	case c.Health.Runtimes[string(api.RuntimeDocker)].Reason == "absent":
		return "does not have Docker"
	case t.Static && c.dockerProblem() == "" && !slices.Contains(c.Health.Features, api.FeatureStaticSites):
		return "does not offer the feature " + api.FeatureStaticSites + " (upgrade its agent, or use Docker Engine)"
	}
	return ""
}

// unhealthy returns why the node temporarily cannot run t, or "".
func (c candidate) unhealthy(t taskSpec) string {
	h := c.Health
	switch {
	case !c.Online:
		return "is offline"
	case h == nil && t.Static:
		return "has not reported its features"
	case h == nil:
		return ""
	case h.State != nil && !h.State.Writable:
		return "cannot write to its state directory"
	case h.Registry != nil && h.Registry.Configured && !h.Registry.Reachable:
		return "cannot reach the built-in registry"
	}
	return c.dockerProblem()
}

// dockerProblem returns why the node cannot use Docker, or "". c.Health must be set.
func (c candidate) dockerProblem() string {
	if r, ok := c.Health.Runtimes[string(api.RuntimeDocker)]; ok && !r.Available {
		return fmt.Sprintf("cannot use Docker (%s)", api.Truncate(cmp.Or(r.Message, r.Reason), 200))
	}
	return ""
}

// freeSlot returns the lowest slot that is not in use.
func (c candidate) freeSlot() (slot int) {
	for slices.Contains(c.slots, slot) {
		slot++
	}
	return slot
}

// memLimit returns the memory limit of a build in bytes, or 0 if the node's memory is
// unknown. See [api.BuilderSettings].
func (c candidate) memLimit() int64 {
	if c.settings.MemBytes > 0 || c.MemBytes == 0 {
		return c.settings.MemBytes
	}
	return max(c.MemBytes/2/int64(c.settings.MaxConcurrent), minMemBytes)
}

// sameArch reports whether two platforms of the form OS/ARCH[/VARIANT] are equal apart
// from their variants, which nodes do not report.
func sameArch(a, b string) bool {
	x, y := strings.Split(a, "/"), strings.Split(b, "/")
	return len(x) > 1 && len(y) > 1 && slices.Equal(x[:2], y[:2])
}
