package api

import (
	"net/http"
	"time"
)

// GetNodeIngress returns a node's ingress settings and status.
var GetNodeIngress = Endpoint[NodeRequest, NodeIngress]{
	Method: http.MethodGet, Path: "/api/v1/nodes/{node}/ingress", Scope: ScopeRead,
	Errors: []Code{NotFound},
}

// NodeIngress describes the reverse proxy on a node.
type NodeIngress struct {
	// Node name.
	Node     string          `json:"node"`
	Settings IngressSettings `json:"settings"`
	// Whether the node has reported that it received these settings and tried to
	// apply them. Health shows the outcome.
	Applied bool `json:"applied"`
	// The server was restored from a backup. Changed settings are stored, but the
	// node does not apply them until an operator resumes the fleet.
	Paused bool `json:"paused,omitempty"`
	// Outcome of applying these settings. Omitted if they have not been applied, the
	// node is offline or ingress is disabled.
	Health *IngressHealth `json:"health,omitempty"`
	// Version of the caddy binary, or the image reference.
	Proxy string `json:"proxy,omitempty"`
	// PEM root certificate that clients must trust for routes with internal TLS.
	InternalCA string `json:"internal_ca,omitempty"`
}

// PutNodeIngress replaces a node's ingress settings. Enabling ingress requires
// the node's highest privilege level (tier 3). The IngressReady condition shows
// the outcome. Disabling it on a mesh gateway fails with [Conflict].
var PutNodeIngress = Endpoint[PutNodeIngressRequest, NodeIngress]{
	Method: http.MethodPut, Path: "/api/v1/nodes/{node}/ingress", Scope: ScopeAdmin,
	Errors: []Code{NotFound, NodeInactive, WrongNodeKind, TierTooLow, CapabilityMissing, Conflict, TooLarge},
}

// PutNodeIngressRequest is the complete set of a node's ingress settings.
type PutNodeIngressRequest struct {
	WriteOptions
	// Node ID or name.
	Node string `path:"node" json:"-"`
	IngressSettings
}

// ListRoutes lists the routes of deployed apps, sorted by host and path.
var ListRoutes = Endpoint[ListRoutesRequest, Page[RouteSummary]]{
	Method: http.MethodGet, Path: "/api/v1/routes", Scope: ScopeRead, AllowAppLimitedTokens: true,
	Errors: []Code{NotFound},
}

// ListRoutesRequest holds the parameters of [ListRoutes].
type ListRoutesRequest struct {
	PageRequest
	// Only the routes of the app with this ID or name.
	App string `query:"app" json:"-"`
	// Only the routes on the node with this ID or name. Their status is then the
	// status on that node or, if the node has ingress disabled, on the gateways
	// that serve it.
	Node string `query:"node" json:"-"`
}

// RouteSummary is a route and its status across the nodes that should serve it.
type RouteSummary struct {
	AppRoute
	// URL of the route. It includes the port if the route's nodes listen on a nonstandard
	// one. If gateways serve the route, it is the gateways' port.
	URL string `json:"url"`
	// The worst state on any node, or pending if no node serves the route. A route
	// is active only if the proxy is ready and, with TLS, has a valid certificate.
	State RouteState `json:"state"`
	// Why the route is not active, naming an affected node. For an active route, it
	// names a node that is offline or that a gateway cannot use, if there is one.
	Message string `json:"message,omitempty"`
	// Number of nodes that have ingress enabled and serve the route, including gateways.
	Nodes int `json:"nodes"`
	// Number of those nodes on which the route was last known to be active.
	ActiveNodes int `json:"active_nodes"`
	// Number of those nodes that are gateways and forward the route to other nodes.
	Gateways int `json:"gateways,omitempty"`
	// Status of the certificate in the worst state on any node. If several have
	// that state, the one that expires first is reported.
	CertificateStatus *CertificateStatus `json:"certificate_status,omitempty"`
}

// CertificateExpiryWarning is the remaining lifetime below which a certificate that is
// not being renewed is reported as needing attention.
const CertificateExpiryWarning = 14 * 24 * time.Hour

// Certificate is an uploaded TLS certificate, without its private key.
type Certificate struct {
	Name string `json:"name"`
	// DNS names that the certificate covers.
	Hosts []string `json:"hosts"`
	// Common name of the issuer.
	Issuer    string    `json:"issuer"`
	ExpiresAt time.Time `json:"expires_at"`
	UpdatedAt time.Time `json:"updated_at"`
	// Names of the apps whose routes use the certificate.
	Apps []string `json:"apps"`
	// The server was restored from a backup. Changes are stored, but nodes do not
	// apply them until an operator resumes the fleet.
	Paused bool `json:"paused,omitempty"`
}

// PutCertificate uploads or replaces a TLS certificate. It is sent, encrypted,
// only to nodes whose routes use it. It must be currently valid, match the key
// and cover the hosts of those routes.
var PutCertificate = Endpoint[PutCertificateRequest, Certificate]{
	Method: http.MethodPut, Path: "/api/v1/certificates/{name}", Scope: ScopeAdmin,
}

// PutCertificateRequest carries a certificate and its private key.
type PutCertificateRequest struct {
	WriteOptions
	Name string `path:"name" json:"-"`
	// PEM certificate, followed by any intermediates. At most 32 KiB.
	Certificate string `json:"certificate"`
	// Unencrypted PEM private key. At most 16 KiB.
	PrivateKey string `json:"private_key"`
}

// Validate checks the name and the size limits.
func (r PutCertificateRequest) Validate() (err error) {
	v := validator{err: &err}
	v.check(ValidName(r.Name), "name", "use lowercase letters, digits and hyphens (example: example-com)")
	v.check(r.Certificate != "" && len(r.Certificate) <= 32<<10, "certificate", "must be PEM of at most 32 KiB")
	v.check(r.PrivateKey != "" && len(r.PrivateKey) <= 16<<10, "private_key", "must be PEM of at most 16 KiB")
	return err
}

// ListCertificates lists uploaded certificates, sorted by name.
var ListCertificates = Endpoint[ListCertificatesRequest, Page[Certificate]]{
	Method: http.MethodGet, Path: "/api/v1/certificates", Scope: ScopeRead,
}

// ListCertificatesRequest holds the parameters of [ListCertificates].
type ListCertificatesRequest struct{ PageRequest }

// DeleteCertificate deletes an uploaded certificate that no route uses.
var DeleteCertificate = Endpoint[DeleteCertificateRequest, Certificate]{
	Method: http.MethodDelete, Path: "/api/v1/certificates/{name}", Scope: ScopeAdmin,
	Errors: []Code{NotFound, CertificateInUse},
}

// DeleteCertificateRequest identifies an uploaded certificate.
type DeleteCertificateRequest struct {
	WriteOptions
	Name string `path:"name" json:"-"`
}
