package ingress

import (
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/net/idna"

	"github.com/beckon-fleet/beckon/agent/internal/caddy"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/api"
)

// A table is a set of routes that can be served together.
type table struct {
	routes   []api.AppRoute
	rejected []api.RouteStatus
	hosts    map[string]api.Route   // by host name: any one of that host's routes
	owners   map[string]string      // app names by route key
	certs    map[string]api.KeyPair // valid uploaded certificates, by name
}

// buildTable combines the routing table from the server with local, which maps each
// app on this node to the routes of its current revision. Invalid or conflicting
// routes are rejected without affecting the rest.
//
// The local routes take precedence, so that routes change together with instances,
// even if the server is unreachable. The server's table decides which app gets a
// route that several apps have. It also adds the hosts of an app's first deploy,
// which respond with 503 while their certificates are issued, and, on a gateway, the
// routes of the apps on other nodes.
func buildTable(serverTable state.Routes, local map[string][]api.AppRoute) table {
	t := table{hosts: map[string]api.Route{}, owners: map[string]string{}, certs: map[string]api.KeyPair{}}
	for _, c := range serverTable.Certificates {
		if _, err := tls.X509KeyPair([]byte(c.Certificate), []byte(c.PrivateKey)); err == nil {
			t.certs[c.Name] = c
		}
	}
	inServerTable := map[api.AppRoute]bool{}
	for _, r := range serverTable.Routes {
		inServerTable[r] = true
	}
	var confirmed, unconfirmed []api.AppRoute // local routes that are, or are not, in serverTable
	// The keys of localKeys are pairs of app name and route key.
	servedHosts, localKeys := map[string]bool{}, map[[2]string]bool{}
	for _, app := range slices.Sorted(maps.Keys(local)) {
		for _, r := range local[app] {
			if servedHosts[r.Host], localKeys[[2]string{app, r.Key()}] = true, true; inServerTable[r] {
				confirmed = append(confirmed, r)
			} else {
				unconfirmed = append(unconfirmed, r)
			}
		}
	}
	var remote []api.AppRoute
	isRemote := remoteApps(serverTable)
	for _, r := range serverTable.Routes {
		if isRemote[r.App] && !localKeys[[2]string{r.App, r.Key()}] {
			remote, servedHosts[r.Host] = append(remote, r), true
		}
	}
	firstDeploy := slices.DeleteFunc(slices.Clone(serverTable.Routes), func(r api.AppRoute) bool {
		return len(local[r.App]) > 0 || r.Redirect != "" || servedHosts[r.Host] || servedHosts[caddy.WildcardOf(r.Host)]
	})
	for _, r := range slices.Concat(confirmed, remote, unconfirmed, firstDeploy) {
		if err := t.add(r); err != nil {
			t.rejected = append(t.rejected, newRouteStatus(r, api.RouteFailed, err.Error()))
		}
	}
	return t
}

// remoteApps returns the set of apps that a gateway serves from other nodes.
func remoteApps(serverTable state.Routes) map[string]bool {
	set := map[string]bool{}
	if isGateway(serverTable) {
		for _, apps := range serverTable.Mesh.Apps {
			for _, app := range apps {
				set[app] = true
			}
		}
	}
	return set
}

func (t *table) add(r api.AppRoute) error {
	r.Route = r.Normalize()
	if err := r.Validate(); err != nil {
		return err
	}
	// Caddy converts hosts in the same way, and rejects its whole configuration if that
	// fails for one of them.
	if ascii, err := idna.ToASCII(r.Host); err != nil || ascii != r.Host {
		return errors.New("the host has a label that starts with xn-- but is not valid Punycode")
	}
	other, shared := t.hosts[r.Host]
	switch owner := t.owners[r.Key()]; {
	case owner == r.App: // two revisions of the app have the same route
		return nil
	case owner != "":
		return fmt.Errorf("app %s has the same route on this node", owner)
	case shared:
		// A host has one certificate. If its routes have different TLS settings, the
		// first route wins.
		r.TLS, r.Certificate = other.TLS, other.Certificate
	case r.TLS == api.TLSCustom && t.certs[r.Certificate].Name == "":
		return fmt.Errorf("the node has no valid certificate named %s", r.Certificate)
	}
	t.routes, t.hosts[r.Host], t.owners[r.Key()] = append(t.routes, r), r.Route, r.App
	return nil
}

// backendsOf returns the backends of routes, sorted and without duplicates.
func backendsOf(routes []api.AppRoute) (backends []upstream.Backend) {
	for _, r := range routes {
		if r.Redirect == "" {
			backends = append(backends, upstream.BackendOf(r))
		}
	}
	slices.SortFunc(backends, upstream.Backend.Compare)
	return slices.Compact(backends)
}

func newRouteStatus(r api.AppRoute, state api.RouteState, message string) api.RouteStatus {
	return api.RouteStatus{
		App: r.App, Host: r.Host, Path: r.Path, State: state, Message: api.Truncate(message, api.MaxRouteMessage),
	}
}
