package gateway

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/meshprobe"
	"github.com/beckon-fleet/beckon/agent/internal/upstream"
)

var web = upstream.Backend{App: "shop", Service: "web", Port: 80}

var ready = meshprobe.Readiness{Ready: true}

func statusOf(r meshprobe.Readiness, backends ...upstream.Backend) (s meshprobe.Status) {
	for _, b := range backends {
		s.Set(b, r)
	}
	return s
}

// probed returns a candidate whose address is its ID.
func probed(id string, s meshprobe.Status) candidate {
	return candidate{id, id, &meshprobe.Result{Status: &s}}
}

func endpoints(addresses ...string) (all []upstream.Endpoint) {
	for _, address := range addresses {
		all = append(all, upstream.Endpoint{InstanceID: address, Address: address})
	}
	return all
}

func addressesOf(p poolPlan) (all []string) {
	for _, e := range p.pool.Endpoints {
		all = append(all, e.Address)
	}
	return all
}

func TestPlan(t *testing.T) {
	type nodes = []candidate
	a, b := probed("a", statusOf(ready, web)), probed("b", statusOf(ready, web))
	dead := candidate{"c", "c", &meshprobe.Result{Status: a.result.Status, Err: meshprobe.ErrTimeout}}
	paused := probed("c", meshprobe.Status{Paused: true, Services: a.result.Status.Services})
	exited := meshprobe.Readiness{Message: "web.1: \x1b[2Jexited\nx"}
	port81, port82 := web, web
	port81.Port, port82.Port = 81, 82
	for name, c := range map[string]struct {
		in   planInput
		want string // addresses, starting, state, upstreams and message
	}{
		"no nodes": {planInput{}, "[] false pending 0 waiting for the app"},
		"nodes get equal shares": {
			planInput{local: &upstream.Pool{Endpoints: endpoints("x", "y")}, nodes: nodes{a, b}},
			"[x a b y a b] false active 4 ",
		},
		"one node is dead": {
			planInput{nodes: nodes{a, dead}}, "[a] false active 1 node c is unreachable: the probe timed out",
		},
		"no tunnel": {
			planInput{nodes: nodes{{id: "a"}}},
			"[] false unavailable 0 node a is unreachable: there is no tunnel to it",
		},
		"unhealthy": {
			planInput{nodes: nodes{probed("a", statusOf(exited, web))}},
			"[] false unavailable 0 node a has no ready instance: web.1: exited",
		},
		"starting": {
			planInput{nodes: nodes{probed("a", statusOf(meshprobe.Readiness{Starting: true}, web))}},
			"[] true unavailable 0 node a has no ready instance",
		},
		"local instance stopped": {
			planInput{local: &upstream.Pool{Message: "stopped"}},
			"[] false unavailable 0 the gateway has no ready instance: stopped",
		},
		"paused":     {planInput{nodes: nodes{paused}}, "[] true active 1 "},
		"not probed": {planInput{nodes: nodes{{"a", "a", nil}}}, "[] true pending 0 node a has not been probed yet"},
		"unknown nodes stay as they are": {
			planInput{
				nodes:   nodes{{"a", "a", nil}, {"b", "b", &meshprobe.Result{}}, {"c", "c", &meshprobe.Result{}}},
				current: endpoints("a", "b", "unlisted"),
			},
			"[a b] false active 2 node c has no known instances: its agent is not running",
		},
		"the only port changed": {
			planInput{anyPort: true, nodes: nodes{probed("a", statusOf(ready, port81))}}, "[a] false active 1 ",
		},
		"the gateway has several ports": {
			planInput{nodes: nodes{probed("a", statusOf(ready, port81))}},
			"[] false pending 0 node a does not run the service yet",
		},
		"the node has several ports": {
			planInput{anyPort: true, nodes: nodes{probed("a", statusOf(ready, port81, port82))}},
			"[] false pending 0 node a does not run the service yet",
		},
	} {
		c.in.backend = web
		p := plan(c.in)
		got := fmt.Sprintf("%v %t %s %d %s",
			addressesOf(p), p.pool.Starting, p.status.State, p.status.Upstreams, p.status.Message)
		if got != c.want {
			t.Errorf("%s: plan() = %q, want %q", name, got, c.want)
		}
	}
}

// If not all nodes fit in a pool, each gateway selects its own subset, and removing
// one node leaves the rest of that subset unchanged.
func TestLargePoolIsAStableSubset(t *testing.T) {
	in := planInput{backend: web, seed: "one", local: &upstream.Pool{Endpoints: endpoints("x", "y")}}
	for i := range 2500 {
		in.nodes = append(in.nodes, probed(fmt.Sprint(i), statusOf(ready, web)))
	}
	before := plan(in)
	missingFrom := func(p poolPlan) int {
		inPool := func(address string) bool { return slices.Contains(addressesOf(p), address) }
		return len(slices.DeleteFunc(addressesOf(before), inPool))
	}
	if got := addressesOf(before); len(got) != upstream.FilesPerPool || before.status.Upstreams != len(got) {
		t.Fatalf("pool has %d endpoints and reports %d, want 120", len(got), before.status.Upstreams)
	}
	in.nodes = slices.DeleteFunc(in.nodes, func(n candidate) bool { return n.id == addressesOf(before)[7] })
	if n := missingFrom(plan(in)); n != 1 {
		t.Errorf("removing one node replaced %d endpoints, want 1", n)
	}
	if in.seed = "two"; missingFrom(plan(in)) < 100 {
		t.Error("two gateways selected mostly the same nodes")
	}
	for i := range in.nodes {
		in.nodes[i].address = ""
	}
	if got := plan(in).status.Message; !strings.HasSuffix(got, "; and 2496 more") || len(got) > 200 {
		t.Errorf("message = %q, want three nodes and a count", got)
	}
}
