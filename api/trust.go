package api

import (
	"net/http"
	"time"
)

// GetTrust fetches the cluster's CAs, its signing keys and what to seal to it with
// (PROTOCOL.md section 2). It needs no credentials: the envelope verifies with
// the pin alone.
var GetTrust = Endpoint[TrustRequest, Envelope]{
	Method: http.MethodGet, Path: "/agent/v1/trust", Public: true, AnyProtocol: true,
	Errors: []Code{SignatureInvalid, StaleSignature, Replayed, ClockSkew, NodeUnknown, TooLarge, Unavailable}, // of a signed request
}

// TrustRequest may carry a nonce of at most 64 letters, digits, "-" or "_"; the
// answer holds it, which proves that the answer is new.
type TrustRequest struct {
	Nonce string `query:"nonce" json:"-" limit:"..64"`
}

// Validate refuses a nonce that is too long or not plain.
func (r TrustRequest) Validate() error {
	if r.Nonce != "" && !nameOf(r.Nonce, 64) {
		return Errorf(Invalid, "nonce: at most 64 letters, digits, - or _")
	}
	return nil
}

// TrustDocument is the data of the trust envelope.
type TrustDocument struct {
	Generation          int64     `json:"generation"`                   // rises with each CA; the trust cursor
	CAs                 []string  `json:"cas"`                          // PEM, the newest first
	SigningCertificates []string  `json:"signing_certificates"`         // PEM, each under one of the CAs
	SealingKeys         [][]byte  `json:"sealing_keys"`                 // X25519, 32 bytes each: to seal to the server, the one in use first
	CrossCertificates   []string  `json:"cross_certificates,omitempty"` // PEM: a newer CA's key, certified by the one before; in a rotation
	Nonce               string    `json:"nonce,omitempty"`
	ServerTime          time.Time `json:"server_time"`
}
