package gateway

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/meshprobe"
	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/api"
)

// maxProblems is the maximum number of problems listed in a pool's status message.
const maxProblems = 3

// Status describes the pool of a backend.
type Status struct {
	State     api.RouteState
	Upstreams int    // local instances and other nodes
	Message   string // why nodes or instances are left out
}

// A candidate is a node that the server lists for an app.
type candidate struct {
	id      string
	address string            // address of the node's mesh listener; empty if not a mesh peer
	result  *meshprobe.Result // nil until it has been probed
}

// planInput holds the inputs from which the pool of a backend is computed.
type planInput struct {
	backend upstream.Backend
	anyPort bool           // the service has only one routed port, so ignore the port number
	local   *upstream.Pool // nil if the gateway itself does not run the service
	nodes   []candidate
	current []upstream.Endpoint // the proxy's current pool; used if a node's status is unknown
	seed    string              // makes gateways select different nodes if not all fit in a pool
}

// A poolPlan is the desired pool of a backend.
type poolPlan struct {
	pool           upstream.Pool
	status         Status
	paused         bool // requests wait for a node that is reloading its proxy
	remoteStarting bool // another node is expected to become ready
}

// plan returns the pool of a backend.
func plan(in planInput) (p poolPlan) {
	var local, remote []upstream.Endpoint
	var problems []string
	failing, paused := false, 0
	if in.local != nil {
		local, p.pool.Starting = in.local.Endpoints, in.local.Starting
		if failing = len(local) == 0; failing {
			problems = append(problems, withReason("the gateway has no ready instance", in.local.Message))
		}
	}
	for _, n := range in.nodes {
		switch a := in.assess(n); {
		case a.ready && a.paused:
			paused++
		case a.ready:
			remote = append(remote, upstream.Endpoint{InstanceID: n.id, Address: n.address})
		default:
			p.remoteStarting, failing = p.remoteStarting || a.starting, failing || !a.pending
			problems = append(problems, "node "+n.id+" "+a.problem)
		}
	}
	if capacity := upstream.FilesPerPool - min(len(local), 1); len(remote) > capacity {
		remote = subset(remote, in.seed+in.backend.String(), capacity)
	}
	p.pool.Endpoints = interleave(local, remote)
	p.paused = len(p.pool.Endpoints) == 0 && paused > 0
	p.pool.Starting = p.pool.Starting || p.remoteStarting || p.paused

	// Count a node that is reloading its proxy (paused) as an upstream, because
	// requests to it are delayed only briefly.
	upstreams := min(countDistinct(p.pool.Endpoints)+paused, upstream.FilesPerPool)
	p.status = Status{State: api.RouteActive, Upstreams: upstreams, Message: summarize(problems)}
	switch {
	case upstreams > 0:
	case failing:
		p.status.State = api.RouteUnavailable
	default:
		p.status.State, p.status.Message = api.RoutePending, cmp.Or(p.status.Message, "waiting for the app")
	}
	return p
}

// findPool returns the pool for backend b from the gateway's own pools of an app, or
// nil if there is none. If anyPort is set and the service has a single pool, that pool
// matches regardless of b.Port, as in [meshprobe.Status.Lookup].
func findPool(pools map[upstream.Backend]upstream.Pool, b upstream.Backend, anyPort bool) *upstream.Pool {
	if p, ok := pools[b]; ok {
		return &p
	}
	var sameService []upstream.Pool
	for other, p := range pools {
		if other.Service == b.Service {
			sameService = append(sameService, p)
		}
	}
	if anyPort && len(sameService) == 1 {
		return &sameService[0]
	}
	return nil
}

// An assessment describes whether a node can serve a backend.
type assessment struct {
	ready, paused bool
	starting      bool   // requests should wait for it
	pending       bool   // not ready, but not a failure yet
	problem       string // completes the sentence "node ID ..."
}

func (in planInput) assess(n candidate) assessment {
	switch {
	case n.address == "":
		return assessment{problem: "is unreachable: there is no tunnel to it"}
	case n.result != nil && n.result.Err != nil:
		return assessment{problem: "is unreachable: " + n.result.Err.Error()}
	case n.result != nil && n.result.Status != nil:
		r, deployed := n.result.Status.Lookup(in.backend, in.anyPort)
		if !deployed {
			return assessment{pending: true, problem: "does not run the service yet"}
		}
		return assessment{
			ready: r.Ready, paused: n.result.Status.Paused, starting: r.Starting,
			problem: withReason("has no ready instance", r.Message),
		}
	case slices.ContainsFunc(in.current, func(e upstream.Endpoint) bool { return e.Address == n.address }):
		return assessment{ready: true} // the previous agent process left it in the pool
	case n.result == nil:
		return assessment{starting: true, pending: true, problem: "has not been probed yet"}
	}
	return assessment{problem: "has no known instances: its agent is not running"}
}

// subset selects n nodes by rendezvous hashing, so that adding or removing a node
// changes at most one of the selected nodes.
func subset(nodes []upstream.Endpoint, seed string, n int) []upstream.Endpoint {
	scores := make(map[string]string, len(nodes))
	for _, e := range nodes {
		sum := sha256.Sum256([]byte(seed + "\x00" + e.InstanceID))
		scores[e.InstanceID] = string(sum[:])
	}
	return slices.SortedFunc(slices.Values(nodes), func(a, b upstream.Endpoint) int {
		return cmp.Compare(scores[a.InstanceID], scores[b.InstanceID])
	})[:n]
}

// interleave repeats the remote nodes after each local instance, as in L1 R1 R2 L2 R1
// R2. All nodes run the same number of replicas, so this spreads requests evenly, and
// a retry goes to another node.
func interleave(local, remote []upstream.Endpoint) (all []upstream.Endpoint) {
	if len(local) == 0 {
		return remote
	}
	for _, e := range local {
		if len(all)+1+len(remote) > upstream.FilesPerPool {
			break
		}
		all = append(append(all, e), remote...)
	}
	return all
}

func countDistinct(endpoints []upstream.Endpoint) int {
	seen := map[string]bool{}
	for _, e := range endpoints {
		seen[e.Address] = true
	}
	return len(seen)
}

func withReason(problem, reason string) string {
	if reason == "" {
		return problem
	}
	return problem + ": " + reason
}

func summarize(problems []string) string {
	if n := len(problems); n > maxProblems {
		problems = append(problems[:maxProblems:maxProblems], fmt.Sprintf("and %d more", n-maxProblems))
	}
	return strings.Join(problems, "; ")
}
