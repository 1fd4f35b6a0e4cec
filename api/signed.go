package api

import "net/http"

// AllowSigned enables or disables signed mode for a node. In signed mode the
// node signs its requests, because a client certificate cannot pass through a
// TLS-intercepting proxy. Signed requests are rejected unless allowed for the
// node or for the whole server. See PROTOCOL.md, "Signed mode".
var AllowSigned = Endpoint[AllowSignedRequest, Node]{
	Method: http.MethodPost, Path: "/api/v1/nodes/{node}/allow-signed", Scope: ScopeAdmin,
	ReplacesState: true, Errors: []Code{NotFound},
}

// AllowSignedRequest sets whether a node may use signed mode.
type AllowSignedRequest struct {
	WriteOptions
	// Node ID or name.
	Node string `path:"node" json:"-"`
	// Whether the node may authenticate with HTTP message signatures instead of
	// mutual TLS.
	Allow bool `json:"allow"`
}

// Proxy identifies a TLS-intercepting proxy by the certificate it presented to
// the agent. Such a proxy can delay or drop messages but cannot modify or forge
// them.
type Proxy struct {
	// Issuer of the certificate.
	Issuer string `json:"issuer,omitempty"`
	// Hex SHA-256 fingerprint of the certificate.
	SHA256 string `json:"sha256,omitempty"`
}
