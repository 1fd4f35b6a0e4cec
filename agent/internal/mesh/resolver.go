package mesh

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// lookupInterval is the time between DNS lookups for a peer from which no packets
	// are arriving. It leaves time for two handshake attempts at each address.
	lookupInterval = 10 * time.Second
	lookupTimeout  = 10 * time.Second
)

// A resolution is the outcome of resolving an endpoint. It is zero until the first
// lookup has finished.
type resolution struct {
	endpoint netip.AddrPort // from the last successful lookup
	err      error          // from the last lookup
}

// lookupFunc is the signature of [net.Resolver.LookupNetIP].
type lookupFunc func(ctx context.Context, network, host string) ([]netip.Addr, error)

// A resolver resolves endpoints in the background, so that a slow DNS server delays
// only the peers that depend on it.
type resolver struct {
	lookup   lookupFunc
	resolved loop.Signal // notified after a lookup has changed an endpoint
	wg       sync.WaitGroup

	mu      sync.Mutex
	entries map[string]*resolverEntry // by HOST:PORT
}

type resolverEntry struct {
	resolution
	running    bool
	finishedAt time.Time // zero before the first lookup
}

func newResolver(lookup lookupFunc, resolved loop.Signal) *resolver {
	return &resolver{lookup: lookup, resolved: resolved, entries: map[string]*resolverEntry{}}
}

// resolve returns the latest resolution of each endpoint, without blocking. The keys
// of endpoints are valid HOST:PORT strings. A new host name is looked up once, and
// again every lookupInterval while its value in endpoints is true. resolve never
// returns an address in meshRange, which would route the tunnel through itself.
func (r *resolver) resolve(
	ctx context.Context, endpoints map[string]bool, meshRange netip.Prefix,
) map[string]resolution {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.entries, func(endpoint string, _ *resolverEntry) bool {
		_, wanted := endpoints[endpoint]
		return !wanted
	})
	results := make(map[string]resolution, len(endpoints))
	for endpoint, refresh := range endpoints {
		host, port, _ := api.SplitMeshEndpoint(endpoint)
		if address, err := netip.ParseAddr(host); err == nil {
			results[endpoint] = resolution{}.next([]netip.Addr{address}, port, meshRange)
			continue
		}
		e := r.entries[endpoint]
		if e == nil {
			e = new(resolverEntry)
			r.entries[endpoint] = e
		}
		if !e.running && (e.finishedAt.IsZero() || refresh && time.Since(e.finishedAt) >= lookupInterval) {
			e.running = true
			r.wg.Go(func() { r.update(ctx, e, host, port, meshRange) })
		}
		results[endpoint] = e.resolution
	}
	return results
}

func (r *resolver) update(ctx context.Context, e *resolverEntry, host string, port int, meshRange netip.Prefix) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addresses, err := r.lookup(ctx, "ip", host)
	r.mu.Lock()
	defer r.mu.Unlock()
	previous := e.endpoint
	e.running, e.finishedAt, e.err = false, time.Now(), err
	if err == nil {
		e.resolution = e.next(addresses, port, meshRange)
	}
	if e.endpoint != previous {
		r.resolved.Notify()
	}
}

// wait waits for the running lookups, whose context must be done.
func (r *resolver) wait() { r.wg.Wait() }

// next selects the address after the current one, so that an unresponsive peer is
// tried at each of its addresses in turn, starting with IPv4.
func (r resolution) next(addresses []netip.Addr, port int, meshRange netip.Prefix) resolution {
	var usable []netip.Addr
	for _, a := range addresses {
		if a = a.Unmap(); a.IsGlobalUnicast() && !meshRange.Contains(a) {
			usable = append(usable, a)
		}
	}
	if len(usable) == 0 {
		return resolution{r.endpoint, fmt.Errorf("the endpoint has no unicast address outside the mesh: %v", addresses)}
	}
	slices.SortFunc(usable, netip.Addr.Compare)
	usable = slices.Compact(usable)
	address := usable[(slices.Index(usable, r.endpoint.Addr())+1)%len(usable)]
	return resolution{endpoint: netip.AddrPortFrom(address, uint16(port))}
}
