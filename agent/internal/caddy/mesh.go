package caddy

import (
	"net/http"
	"net/netip"
	"slices"

	"github.com/beckon-fleet/beckon/agent/internal/meshprobe"
	"github.com/beckon-fleet/beckon/agent/internal/upstream"
)

// Mesh is the part of a configuration that concerns the mesh. The zero value is for a
// node that is not in the mesh. The order of the lists has no effect. See PROTOCOL.md,
// "Routing over the mesh".
type Mesh struct {
	// Address is the IP address of the mesh listener. The zero value disables it.
	Address netip.Addr
	// Gateways are the addresses of the nodes that may forward requests and send
	// health probes to the mesh listener.
	Gateways []netip.Addr
	// Backends lists the backends that the mesh listener forwards to local instances.
	Backends []upstream.Backend
	// Gateway is true if this node is a gateway: its routes may forward requests to
	// other nodes, using [RuntimeDir.GatewayUpstreams].
	Gateway bool
	// ChallengePeers receive the ACME challenges for certificates that this node did
	// not order.
	ChallengePeers []netip.Addr
}

// meshServer returns the mesh listener. It selects a handler only by the backend
// header, which gateways always overwrite, so nothing that a client sends can
// affect the choice. Caddy responds to its own ACME challenges before any route.
func (r renderer) meshServer() object {
	var allowed []object
	var gateways []string
	if len(r.mesh.Gateways) > 0 {
		for _, address := range slices.SortedFunc(slices.Values(r.mesh.Gateways), netip.Addr.Compare) {
			gateways = append(gateways, netip.PrefixFrom(address, address.BitLen()).String())
		}
		allowed = []object{route(object{"remote_ip": object{"ranges": gateways}}, subroute(r.meshRoutes()...))}
	}
	server := r.server(meshprobe.ListenerAddress(r.mesh.Address), nil, object{})
	server["routes"] = append(allowed, route(nil, respond(http.StatusForbidden, "403 not a gateway of this node\n")))
	server["protocols"], server["automatic_https"] = []string{"h1"}, object{"disable": true}
	server["trusted_proxies"] = object{"source": "static", "ranges": gateways}
	delete(server, "logs") // the request is counted in the access log of the gateway
	return server
}

func (r renderer) meshRoutes() []object {
	matchBackend := func(backend string) object {
		return object{"header": object{meshprobe.BackendHeader: []string{backend}}}
	}
	routes := []object{route(matchBackend(meshprobe.ProbeBackend), object{
		"handler": "reverse_proxy", "upstreams": []object{{"dial": "unix/" + r.dir.ProbeSocket()}},
		"headers": object{"request": setHeader(meshprobe.GatewayHeader, "{http.request.remote.host}")},
	})}
	ping := respond(http.StatusServiceUnavailable, "")
	ping["headers"] = object{
		meshprobe.PaddingHeader: []string{"{http.request.header." + meshprobe.PaddingHeader + "}"},
	}
	routes = append(routes, route(matchBackend(meshprobe.PingBackend), ping))
	// Caddy would append the gateway's address to X-Forwarded-For.
	headers := setHeader("X-Forwarded-For", "{http.request.header.X-Forwarded-For}")
	headers["delete"] = []string{meshprobe.BackendHeader}
	ports := upstream.PortCounts(r.mesh.Backends)
	for _, b := range slices.SortedFunc(slices.Values(r.mesh.Backends), upstream.Backend.Compare) {
		name := b.String()
		if ports[b.QualifiedService()] == 1 {
			// The service has only one port, so match any port: the gateway may still
			// request the port that another revision of the app uses.
			name = b.QualifiedService() + ":*"
		}
		proxy := r.reverseProxy(r.dir.Upstreams().Files(b))
		proxy["headers"] = object{"request": headers}
		routes = append(routes, route(matchBackend(name), proxy))
	}
	return append(routes, route(nil, unavailable()))
}

// gatewayProxy returns a handler whose upstreams may be other nodes.
func (r renderer) gatewayProxy(b upstream.Backend) object {
	proxy := r.reverseProxy(r.dir.GatewayUpstreams().Files(b))
	proxy["headers"] = object{"request": setHeader(meshprobe.BackendHeader, b.String())}
	// A request that waits for a dead node fails after about 30 seconds of TCP
	// keepalives, even if the agent is not running.
	idle := keepAlive()
	idle["probe_interval"] = "2s"
	proxy["transport"] = object{
		"protocol": "http", "keep_alive": idle, "max_response_header_size": 1 << 20,
		"dial_timeout": "2s", // allows one lost packet before the next upstream is tried
	}
	return proxy
}

// challengeHandlers returns the handlers that offer an HTTP-01 challenge to each
// peer in turn, and adds the route that they need to namedRoutes. The request
// continues to the next handler unless a peer responds with 200.
func (r renderer) challengeHandlers(namedRoutes object) []object {
	if len(r.mesh.ChallengePeers) == 0 {
		return nil
	}
	proceed := []object{route(nil, object{"handler": "vars"})}
	var attempts []object
	for _, peer := range slices.SortedFunc(slices.Values(r.mesh.ChallengePeers), netip.Addr.Compare) {
		attempt := subroute(route(nil, object{
			"handler": "reverse_proxy", "upstreams": []object{{"dial": meshprobe.ListenerAddress(peer)}},
			"headers": object{"request": setHeader(meshprobe.BackendHeader, meshprobe.ChallengeBackend)},
			"transport": object{
				"protocol": "http", "dial_timeout": "2s", "response_header_timeout": "2s",
				"keep_alive": object{"enabled": false},
			},
			"handle_response": []object{{"match": object{"status_code": []int{3, 4, 5}}, "routes": proceed}},
		}))
		attempt["errors"] = object{"routes": proceed}
		attempts = append(attempts, attempt)
	}
	isChallenge := object{"method": []string{http.MethodGet}, "path": []string{"/.well-known/acme-challenge/*"}}
	namedRoutes["acme-challenge"] = route(nil, subroute(route(isChallenge, attempts...)))
	return []object{invoke("acme-challenge")}
}

// setHeader returns header operations that replace one header.
func setHeader(name, value string) object { return object{"set": object{name: []string{value}}} }
