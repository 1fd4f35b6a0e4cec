package gateway

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/meshprobe"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// The gateway probes each node by long polling. A poll waits up to minPollWait for
	// a change, or longer if necessary to keep the combined rate for all nodes that
	// have apps below maxPollsPerSecond. An unresponsive node is removed from its
	// pools at most 4 seconds after its poll should have ended.
	minPollWait       = 2 * time.Second
	maxPollsPerSecond = 250
	// idlePollWait replaces minPollWait for nodes without apps.
	idlePollWait = 20 * time.Second
	// resetDelay is how long the probes of a node must time out before its open
	// connections are reset. Connections survive a shorter outage.
	resetDelay      = 10 * time.Second
	refreshInterval = time.Second
	// shutdownTimeout is how long shutdown waits for held requests.
	shutdownTimeout = 3 * time.Second
)

// A node is a [Node] and the results of probing it.
type node struct {
	gateway  *Gateway
	id       string
	address  netip.Addr
	listener string // HOST:PORT of its mesh listener; empty if address is invalid
	served   bool

	// Guarded by gateway.mu.
	apps    []string
	result  *meshprobe.Result
	resetAt time.Time // when to reset its connections; zero if no reset is scheduled
}

func newNode(g *Gateway, spec Node, result *meshprobe.Result) *node {
	n := &node{gateway: g, id: spec.ID, address: spec.Address, served: spec.Served, result: result}
	if n.address.IsValid() {
		n.listener = meshprobe.ListenerAddress(n.address)
	}
	return n
}

func compareNodes(a, b Node) int { return cmp.Compare(a.ID, b.ID) }

func (n *node) candidate() candidate {
	return candidate{id: n.id, address: n.listener, result: n.result}
}

// PollWait implements [meshprobe.Observer].
func (n *node) PollWait() time.Duration {
	g := n.gateway
	g.mu.Lock()
	defer g.mu.Unlock()
	wait := max(minPollWait, time.Duration(g.nodesWithApps)*time.Second/maxPollsPerSecond)
	if len(n.apps) == 0 {
		return max(wait, idlePollWait)
	}
	return wait
}

// Apply implements [meshprobe.Observer].
func (n *node) Apply(r meshprobe.Result) error {
	g := n.gateway
	g.freezeMu.RLock()
	defer g.freezeMu.RUnlock()
	n.record(r)
	g.filesMu.Lock()
	defer g.filesMu.Unlock()
	if g.backends == nil {
		return errNoBackends
	}
	return g.flush()
}

func (n *node) record(r meshprobe.Result) {
	g := n.gateway
	g.mu.Lock()
	defer g.mu.Unlock()
	var old meshprobe.Result
	if n.result != nil {
		if old = *n.result; old.Status == r.Status && errorText(old.Err) == errorText(r.Err) {
			return
		}
	}
	switch {
	case old.Err == nil && r.Err != nil && len(n.apps) > 0:
		g.cfg.Log.Warn("mesh node is unreachable", "peer", n.id, "err", r.Err)
	case old.Err != nil && r.Err == nil && len(n.apps) > 0:
		g.cfg.Log.Info("mesh node is reachable", "peer", n.id)
	}
	switch n.result = &r; {
	case r.Err == nil:
		n.resetAt = time.Time{}
	case n.resetAt.IsZero() && errors.Is(r.Err, meshprobe.ErrTimeout):
		n.resetAt = time.Now().Add(resetDelay)
	}
	for _, app := range n.apps {
		g.dirty[app] = true
	}
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// Run probes the nodes and keeps the pools up to date until ctx is done. It leaves the
// upstream files in place, so the proxy keeps using the last pools.
func (g *Gateway) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	probeCtx, stopProbes := context.WithCancel(context.WithoutCancel(ctx))
	defer stopProbes()
	probers := map[*node]context.CancelFunc{}
	for failing := false; ctx.Err() == nil; {
		added, dead := g.syncProbers(probers)
		for _, n := range added {
			ctx, cancel := context.WithCancel(probeCtx)
			probers[n] = cancel
			delay := rand.N(time.Duration(len(added)) * time.Second / maxPollsPerSecond)
			wg.Go(func() {
				retry.Sleep(ctx, delay)
				meshprobe.NewProber(n.address, g.cfg.Network.DialContext, n).Run(ctx)
			})
		}
		err := g.refresh()
		if err != nil && !failing {
			g.cfg.Log.Error("failed to update the gateway's pools; will retry", "err", err)
		}
		failing = err != nil
		// Without this, requests that were sent to a dead node would wait for TCP to
		// give up, which takes up to 15 minutes.
		if len(dead) > 0 {
			if err := g.cfg.Network.ResetConnections(dead); err != nil {
				g.cfg.Log.Warn("cannot reset the connections to an unreachable node", "err", err)
			}
		}
		if len(probers) == 0 && !failing && !g.hasPools() {
			g.wakeup.Wait(ctx, time.Hour)
		} else {
			g.wakeup.Wait(ctx, refreshInterval)
		}
	}
	// If requests are waiting for a node to become ready, keep probing briefly. Once Run
	// returns, nothing adds that node to the pool until the agent starts again.
	for start := time.Now(); g.HoldingRequests() && time.Since(start) < shutdownTimeout; {
		time.Sleep(shutdownTimeout / 30)
	}
}

func (g *Gateway) hasPools() bool {
	g.filesMu.Lock()
	defer g.filesMu.Unlock()
	return len(g.pools) > 0
}

// syncProbers stops the probers of removed nodes. It returns the nodes that need a
// prober, and the mesh listeners to which connections should be reset now.
func (g *Gateway) syncProbers(probers map[*node]context.CancelFunc) (added []*node, dead map[netip.AddrPort]bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	dead = map[netip.AddrPort]bool{}
	for n, cancel := range probers {
		current := g.nodes[n.id]
		if current != n {
			cancel()
			delete(probers, n)
		}
		tunnelRemoved := current == nil || current.address != n.address
		if tunnelRemoved || !n.resetAt.IsZero() && time.Now().After(n.resetAt) {
			n.resetAt, dead[netip.AddrPortFrom(n.address, api.MeshProxyPort)] = time.Time{}, true
		}
	}
	for _, n := range g.nodes {
		if n.served && n.address.IsValid() && probers[n] == nil {
			added = append(added, n)
		}
	}
	return added, dead
}
