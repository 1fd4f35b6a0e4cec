package api

import (
	"cmp"
	"crypto/x509"
	"net"
	"net/http"
	"net/mail"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Features that a node reports in [Health] while its proxy is serving.
const (
	FeatureIngress        = "ingress"
	FeatureTrafficMetrics = "traffic-metrics"
)

// DefaultCaddyImage is the proxy image for nodes without a recent caddy binary.
const DefaultCaddyImage = "docker.io/library/caddy:2.11.9"

// IngressSettings configures the reverse proxy on a node.
type IngressSettings struct {
	// Whether the node runs the proxy and serves the routes of its apps.
	Enabled bool `json:"enabled"`
	// Listen address for HTTP, as [IP]:PORT. Default: :80.
	HTTPAddress string `json:"http_address,omitempty"`
	// Listen address for HTTPS, as [IP]:PORT. Default: :443.
	HTTPSAddress string `json:"https_address,omitempty"`
	// Seconds that a request waits for a service with no ready instance before it
	// fails with 503. Default: 30.
	RetryTimeoutS int `json:"retry_timeout_s,omitempty" limit:"0..300"`
	// CIDRs of up to 100 load balancers whose X-Forwarded-* headers are passed on.
	TrustedProxies []string `json:"trusted_proxies,omitempty"`
	// Contact address for the ACME account.
	ACMEEmail string `json:"acme_email,omitempty"`
	// HTTPS URL of the ACME directory. Default: Let's Encrypt.
	ACMEDirectory string `json:"acme_directory,omitempty"`
	// PEM certificates with which to verify the ACME server. Default: the system's.
	ACMERoots string `json:"acme_roots,omitempty"`
	// Caddy image to run if the node has no recent caddy binary. Default: a pinned
	// version of the official image.
	Image string `json:"image,omitempty"`
}

// WithDefaults fills in the listen addresses, retry timeout and image.
func (s IngressSettings) WithDefaults() IngressSettings {
	s.HTTPAddress, s.HTTPSAddress = cmp.Or(s.HTTPAddress, ":80"), cmp.Or(s.HTTPSAddress, ":443")
	s.RetryTimeoutS, s.Image = cmp.Or(s.RetryTimeoutS, 30), cmp.Or(s.Image, DefaultCaddyImage)
	return s
}

// Ports returns the ports of the listen addresses, or 0 for an invalid address.
func (s IngressSettings) Ports() (httpPort, httpsPort int) {
	s = s.WithDefaults()
	return listenPort(s.HTTPAddress), listenPort(s.HTTPSAddress)
}

func listenPort(address string) int {
	host, text, err := net.SplitHostPort(address)
	port, portErr := strconv.ParseUint(text, 10, 16)
	if err != nil || portErr != nil || host != "" && net.ParseIP(host) == nil {
		return 0
	}
	return int(port)
}

// Validate returns an [Invalid] error for the first invalid field.
func (s IngressSettings) Validate() (err error) {
	v := validator{err: &err}
	httpPort, httpsPort := s.Ports()
	v.check(httpPort != 0, "http_address", "must be [IP]:PORT (examples: :80, 10.0.0.5:8080)")
	v.check(httpsPort != 0, "https_address", "must be [IP]:PORT (examples: :443, 10.0.0.5:8443)")
	v.check(httpPort != httpsPort, "https_address", "HTTP and HTTPS need different ports")
	v.inRange("retry_timeout_s", s.RetryTimeoutS, 0, 300)
	v.check(len(s.TrustedProxies) <= 100, "trusted_proxies", "at most 100 are allowed")
	for _, cidr := range s.TrustedProxies {
		v.check(isCIDR(cidr), "trusted_proxies", "invalid CIDR %q (example: 10.0.0.0/8)", Truncate(cidr, 60))
	}
	// literal rejects long values and braces, which the proxy would expand as placeholders.
	literal := func(text string) bool { return len(text) <= 255 && !strings.ContainsAny(text, "{}") }
	if s.ACMEEmail != "" {
		a, err := mail.ParseAddress(s.ACMEEmail)
		v.check(err == nil && a.Address == s.ACMEEmail && literal(a.Address), "acme_email", "must be an email address")
	}
	if s.ACMEDirectory != "" {
		u, err := url.Parse(s.ACMEDirectory)
		v.check(err == nil && u.Scheme == "https" && u.Host != "" && u.User == nil && literal(s.ACMEDirectory),
			"acme_directory", "must be an HTTPS URL (example: https://ca.example.com/acme/directory)")
	}
	if roots := s.ACMERoots; roots != "" {
		v.check(len(roots) <= 16<<10 && !strings.Contains(roots, "PRIVATE KEY") &&
			x509.NewCertPool().AppendCertsFromPEM([]byte(roots)),
			"acme_roots", "must be at most 16 KiB of PEM certificates, without private keys")
	}
	v.check(s.Image == "" || imagePattern.MatchString(s.Image), "image", "must be an image reference")
	return err
}

// GetRoutes returns the calling node's ingress settings and routes. The response
// is an envelope containing a [RoutesDocument]. See PROTOCOL.md, "Ingress".
var GetRoutes = Endpoint[DocumentRequest, Envelope]{
	Method: http.MethodGet, Path: "/agent/v1/routes",
	Errors: []Code{NoEncryptionKey, TooLarge},
}

// RoutesDocument is the ingress configuration of a node. If ingress is disabled,
// it has no routes or certificates.
type RoutesDocument struct {
	// Version of this document, comparable to `cursors.routes` in a heartbeat
	// response.
	Cursor int64 `json:"cursor"`
	// The server was restored from a backup and an operator has not yet resumed
	// automatic changes, so the document may be out of date. An agent that has an
	// earlier document must keep using the earlier one.
	Paused   bool            `json:"paused,omitempty"`
	Settings IngressSettings `json:"settings"`
	// Routes of the revisions that the node runs or is deploying. Each host and path
	// is listed once, and all routes of a host have the same TLS settings: those of
	// the app that was deployed last.
	Routes []AppRoute `json:"routes"`
	// JSON array of the [KeyPair] values that the routes name, encrypted with the
	// node's public key and bound to the enclosing [Envelope].
	SealedCertificates []byte `json:"sealed_certificates,omitempty"`
	// Present if the node is in the mesh. For a gateway (an ingress node that forwards
	// requests to other mesh nodes), the `routes` field also includes the routes of
	// those nodes.
	Mesh *MeshRoutes `json:"mesh,omitempty"`
}

// KeyPair is an uploaded certificate chain and its private key, both in PEM.
type KeyPair struct {
	Name        string `json:"name"`
	Certificate string `json:"certificate"`
	PrivateKey  string `json:"private_key"`
}

// IngressHealth is the state of a node's proxy.
type IngressHealth struct {
	// The proxy is serving the current configuration.
	Ready  bool          `json:"ready"`
	Reason IngressReason `json:"reason"`
	// Human-readable explanation and remedy. Truncated to 4 KiB.
	Message string `json:"message,omitempty"`
}

// IngressReason explains an [IngressHealth]. New values may be added.
type IngressReason string

// Ingress reasons.
const (
	// The proxy has loaded the configuration.
	IngressServing IngressReason = "Serving"
	// The proxy is being downloaded or started.
	IngressStarting IngressReason = "Starting"
	// Another program is using a listen address.
	IngressPortInUse IngressReason = "PortInUse"
	// The caddy binary is too old, and the image could not be used instead.
	IngressCaddyTooOld IngressReason = "CaddyTooOld"
	// Caddy is not installed, failed to start or does not respond.
	IngressCaddyUnavailable IngressReason = "CaddyUnavailable"
	// Caddy rejected the configuration and keeps serving the previous one.
	IngressConfigRejected IngressReason = "ConfigRejected"
	// The node does not grant the server the highest privilege level (tier 3).
	IngressTierTooLow IngressReason = "TierTooLow"
)

// PostIngressReport replaces the status of the calling node's routes. The agent
// sends it after a change and after each fetch of the routes document. See
// PROTOCOL.md, "Ingress".
var PostIngressReport = Endpoint[IngressReport, IngressReportResponse]{
	Method: http.MethodPost, Path: "/agent/v1/routes/status",
}

// IngressReport is the status of the routes and certificates on a node. If ingress
// is disabled, the report contains only the settings.
type IngressReport struct {
	// Settings that the node is using, without defaults.
	Settings IngressSettings `json:"settings"`
	// Outcome of applying the settings. The agent also reports it in heartbeats.
	Health *IngressHealth `json:"health,omitempty"`
	// Version of the caddy binary, or the image reference.
	Proxy string `json:"proxy,omitempty"`
	// PEM root certificate of the node's private CA, for routes with internal TLS.
	InternalCA   string              `json:"internal_ca,omitempty"`
	Routes       []RouteStatus       `json:"routes,omitempty"`
	Certificates []CertificateStatus `json:"certificates,omitempty"`
}

// Validate checks the settings. The server ignores other invalid values.
func (r IngressReport) Validate() error { return r.Settings.Validate() }

// IngressReportResponse is empty.
type IngressReportResponse struct{}

// RouteStatus is the status of a route on one node.
type RouteStatus struct {
	// App name.
	App   string     `json:"app"`
	Host  string     `json:"host"`
	Path  string     `json:"path"`
	State RouteState `json:"state"`
	// Number of instances that receive requests.
	Upstreams int `json:"upstreams,omitempty"`
	// Why the route is not active. Truncated to 500 bytes.
	Message string `json:"message,omitempty"`
}

// RouteState describes whether a route is being served.
type RouteState string

// Route states.
const (
	// Requests are forwarded or redirected.
	RouteActive RouteState = "active"
	// The proxy has not loaded the route.
	RoutePending RouteState = "pending"
	// The service has no ready, reachable instance.
	RouteUnavailable RouteState = "unavailable"
	// The node rejected the route.
	RouteFailed RouteState = "failed"
)

// CertificateStatus describes the certificate that a node presents for a host.
type CertificateStatus struct {
	Host  string           `json:"host"`
	State CertificateState `json:"state"`
	// Common name of the issuer.
	Issuer    string     `json:"issuer,omitempty"`
	ExpiresAt *time.Time `json:"expires_at,omitempty"`
	// Why the last attempt to obtain or renew it failed. Truncated to 500 bytes.
	Error string `json:"error,omitempty"`
}

// CertificateState describes whether a host has a usable certificate.
type CertificateState string

// Certificate states.
const (
	// The node presents an unexpired certificate.
	CertValid CertificateState = "valid"
	// The certificate has not been issued yet.
	CertPending CertificateState = "pending"
	// Issuance failed and will be retried.
	CertFailed CertificateState = "failed"
	// The node presents an expired certificate.
	CertExpired CertificateState = "expired"
)

// MaxRouteMessage is the length limit, in bytes, of [RouteStatus.Message] and
// [CertificateStatus.Error].
const MaxRouteMessage = 500

// SyncRoutes makes a node fetch and apply its routes document now, and retry any
// certificate that could not be issued. It fails if ingress is disabled or the
// proxy is not ready.
var SyncRoutes = Kind[SyncRoutesPayload, SyncRoutesResult]{
	name:     "sync_routes",
	tier:     TierManage,
	timeout:  10 * time.Minute,
	recovery: RecoveryRerun,
	lane:     func(SyncRoutesPayload) string { return "routes" },
	requires: func(SyncRoutesPayload) Requirements {
		return Requirements{Capabilities: []string{CapabilityIngress}}
	},
}

// SyncRoutesPayload is empty.
type SyncRoutesPayload struct{}

// Validate returns nil.
func (SyncRoutesPayload) Validate() error { return nil }

// SyncRoutesResult is the result of a sync_routes command.
type SyncRoutesResult struct {
	// Number of routes that the proxy has loaded.
	Routes int `json:"routes"`
	// Number of routes that the node rejected.
	Failed int `json:"failed"`
	// Whether the proxy had to reload its configuration.
	Reloaded bool `json:"reloaded"`
}
