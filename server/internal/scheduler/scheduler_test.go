package scheduler

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

const gib = 1 << 30

// traits maps the words that describe a node in a test case to their effect.
var traits = map[string]func(*Node){
	"app":       func(n *Node) { n.HasApp = true },
	"volumes":   func(n *Node) { n.HasVolumes = true },
	"offline":   func(n *Node) { n.Online = false },
	"lost":      func(n *Node) { n.Online, n.Lost = false, true },
	"cordoned":  func(n *Node) { n.Availability = api.Cordoned },
	"draining":  func(n *Node) { n.Availability = api.Draining },
	"degraded":  func(n *Node) { n.Health = &api.Health{State: &api.StateHealth{}} },
	"busy":      func(n *Node) { n.AppCount = 3 },
	"half-full": func(n *Node) { n.ReservedMem = 2 * gib },
	"full":      func(n *Node) { n.ReservedMem = 4 * gib },
	"arm":       func(n *Node) { n.Arch = "arm64" },
	"east":      func(n *Node) { n.Labels["zone"] = "east" },
	"west":      func(n *Node) { n.Labels["zone"] = "west" },
	"unlabeled": func(n *Node) { delete(n.Labels, "site") },
}

// parseNodes parses a comma-separated list of node names, each followed by traits.
func parseNodes(text string) (nodes []Node) {
	for item := range strings.SplitSeq(text, ",") {
		words := strings.Fields(item)
		n := Node{
			ID: "node_" + words[0], Name: words[0], Labels: api.Labels{"site": "x"}, Online: true,
			OS: "linux", Arch: "amd64", CPUCores: 2, MemBytes: 4 * gib, HasEncryptionKey: true,
		}
		for _, trait := range words[1:] {
			traits[trait](&n)
		}
		nodes = append(nodes, n)
	}
	return nodes
}

func newApp(p api.Placement, mounts ...api.Mount) App {
	spec := api.AppSpec{Services: map[string]api.Service{"web": {
		Image: "web", Platform: "linux/x86_64", Mounts: mounts, NodeEnv: map[string]string{"SITE": "labels.site"},
		Resources: api.Resources{CPUCores: 0.1, MemBytes: gib},
	}}}
	return App{
		Placement: p, Spec: spec.Redact(), NeedsEncryptionKey: true,
		Requirements: api.Requirements{Tier: api.TierDeploy, Capabilities: []string{"app-services"}},
	}
}

// formatSelected returns the sorted names of the selected nodes, separated by spaces.
// A name has the suffix ":blocked" or ":ineligible" if that applies to the node.
func formatSelected(decisions []Decision) string {
	var names []string
	for _, d := range decisions {
		switch {
		case d.Selected && d.Blocked:
			names = append(names, d.NodeName+":blocked")
		case d.Eligible:
			names = append(names, d.NodeName)
		case d.Selected:
			names = append(names, d.NodeName+":ineligible")
		}
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func TestSchedule(t *testing.T) {
	site := api.Labels{"site": "x"}
	named, labeled := newApp(api.Placement{Node: "a"}), newApp(api.Placement{Labels: site})
	one, two := newApp(api.Placement{Labels: site, Count: 1}), newApp(api.Placement{Count: 2, Spread: "zone"})
	stateful := newApp(one.Placement, api.Mount{Type: api.MountVolume})
	process := App{Placement: one.Placement, Spec: api.AppSpec{
		Services: map[string]api.Service{"web": {Archive: &api.Archive{}}},
	}.Redact()}
	readOnly := newApp(one.Placement, api.Mount{Type: api.MountFile, ReadOnly: true}, api.Mount{Type: api.MountTmpfs})
	for _, tc := range []struct {
		app                 App
		nodes, want, reason string // reason is part of the reason given for the first node
	}{
		{App{}, "a", "", "no placement"},
		{named, "b app, a lost full arm", "a", "placed on node a"},
		{newApp(api.Placement{Node: "node_a"}), "a, b", "a", "named"},
		{named, "a cordoned", "", "uncordon"},
		{named, "a app draining, b", "a:blocked", "deploy it to another node"},

		{labeled, "a app unlabeled, b full, c lost, d arm", "b c", "label site=x"},
		{labeled, "a app degraded, b degraded", "a:ineligible", "degraded"},
		{labeled, "a cordoned, b app cordoned, c draining", "b", "cordoned"},
		{labeled, "a app draining, b app", "b", "draining"},
		{labeled, "a app draining, b app draining, c lost", "a:blocked b:blocked c", "no other"},

		{process, "a app volumes draining, b", "a:blocked", "even if it is empty"},
		{process, "a app volumes lost, b", "a", "data directory"},

		{one, "a half-full, b busy", "b", "not needed"},
		{one, "a busy, b", "b", "not needed"},
		{one, "a offline, b half-full", "b", "offline"},
		{one, "a offline, b full", "a", "come online"},
		{one, "b app full cordoned, a", "b", "already has"},
		{one, "b app degraded, a", "b:ineligible", "degraded"},
		{one, "b app offline, a", "b", "come online"},
		{one, "a app lost, b", "b", "replaced"},
		{readOnly, "a app lost, b", "b", "replaced"},
		{one, "c app lost, a full, b offline", "c", "no other node"},
		{one, "a app draining, b", "b", "draining"},
		{one, "a app draining, b cordoned, c offline", "a:blocked", "no other node"},
		{one, "a app offline, b app", "b", "not needed"},
		{one, "b app, a app half-full", "a", "not needed"},

		{stateful, "b app lost, a", "b", "app's data"},
		{one, "b app volumes lost, a", "b", "app's data"},
		{stateful, "b app draining, a", "b:blocked", "app's data"},
		{stateful, "b volumes half-full, a", "b", "app's volumes"},
		{stateful, "b volumes cordoned, a", "b:ineligible", "app's data"},
		{stateful, "a volumes, b app lost", "b", "not needed"},
		{stateful, "a app volumes unlabeled, b", "b", "label site=x"},

		{two, "a east, b east, c west half-full", "a c", "spread"},
		{two, "a east, b east app, c west half-full", "b c", "not needed"},
		{two, "a east app, b east app, c west", "a b", "already has"},
		{two, "a east app, b east app, c west app", "a c", "already has"},
		{two, "a full, b", "b", "1024 MiB"},
	} {
		nodes := parseNodes(tc.nodes)
		decisions := Schedule(tc.app, nodes)
		if got := formatSelected(decisions); got != tc.want || !strings.Contains(decisions[0].Reason, tc.reason) {
			t.Errorf("Schedule(%+v, %q) = %q (%s), want %q (%s)",
				tc.app.Placement, tc.nodes, got, decisions[0].Reason, tc.want, tc.reason)
		}
	}
}

func TestEligibility(t *testing.T) {
	health := func(h *api.Health, features ...string) func(*App, *Node) {
		return func(app *App, n *Node) { app.Features, n.Health = features, h }
	}
	down := func(runtime string) *api.Health {
		return &api.Health{Runtimes: map[string]api.RuntimeHealth{runtime: {Message: "no socket"}}}
	}
	for i, tc := range []struct {
		edit func(*App, *Node)
		want string // empty if the node is eligible
	}{
		{health(nil), ""},
		{health(nil, "mesh"), "no current health report"},
		{health(&api.Health{}, "mesh"), "feature mesh"},
		{health(&api.Health{Features: []string{"mesh"}}, "mesh"), ""},
		{health(&api.Health{Registry: &api.RegistryHealth{}}), ""},
		{health(&api.Health{Registry: &api.RegistryHealth{Configured: true, Reachable: true}}), ""},
		{health(&api.Health{Registry: &api.RegistryHealth{Configured: true, Error: "timeout"}}), "(timeout)"},
		{health(down("docker")), "no socket"},
		{health(down("process")), ""},
		{func(_ *App, n *Node) { n.Tier = new(1) }, "requires tier 2"},
		{func(_ *App, n *Node) { n.Tier = new(2) }, ""},
		{func(_ *App, n *Node) { n.Hello = &api.Hello{} }, "a: the agent does not support app-services; upgrade"},
		{func(_ *App, n *Node) { n.HasEncryptionKey = false }, "encryption key"},
		{func(_ *App, n *Node) { n.Labels = nil }, "label site is missing"},
		{func(_ *App, n *Node) { n.Arch = "arm64" }, "requires linux/x86_64"},
		{func(_ *App, n *Node) { n.ReservedCPU = 1.95 }, "0.1 cores"},
		{func(_ *App, n *Node) { n.ReservedCPU, n.ReservedMem = 1.9+1e-12, 3*gib }, ""},
		{func(_ *App, n *Node) { n.Arch, n.CPUCores, n.MemBytes = "", 0, 0 }, ""},
	} {
		app, nodes := newApp(api.Placement{Count: 1}), parseNodes("a")
		tc.edit(&app, &nodes[0])
		err := Unschedulable(app, Schedule(app, nodes))
		if errors.Is(err, api.NoEligibleNode) != (tc.want != "") || !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("case %d: Unschedulable() = %v, want %q", i, err, tc.want)
		}
	}
}

func TestUnschedulableErrorIsShortForLargeFleets(t *testing.T) {
	nodes := randomNodes(rand.New(rand.NewPCG(1, 1)), 1000)
	for i := range nodes {
		nodes[i].Health = &api.Health{State: &api.StateHealth{Message: fmt.Sprintf("%-4000d", max(i, 99))}}
	}
	app := newApp(api.Placement{Count: 1})
	if got := fmt.Sprint(Unschedulable(app, Schedule(app, nodes))); len(got) > 3000 ||
		!strings.Contains(got, "and 95 more: degraded") {
		t.Errorf("Unschedulable() = %q, want a short summary", got)
	}
	app.Placement.Labels = api.Labels{"site": "y"}
	if err := Unschedulable(app, Schedule(app, nodes)); !errors.Is(err, api.NoNodeMatches) {
		t.Errorf("Unschedulable() = %v, want %s", err, api.NoNodeMatches)
	}
}

func randomNodes(r *rand.Rand, count int, possibleTraits ...string) (nodes []Node) {
	for i := range count {
		text := fmt.Sprint("n", i)
		for _, trait := range possibleTraits {
			if r.IntN(4) == 0 {
				text += " " + trait
			}
		}
		nodes = append(nodes, parseNodes(text)...)
	}
	return nodes
}

// Carrying out the decisions, in any order, must not change them. Otherwise apps
// would move back and forth.
func TestDecisionsAreStable(t *testing.T) {
	for seed := range uint64(1000) {
		r := rand.New(rand.NewPCG(seed, 0))
		app := newApp(api.Placement{Count: 1 + r.IntN(6), Spread: "zone"})
		nodes := randomNodes(r, 8, strings.Fields("app volumes offline lost draining degraded half-full east west")...)
		want := formatSelected(Schedule(app, nodes))
		for range 20 {
			r.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
			decisions := Schedule(app, nodes)
			if got := formatSelected(decisions); got != want || len(strings.Fields(got)) > app.Placement.Count {
				t.Fatalf("seed %d: selected %q, want %q and at most %d", seed, got, want, app.Placement.Count)
			}
			d, n := decisions[0], &nodes[0]
			if d.Reason == "" || d.NodeID != n.ID {
				t.Fatalf("seed %d: decision for %s = %+v, want one with a reason", seed, n.ID, d)
			}
			if n.Online && (d.Eligible || !d.Selected) {
				n.HasApp = d.Selected
			}
		}
	}
}

func TestReservation(t *testing.T) {
	cpu, mem := Reservation(api.AppSpec{Services: map[string]api.Service{
		"web": {Replicas: new(3), Resources: api.Resources{CPUCores: 0.5, MemBytes: 100}},
		"db":  {Resources: api.Resources{MemBytes: 5000, MemReservationBytes: 20}},
		"job": {Job: true, Resources: api.Resources{CPUCores: 8, MemBytes: gib}},
	}}.Redact())
	if cpu != 1.5 || mem != 320 {
		t.Errorf("Reservation() = %v, %d; want 1.5, 320", cpu, mem)
	}
}

func BenchmarkSchedule(b *testing.B) {
	for _, count := range []int{500, 5000} {
		b.Run(fmt.Sprint(count), func(b *testing.B) {
			app := newApp(api.Placement{Count: count / 2, Spread: "zone"})
			nodes := randomNodes(rand.New(rand.NewPCG(1, 1)), count, "app", "half-full", "east", "west")
			for b.Loop() {
				Schedule(app, nodes)
			}
		})
	}
}

func TestScalingDownKeepsTheOldestData(t *testing.T) {
	nodes := parseNodes("a app volumes, b app volumes")
	nodes[0].OldestVolumeID, nodes[1].OldestVolumeID = "vol_2", "vol_1"
	if got := Schedule(App{Placement: api.Placement{Count: 1}}, nodes); got[0].Selected || !got[1].Selected {
		t.Errorf("Schedule() = %+v, want only b to be selected", got)
	}
}

func TestPortConflicts(t *testing.T) {
	spec := func(p api.Port) api.AppSpec {
		return api.AppSpec{Services: map[string]api.Service{"web": {Image: "web", Ports: []api.Port{p}}}}
	}
	app := App{Placement: api.Placement{Count: 1}, Spec: spec(api.Port{Published: 80, HostIP: "10.0.0.1"})}
	for used, want := range map[api.Port]bool{
		{Published: 80, Protocol: "tcp"}:    false,
		{Published: 80, HostIP: "0.0.0.0"}:  false,
		{Published: 80, HostIP: "10.0.0.1"}: false,
		{Published: 80, HostIP: "10.0.0.2"}: true,
		{Published: 80, Protocol: "udp"}:    true,
		{Published: 80, PublishedEnd: 90}:   true,
		{Published: 81}:                     true,
	} {
		nodes := parseNodes("a")
		nodes[0].ReservedPorts = FixedPorts(spec(used))
		if d := Schedule(app, nodes)[0]; d.Eligible != want {
			t.Errorf("with %v in use, Eligible = %v (%s), want %v", used, d.Eligible, d.Reason, want)
		}
	}
}
