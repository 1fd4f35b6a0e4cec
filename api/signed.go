package api

import "net/http"

// AllowSigned says whether a node may sign its requests instead of showing its
// certificate, which does not get through a proxy that opens TLS (PROTOCOL.md
// section 3.4). Unless it is allowed, for the node or for all, they are refused.
var AllowSigned = Endpoint[AllowSignedRequest, Node]{
	Method: http.MethodPost, Path: "/api/v1/nodes/{node}/allow-signed", Scope: ScopeAdmin, Errors: []Code{NotFound},
}

// AllowSignedRequest names a node by id or name.
type AllowSignedRequest struct {
	WriteOptions
	Node  string `path:"node" json:"-"` // id or name
	Allow bool   `json:"allow"`         // false takes it back
}

// Proxy is who opens TLS between a node and its server, by the certificate
// that the agent was shown. It can hold messages back, and neither change nor
// forge them.
type Proxy struct {
	Issuer string `json:"issuer,omitempty"` // who issued the certificate
	SHA256 string `json:"sha256,omitempty"` // its fingerprint, 64 hex digits
}
