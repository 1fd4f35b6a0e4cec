package build

import (
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/scheduler"
)

// TestChoose checks which node is selected to run a build. The app is placed on the
// node named "placement", and the node named "last" has the build cache.
func TestChoose(t *testing.T) {
	t.Parallel()
	type edit = func(*candidate)
	builder := func(name string, edits ...edit) candidate {
		c := candidate{settings: api.BuilderSettings{Enabled: true, MaxConcurrent: 2}, Node: scheduler.Node{
			ID: name, Name: name, OS: "linux", Arch: "amd64", Availability: api.Schedulable, Online: true,
			HasEncryptionKey: true, Hello: &api.Hello{Capabilities: api.Capabilities()}, Health: &api.Health{},
		}}
		for _, fn := range edits {
			fn(&c)
		}
		return c
	}
	slots := func(used ...int) edit { return func(c *candidate) { c.slots = used } }
	docker := func(reason string) edit {
		return func(c *candidate) { c.Health.Runtimes = map[string]api.RuntimeHealth{"docker": {Reason: reason}} }
	}
	disabled := func(c *candidate) { c.settings.Enabled = false }
	offline := func(c *candidate) { c.Online = false }
	cordoned := func(c *candidate) { c.Availability = api.Cordoned }
	arm := func(c *candidate) { c.Arch = "arm64" }

	for _, tt := range []struct {
		name       string
		static     bool
		candidates []candidate
		verdict    verdict
		want       string // the node's name, or a part of the reason
	}{
		{"no builders", false, nil, impossible, "beckon node builder enable"},
		{"least loaded", false, []candidate{builder("a", slots(0)), builder("b")}, ready, "b"},
		{"has the cache", false, []candidate{builder("a"), builder("last", slots(0))}, ready, "last"},
		{"has the cache but is busy", false, []candidate{builder("last", slots(0, 1)), builder("z")}, ready, "z"},
		{
			"builder before placement node", false,
			[]candidate{builder("placement", disabled), builder("z", slots(0))},
			ready, "z",
		},
		{
			"busy builder before placement node", false,
			[]candidate{builder("a", slots(0, 1)), builder("placement", disabled)},
			busy, "node a is at its limit",
		},
		{
			"placement node if builders are offline", false,
			[]candidate{builder("a", offline), builder("placement", disabled, cordoned)},
			ready, "placement",
		},
		{"offline", false, []candidate{builder("a", offline), builder("b", arm)}, unavailable, "node a is offline"},
		{"cordoned", false, []candidate{builder("a", cordoned)}, impossible, "node a is cordoned"},
		{"other platform", false, []candidate{builder("a", arm)}, impossible, "--platform linux/amd64"},
		{"emulation", false, []candidate{builder("a", arm, func(c *candidate) {
			c.settings.Platforms = []string{"linux/amd64"}
		})}, ready, "a"},
		{"low tier", false, []candidate{builder("a", func(c *candidate) { c.Tier = new(1) })}, impossible, "tier 1"},
		{
			"old agent", false,
			[]candidate{builder("a", func(c *candidate) { c.Hello = &api.Hello{} })},
			impossible, "upgrade",
		},
		{"no Docker", false, []candidate{builder("a", docker("absent"))}, impossible, "does not have Docker"},
		{"Docker is down", true, []candidate{builder("a", docker("unresponsive"))}, unavailable, "cannot use Docker"},
		{"degraded", false, []candidate{builder("a", func(c *candidate) {
			c.Health.Registry = &api.RegistryHealth{Configured: true}
		})}, unavailable, "cannot reach the built-in registry"},
		{
			"static site error lists every node", true,
			[]candidate{builder("a"), builder("b")},
			impossible, "; node b does not offer",
		},
		{
			"static site before the node reports its features", true,
			[]candidate{builder("a", func(c *candidate) { c.Health = nil })},
			unavailable, "has not reported",
		},
		{"static", true, []candidate{builder("a"), builder("b", func(c *candidate) {
			c.Health.Features = []string{api.FeatureStaticSites}
		})}, ready, "b"},
	} {
		spec := taskSpec{Platform: "linux/amd64", PlacementNode: "placement", Static: tt.static}
		got := choose(spec, "last", tt.candidates)
		matches := strings.Contains(got.reason, tt.want)
		if tt.verdict == ready {
			matches = got.node.Name == tt.want
		}
		if got.verdict != tt.verdict || !matches {
			t.Errorf("%s: choose() = verdict %d, node %q, reason %q; want verdict %d and %q",
				tt.name, got.verdict, got.node.Name, got.reason, tt.verdict, tt.want)
		}
	}
}
