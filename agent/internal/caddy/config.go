package caddy

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/api"
)

// object is a JSON object in Caddy's configuration. See
// https://caddyserver.com/docs/json/.
type object = map[string]any

// Config is a rendered configuration.
type Config struct {
	Digest   string // equal for equal configurations
	settings api.IngressSettings
	json     []byte
}

// Render returns the configuration that serves routes. The settings, routes and
// certificates must be valid and must not conflict. Their order has no effect.
// Unless ingress is enabled, the configuration has only the mesh listener.
func Render(
	dir RuntimeDir, s api.IngressSettings, routes []api.AppRoute, certs map[string]api.KeyPair, mesh Mesh,
) (Config, error) {
	r := renderer{dir: dir, settings: s.WithDefaults(), mesh: mesh}
	servers := object{}
	httpApp := object{"servers": servers}
	apps := object{"http": httpApp}
	if s.Enabled {
		sites := groupByHost(routes)
		httpApp["http_port"], httpApp["https_port"] = s.Ports()
		servers["http"], servers["https"] = r.httpServer(sites), r.httpsServer(sites)
		apps["tls"] = r.tlsApp(sites, certs)
		apps["pki"] = object{"certificate_authorities": object{
			"local": object{"name": "Beckon Ingress CA", "install_trust": false},
		}}
	}
	if mesh.Address.IsValid() {
		servers["mesh"] = r.meshServer()
	}
	admin := adminConfig(dir)
	root := object{"admin": admin, "logging": loggingConfig(dir), "apps": apps}
	data, err := json.Marshal(root)
	if err != nil {
		return Config{}, err
	}
	digest := fmt.Sprintf("config-%x", sha256.Sum256(append(data, s.ACMERoots...)))
	admin["@id"] = digest // lets Admin.Has identify the loaded configuration
	data, err = json.Marshal(root)
	return Config{Digest: digest, settings: r.settings, json: data}, err
}

func adminConfig(dir RuntimeDir) object {
	return object{"listen": "unix/" + dir.path(adminSocket), "config": object{"persist": false}}
}

// A site holds the routes of one host, longest path first.
type site []api.AppRoute

// groupByHost returns sites in the order of matching: wildcards come last.
func groupByHost(routes []api.AppRoute) (sites []site) {
	for _, r := range slices.SortedFunc(slices.Values(routes), func(a, b api.AppRoute) int {
		// In descending order, "*" follows letters and digits, and a path precedes
		// its prefixes.
		return cmp.Or(cmp.Compare(b.Host, a.Host), cmp.Compare(b.Path, a.Path))
	}) {
		if n := len(sites); n == 0 || sites[n-1][0].Host != r.Host {
			sites = append(sites, nil)
		}
		sites[len(sites)-1] = append(sites[len(sites)-1], r)
	}
	return sites
}

type renderer struct {
	dir      RuntimeDir
	settings api.IngressSettings
	mesh     Mesh
}

func (r renderer) httpServer(sites []site) object {
	// A request without an explicit port is redirected to the default HTTPS port, not the
	// configured one, because ports 80 and 443 may be forwarded to this node.
	_, port := r.settings.Ports()
	namedRoutes := object{"to-https": route(nil, subroute(
		route(object{"vars": object{"{http.request.port}": []string{""}}}, redirect("https://{http.request.host}")),
		route(nil, redirect(fmt.Sprintf("https://{http.request.host}:%d", port))),
	))}
	var routes []object
	forwardChallenge := r.challengeHandlers(namedRoutes)
	for _, s := range sites {
		handlers := append(slices.Clone(forwardChallenge), invoke("to-https"))
		if s[0].TLS == api.TLSNone {
			handlers = []object{r.siteHandler(s, namedRoutes)}
		}
		routes = append(routes, hostRoute(s[0].Host, handlers...))
	}
	if forwardChallenge != nil {
		// Forward ACME challenges for unknown hosts too, because another gateway may
		// receive the route for a new host before this node does.
		routes = append(routes, route(nil, forwardChallenge...))
	}
	return r.server(r.settings.HTTPAddress, routes, namedRoutes)
}

func (r renderer) httpsServer(sites []site) object {
	var routes, policies []object
	var unmanaged []string
	namedRoutes := object{}
	for _, s := range sites {
		host, handler := s[0].Host, notFound() // a plain HTTP host must not fall through to a wildcard
		if s[0].TLS != api.TLSNone {
			handler = r.siteHandler(s, namedRoutes)
		}
		routes = append(routes, hostRoute(host, handler))
		if s[0].TLS == api.TLSNone || s[0].TLS == api.TLSCustom {
			unmanaged = append(unmanaged, host)
		}
		if s[0].TLS == api.TLSCustom {
			policies = append(policies, object{
				"match":                 object{"sni": []string{host}},
				"certificate_selection": object{"any_tag": []string{s[0].Certificate}},
			})
		}
	}
	// Hosts whose certificates Caddy manages use those certificates even if a custom
	// wildcard certificate covers them.
	managed := slices.DeleteFunc(hostsWithTLSMode(sites, api.TLSACME, api.TLSInternal), isWildcard)
	if len(managed) > 0 && len(policies) > 0 {
		policies = slices.Insert(policies, 0, object{"match": object{"sni": managed}})
	}
	server := r.server(r.settings.HTTPSAddress, routes, namedRoutes)
	server["tls_connection_policies"] = append(policies, object{})
	server["automatic_https"] = object{"disable_redirects": true, "ignore_loaded_certificates": true, "skip": unmanaged}
	return server
}

// WildcardOf returns the wildcard that matches host.
func WildcardOf(host string) string {
	_, parent, _ := strings.Cut(host, ".")
	return "*." + parent
}

func isWildcard(host string) bool { return strings.HasPrefix(host, "*") }

func hostsWithTLSMode(sites []site, modes ...api.TLSMode) (hosts []string) {
	for _, s := range sites {
		if slices.Contains(modes, s[0].TLS) {
			hosts = append(hosts, s[0].Host)
		}
	}
	return hosts
}

func (r renderer) server(address string, routes []object, namedRoutes object) object {
	noUpstream := object{"vars_regexp": object{"{http.error.message}": object{"pattern": "^(making )?dial "}}}
	server := object{
		"listen": []string{address}, "protocols": []string{"h1", "h2"}, "logs": object{},
		"routes": append(routes, route(nil, notFound())), "named_routes": namedRoutes,
		"errors": object{"routes": []object{route(noUpstream, unavailable())}},
	}
	if cidrs := r.settings.TrustedProxies; len(cidrs) > 0 {
		server["trusted_proxies"] = object{"source": "static", "ranges": cidrs}
	}
	return server
}

// hostRoute returns the route for a host. It adds the configured host name to each
// access log entry, so that traffic metrics are never grouped by the Host header,
// which the client controls.
func hostRoute(host string, handlers ...object) object {
	logHost := object{"handler": "log_append", "key": "host", "value": host}
	return route(object{"host": []string{host}}, append([]object{logHost}, handlers...)...)
}

// siteHandler returns the handler for a host and adds its backends to namedRoutes.
func (r renderer) siteHandler(s site, namedRoutes object) object {
	var routes []object
	for _, rt := range s {
		var match object
		var handlers []object
		if rt.Path != "/" {
			match = object{"path": []string{rt.Path, rt.Path + "/*"}}
			if rt.StripPath {
				handlers = append(handlers, object{"handler": "rewrite", "strip_path_prefix": rt.Path})
			}
		}
		handler := redirect(rt.Redirect)
		if rt.Redirect == "" {
			b := upstream.BackendOf(rt)
			if handler = invoke(b.String()); namedRoutes[b.String()] == nil {
				namedRoutes[b.String()] = route(nil, r.backendHandler(b))
			}
		}
		if match == nil && len(s) == 1 {
			return handler
		}
		routes = append(routes, route(match, append(handlers, handler)...))
	}
	return subroute(append(routes, route(nil, notFound()))...)
}

func (r renderer) backendHandler(b upstream.Backend) object {
	if r.mesh.Gateway {
		return r.gatewayProxy(b)
	}
	return r.reverseProxy(r.dir.Upstreams().Files(b))
}

// IdleTimeout is how long Caddy retains an idle connection to an upstream. Caddy must
// close it before the app does (Gunicorn waits 2 seconds), or a POST could be sent on
// a connection that is closing.
const IdleTimeout = 1500 * time.Millisecond

func keepAlive() object {
	return object{"idle_timeout": fmt.Sprintf("%dms", IdleTimeout.Milliseconds())}
}

// reverseProxy returns a handler that balances across the addresses in files.
func (r renderer) reverseProxy(files []string) object {
	var upstreams []object
	for _, path := range files {
		upstreams = append(upstreams, object{"dial": "{file." + path + "}"})
	}
	return object{
		"handler": "reverse_proxy", "upstreams": upstreams,
		"load_balancing": object{
			"selection_policy": object{"policy": "round_robin"},
			"try_duration":     fmt.Sprintf("%ds", r.settings.RetryTimeoutS), "try_interval": "100ms",
			// Failed dials are always retried. This matcher disables all other
			// retries, because a request that reached an instance may have crashed it.
			"retry_match": []object{{"not": []object{{}}}},
		},
		"transport": object{"protocol": "http", "keep_alive": keepAlive()},
		// By default, a reload closes every WebSocket.
		"stream_close_delay": "168h",
	}
}

func (r renderer) tlsApp(sites []site, certs map[string]api.KeyPair) object {
	acme := object{"module": "acme", "email": r.settings.ACMEEmail, "ca": r.settings.ACMEDirectory}
	if r.settings.ACMERoots != "" {
		acme["trusted_roots_pem_files"] = []string{r.dir.path(acmeRootsFile)}
	}
	if len(r.mesh.ChallengePeers) > 0 { // unlike HTTP-01, this challenge cannot be forwarded
		acme["challenges"] = object{"tls-alpn": object{"disabled": true}}
	}
	policies, loaded, seen := []object{}, []object{}, map[string]bool{}
	if hosts := hostsWithTLSMode(sites, api.TLSACME); len(hosts) > 0 {
		policies = append(policies, object{"subjects": hosts, "issuers": []object{acme}})
	}
	if hosts := hostsWithTLSMode(sites, api.TLSInternal); len(hosts) > 0 {
		policies = append(policies, object{"subjects": hosts, "issuers": []object{{"module": "internal"}}})
	}
	for _, s := range sites {
		if name := s[0].Certificate; name != "" && !seen[name] {
			seen[name] = true
			loaded = append(loaded, object{
				"certificate": certs[name].Certificate, "key": certs[name].PrivateKey, "tags": []string{name},
			})
		}
	}
	// Caddy obtains no certificate for a host that one of its own wildcard certificates
	// covers, unless the host is listed in "automate".
	internal := hostsWithTLSMode(sites, api.TLSInternal)
	covered := slices.DeleteFunc(hostsWithTLSMode(sites, api.TLSACME, api.TLSInternal), func(host string) bool {
		return isWildcard(host) || !slices.Contains(internal, WildcardOf(host))
	})
	certificates := object{"load_pem": loaded}
	if len(covered) > 0 {
		certificates["automate"] = covered
	}
	return object{"automation": object{"policies": policies}, "certificates": certificates}
}

// loggingConfig keeps paths, headers and client addresses out of every log. Caddy logs
// to files instead of a socket, which would block requests whenever the agent stopped
// reading.
func loggingConfig(dir RuntimeDir) object {
	file := func(name string, sizeMB int) object {
		return object{
			"output": "file", "filename": dir.path(name), "roll_size_mb": sizeMB, "roll_keep": 1, "roll_gzip": false,
		}
	}
	without := func(encoder object, names ...string) object {
		fields := object{}
		for _, name := range names {
			fields[name] = object{"filter": "delete"}
		}
		return object{"format": "filter", "wrap": encoder, "fields": fields}
	}
	fieldsOnly := object{"format": "json", "message_key": "", "level_key": "", "time_key": "", "name_key": ""}
	return object{"logs": object{
		"default": object{
			"exclude": []string{"http.log.access", "admin"}, "sampling": object{"first": 10, "thereafter": 1000},
			"encoder": without(object{"format": "json"}, "request"),
		},
		"access": object{
			"include": []string{"http.log.access"}, "writer": file(accessLogFile, 4),
			"encoder": without(fieldsOnly, "request", "resp_headers", "bytes_read", "size", "user_id", "write_error"),
		},
		"tls": object{
			"include": []string{"tls.obtain", "tls.renew"}, "writer": file(tlsLogFile, 1),
			"encoder": object{"format": "json"},
		},
	}}
}

// route returns a route. A nil match matches every request.
func route(match object, handlers ...object) object {
	if match == nil {
		return object{"handle": handlers}
	}
	return object{"match": []object{match}, "handle": handlers}
}

func subroute(routes ...object) object { return object{"handler": "subroute", "routes": routes} }

func invoke(name string) object { return object{"handler": "invoke", "name": name} }

func notFound() object { return respond(404, "404 no route for this host and path\n") }

func unavailable() object { return respond(503, "503 service unavailable\n") }

func respond(status int, body string) object {
	return object{"handler": "static_response", "status_code": status, "body": body}
}

func redirect(base string) object {
	return object{
		"handler": "static_response", "status_code": 308,
		"headers": object{"Location": []string{base + "{http.request.uri}"}},
	}
}
