package api

import (
	"cmp"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// MaxAppRoutes is the maximum number of routes in one app.
const MaxAppRoutes = 1000

// Route sends the HTTP requests for a host and path to a service, or redirects
// them. See PROTOCOL.md, "Ingress".
type Route struct {
	// DNS name in ASCII, such as shop.example.com or *.example.com, or an IPv4
	// address. Case and a trailing dot are ignored.
	Host string `json:"host"`
	// Path prefix. It matches whole segments, ignoring case, and the longest
	// prefix wins. Default: /.
	Path string `json:"path,omitempty"`
	// Remove the path prefix before forwarding or redirecting a request.
	StripPath bool `json:"strip_path,omitempty"`
	// Port on which the service accepts plain HTTP. It need not be published.
	// Default: the target of the service's first TCP port. A service that runs as a
	// process instead of a container can always omit it.
	Port int `json:"port,omitempty" limit:"0..65535"`
	// Respond with a 308 redirect to this URL, with the request's path and query
	// appended, instead of forwarding the request.
	Redirect string `json:"redirect,omitempty"`
	// Source of the host's certificate. Default: custom if certificate is set, none
	// for an IP address, internal for a private name such as *.localhost, and
	// otherwise acme.
	TLS TLSMode `json:"tls,omitempty"`
	// Name of an uploaded certificate.
	Certificate string `json:"certificate,omitempty"`
}

// TLSMode determines how a host gets its certificate. In every mode except `none`,
// HTTP requests are redirected to HTTPS.
type TLSMode string

// TLS modes.
const (
	// From an ACME server, by default Let's Encrypt.
	TLSACME TLSMode = "acme"
	// From a private CA on the node.
	TLSInternal TLSMode = "internal"
	// Uploaded by an operator.
	TLSCustom TLSMode = "custom"
	// Plain HTTP only.
	TLSNone TLSMode = "none"
)

// AppRoute is a route, with all defaults filled in, and the service that owns it.
type AppRoute struct {
	// App name.
	App     string `json:"app"`
	Service string `json:"service"`
	Route
}

// These patterns exclude braces, which the ingress proxy would expand as
// placeholders.
var (
	hostLabelPattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)
	routePathPattern = regexp.MustCompile(`^(/|(/\.*[\w~@:+-][\w.~@:+-]*)+)$`)
	redirectPattern  = regexp.MustCompile(`^https?://[\w.~:/%+-]{1,255}$`)
	isPrivateHost    = anyOf(`[^.]+`, `.+\.(localhost|local|internal|lan|home\.arpa)`)
)

// Normalize returns the route with its host and path in canonical form and its
// TLS mode filled in.
func (r Route) Normalize() Route {
	r.Host = strings.TrimSuffix(strings.ToLower(r.Host), ".")
	r.Path = cmp.Or(strings.TrimSuffix(strings.ToLower(r.Path), "/"), "/")
	r.Redirect = strings.TrimSuffix(r.Redirect, "/")
	switch {
	case r.TLS != "":
	case r.Certificate != "":
		r.TLS = TLSCustom
	case isIPAddress(r.Host):
		r.TLS = TLSNone
	case isPrivateHost(r.Host):
		r.TLS = TLSInternal
	default:
		r.TLS = TLSACME
	}
	return r
}

// Key returns the host and path of a normalized route, such as example.com/api.
// Only one route may have a given key.
func (r Route) Key() string { return r.Host + r.Path }

// SameTLS reports whether two normalized routes get their certificate from the
// same source, as all routes of a host must.
func (r Route) SameTLS(other Route) bool {
	return r.TLS == other.TLS && r.Certificate == other.Certificate
}

// ValidRouteHost reports whether host is the normalized host of a valid route.
func ValidRouteHost(host string) bool {
	return len(host) <= 253 &&
		every(strings.SplitSeq(strings.TrimPrefix(host, "*."), "."), hostLabelPattern.MatchString)
}

func isIPAddress(s string) bool {
	_, err := netip.ParseAddr(s)
	return err == nil
}

// Validate returns an [Invalid] error for the first invalid field.
func (r AppRoute) Validate() (err error) {
	v := validator{err: &err}
	v.check(ValidName(r.App), "app", "invalid name")
	v.check(ValidServiceName(r.Service), "service", "invalid name")
	r.validate(v)
	return err
}

// validate checks a route whose defaults have been filled in.
func (r Route) validate(v validator) {
	v.check(ValidRouteHost(r.Host), "host", "invalid host %q: use a DNS name in ASCII, "+
		"without a scheme, port or path (example: shop.example.com)", Truncate(r.Host, 80))
	v.check(len(r.Path) <= 255 && routePathPattern.MatchString(r.Path),
		"path", "must be a path prefix of at most 255 bytes, without wildcards (example: /api)")
	if r.Redirect == "" {
		v.check(r.Port != 0, "port", "required: specify the port that the service listens on")
		v.inRange("port", r.Port, 1, 65535)
	} else {
		target, err := url.Parse(r.Redirect)
		v.check(err == nil && target.Hostname() != "" && redirectPattern.MatchString(r.Redirect),
			"redirect", "must be an HTTP or HTTPS URL without a query (example: https://example.com)")
		v.check(r.Port == 0, "port", "cannot be combined with redirect")
	}
	v.oneOf("tls", string(r.TLS), "acme", "internal", "custom", "none")
	v.check(r.TLS == TLSNone || !isIPAddress(r.Host), "tls", "must be none for an IP address")
	v.check(r.TLS != TLSACME || !strings.HasPrefix(r.Host, "*"),
		"tls", "a wildcard host cannot use acme: set certificate, or set tls to internal or none")
	v.check(r.TLS == TLSCustom || r.Certificate == "", "certificate", "cannot be combined with tls: %s", r.TLS)
	v.check(r.TLS != TLSCustom || ValidName(r.Certificate), "certificate", "must name an uploaded certificate")
}

// Routes returns the routes of all services, with their defaults filled in. It
// also works on a redacted spec.
func (s AppSpec) Routes(app string) (routes []AppRoute) {
	for name, service := range sortedMap(s.Services) {
		for _, r := range service.Routes {
			routes = append(routes, AppRoute{App: app, Service: name, Route: service.resolveRoute(r)})
		}
	}
	return routes
}

// UsesIngress reports whether the spec requires [CapabilityIngress].
func (s AppSpec) UsesIngress() bool {
	for _, service := range s.Services {
		if len(service.Routes) > 0 || service.DrainTimeoutS != nil {
			return true
		}
	}
	return false
}

// resolveRoute returns r normalized and with its default port filled in.
func (s Service) resolveRoute(r Route) Route {
	if r.Redirect == "" && r.Port == 0 {
		ports := s.InstancePorts()
		if i := slices.IndexFunc(ports, func(p Port) bool { return p.protocol() == "tcp" }); i >= 0 {
			r.Port = ports[i].Target
		}
	}
	return r.Normalize()
}

// RoutedPorts returns the distinct ports to which routes forward requests.
func (s Service) RoutedPorts() (ports []int) {
	for _, r := range s.Routes {
		if port := s.resolveRoute(r).Port; port != 0 && !slices.Contains(ports, port) {
			ports = append(ports, port)
		}
	}
	return ports
}

// InstancePorts returns the ports that each instance binds on the node. These
// are s.Ports, except that a process that has routes but no ports gets a free
// loopback port.
func (s Service) InstancePorts() []Port {
	i := slices.IndexFunc(s.Routes, func(r Route) bool { return r.Redirect == "" })
	if s.Archive == nil || len(s.Ports) > 0 || i < 0 {
		return s.Ports
	}
	return []Port{{Target: cmp.Or(s.Routes[i].Port, 80), HostIP: "127.0.0.1"}}
}

// EffectiveUpdateOrder returns s.UpdateOrder or its default: start-first for a
// routed service whose instances can safely overlap, and otherwise stop-first.
func (s Service) EffectiveUpdateOrder() UpdateOrder {
	if len(s.RoutedPorts()) > 0 && s.StopFirstReason() == "" {
		return cmp.Or(s.UpdateOrder, StartFirst)
	}
	return cmp.Or(s.UpdateOrder, StopFirst)
}

// StopFirstReason describes a resource that old and new instances should not
// share, such as "a writable mount". It returns "" if the instances can
// overlap.
func (s Service) StopFirstReason() string {
	for _, a := range s.Networks {
		if a.IPv4Address != "" || a.IPv6Address != "" || a.MACAddress != "" {
			return "a static address"
		}
	}
	writable := func(m Mount) bool {
		return !m.ReadOnly && (m.Type == MountVolume || m.Type == MountFile || m.Type == MountBind)
	}
	switch mode := s.Container.NetworkMode; {
	case slices.ContainsFunc(s.Mounts, writable):
		return "a writable mount"
	case len(s.Ports) > 0:
		return "a published port"
	case mode == "host" || strings.Contains(mode, ":"):
		return "a shared network namespace"
	case s.Container.Name != "":
		return "a container name"
	}
	return ""
}

func (s AppSpec) validateRoutes(v validator) {
	owners, hosts := map[string]string{}, map[string]Route{}
	for name, service := range sortedMap(s.Services) {
		for i, r := range service.Routes {
			if *v.err != nil {
				return
			}
			v.check(len(owners) < MaxAppRoutes, "services", "an app can have at most %d routes", MaxAppRoutes)
			v, r := v.at("services."+name).index("routes", i), service.resolveRoute(r)
			r.validate(v)
			v.check(owners[r.Key()] == "", "host", "%s is already routed to service %s", r.Key(), owners[r.Key()])
			other, seen := hosts[r.Host]
			v.check(!seen || other.SameTLS(r), "tls", "all routes of %s must have the same tls and certificate", r.Host)
			owners[r.Key()], hosts[r.Host] = name, r
			if r.Redirect == "" {
				v.check(!s.IsJob(name), "port", "a job cannot receive requests")
				v.check(service.Container.NetworkMode != "none", "port", "the service has no network")
				v.check(service.Archive == nil || r.Port == service.resolveRoute(Route{}).Port,
					"port", "a process has only one port: omit this field")
			}
		}
	}
}
