package api

import (
	"net/http"
	"time"
)

// GetTrust returns the fleet's CAs, signing keys and encryption keys. The
// response is an envelope containing a [TrustDocument]. It requires no
// credentials and can be verified with only the fingerprint of the fleet CA.
// See PROTOCOL.md, "Trust document".
var GetTrust = Endpoint[TrustRequest, Envelope]{
	Method: http.MethodGet, Path: "/agent/v1/trust", Public: true, AnyProtocol: true,
	// These errors apply only to requests that carry an HTTP message signature.
	Errors: []Code{SignatureInvalid, StaleSignature, Replayed, ClockSkew, NodeUnknown, TooLarge, Unavailable},
}

// TrustRequest holds the parameters of [GetTrust].
type TrustRequest struct {
	// Random letters, digits, "-" or "_". The signed document echoes the nonce
	// to prove that it is fresh.
	Nonce string `query:"nonce" json:"-" limit:"..64"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r TrustRequest) Validate() error {
	if r.Nonce != "" && !isIdentifier(r.Nonce, 64) {
		return Errorf(Invalid, "nonce must be at most 64 letters, digits, - or _")
	}
	return nil
}

// TrustDocument lists the fleet's public keys. The signature of its envelope uses
// the domain separation tag beckon-trust:v1.
type TrustDocument struct {
	// Increases whenever the trusted keys change. Agents receive it as
	// `cursors.trust`.
	Generation int64 `json:"generation"`
	// PEM-encoded CA certificates, newest first.
	CAs []string `json:"cas"`
	// PEM-encoded certificates of the signing keys, each issued by one of the
	// CAs.
	SigningCertificates []string `json:"signing_certificates"`
	// X25519 public keys (32 bytes each) for encrypting data to the server,
	// current key first.
	SealingKeys [][]byte `json:"sealing_keys"`
	// PEM-encoded certificates in which the previous CA certifies the new CA's
	// key. Set only during a rotation.
	CrossCertificates []string `json:"cross_certificates,omitempty"`
	// Nonce from the request.
	Nonce      string    `json:"nonce,omitempty"`
	ServerTime time.Time `json:"server_time"`
}
