package api

import (
	"cmp"
	"net/http"
	"strings"
	"time"
)

// Join enrolls a machine as a node. It is authenticated by the join token
// rather than a client certificate. The token is consumed atomically with the
// enrollment. See PROTOCOL.md, "Join".
var Join = Endpoint[JoinRequest, JoinResponse]{
	Method: http.MethodPost, Path: "/agent/v1/join", Status: http.StatusCreated, Public: true,
	Errors: []Code{
		CSRInvalid, TokenInvalid, TokenExpired, TokenUsed, ApprovalRequired, MachineEnrolled, WrongNodeKind,
		NodeUnknown, NodeRevoked, // when a join is retried
		SigningNotAllowed, // when the request is encrypted (see JoinRequest.Sealed)
		Unavailable, StorageFull,
	},
}

// JoinRequest describes the machine that is joining.
type JoinRequest struct {
	// Join token (`bkn_join_…`). Required unless sealed is set.
	Token string `json:"token,omitempty" limit:"1.."`
	// PEM-encoded PKCS #10 request for an Ed25519 key generated on the node.
	// The server uses only its public key. Required unless sealed is set.
	CSR string `json:"csr,omitempty" limit:"1..8192"`
	// Kind of node, which must match the token. Default: machine.
	Kind NodeKind `json:"kind,omitempty"`
	// Host name, from which the node name is derived if the token sets none.
	Hostname string `json:"hostname,omitempty" limit:"..255"`
	// Stable machine identifier, 64 lowercase hex digits. Omitted if
	// unavailable.
	MachineID string `json:"machine_id,omitempty" limit:"..64"`
	// ID of the node that previously used this state directory.
	PriorNodeID  string `json:"prior_node_id,omitempty" limit:"..255"`
	OS           string `json:"os,omitempty" limit:"..255"`
	Arch         string `json:"arch,omitempty" limit:"..255"`
	AgentVersion string `json:"agent_version,omitempty" limit:"..255"`
	// Highest privilege level that the node grants the server: 0 (read-only), 1
	// (restart and stop apps), 2 (deploy and remove apps) or 3 (manage the
	// node). Default: unrestricted. A Kubernetes cluster must set it to the access
	// tier of its Helm release, 0 to 2.
	Tier   *int   `json:"tier,omitempty" limit:"0..3"`
	Labels Labels `json:"labels,omitempty"`

	// Argon2id hash of the approval code, 32 bytes. Required if the server
	// responded with approval_required. See PROTOCOL.md, "Approval code".
	Approval []byte `json:"approval,omitempty"`

	// X25519 public key, 32 bytes, generated along with the CSR's key. Without
	// it the node cannot receive secrets.
	EncryptionKey []byte `json:"encryption_key,omitempty"`

	// A complete JSON join request, encrypted with the server's public key to
	// protect it from a TLS-intercepting proxy. If set, the only other field is
	// sealing_key_id.
	Sealed []byte `json:"sealed,omitempty"`
	// ID of the server key with which `sealed` was encrypted.
	SealingKeyID string `json:"sealing_key_id,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r JoinRequest) Validate() error {
	switch {
	case len(r.Sealed) > 0:
		return Errorf(Invalid, "sealed: a sealed join requires a Content-Digest header and must not be nested")
	case r.Token == "":
		return Errorf(Invalid, "token is required")
	case r.CSR == "" || len(r.CSR) > 8<<10:
		return Errorf(Invalid, "csr is required and must be at most 8 KiB of PEM")
	case r.MachineID != "" && !isSHA256Hex(r.MachineID):
		return Errorf(Invalid, "machine_id must be 64 hex digits or empty")
	case r.Kind == NodeKindKubernetes && (r.Tier == nil || !validKubeTier(*r.Tier)):
		return Errorf(Invalid, "tier is required for a Kubernetes cluster and must be 0 to 2")
	case r.Tier != nil && (*r.Tier < 0 || *r.Tier > int(TierManage)):
		return Errorf(Invalid, "tier must be 0 to 3, or omitted")
	case len(r.Approval) != 0 && len(r.Approval) != 32:
		return Errorf(Invalid, "approval must be 32 bytes in base64, or omitted")
	}
	if err := cmp.Or(r.Kind.validate(), checkEncryptionKey(r.EncryptionKey)); err != nil {
		return err
	}
	for name, value := range map[string]string{
		"hostname":      r.Hostname,
		"prior_node_id": r.PriorNodeID,
		"os":            r.OS,
		"arch":          r.Arch,
		"agent_version": r.AgentVersion,
	} {
		if len(value) > 255 {
			return Errorf(Invalid, "%s is longer than 255 bytes", name)
		}
	}
	return r.Labels.Validate()
}

// isSHA256Hex reports whether s is 64 lowercase hex digits.
func isSHA256Hex(s string) bool {
	return len(s) == 64 && strings.Trim(s, "0123456789abcdef") == ""
}

// checkEncryptionKey checks that key is empty or has the length of an X25519
// key.
func checkEncryptionKey(key []byte) error {
	if len(key) != 0 && len(key) != 32 {
		return Errorf(Invalid, "encryption_key must be a 32-byte X25519 public key in base64, or omitted")
	}
	return nil
}

// JoinResponse is the identity of the new node. The agent must verify that the
// certificate matches its key and was issued by the pinned CA.
type JoinResponse struct {
	NodeID string `json:"node_id"`
	Name   string `json:"name"`
	// Either active or awaiting_approval.
	Status NodeStatus `json:"status"`
	// PEM-encoded client certificate, valid for 24 hours.
	Certificate string `json:"certificate"`
	// The CAs and server keys to trust: a [TrustDocument], signed for this
	// node.
	Trust      Envelope  `json:"trust"`
	ServerTime time.Time `json:"server_time"`
	// Seconds until the next heartbeat.
	NextHeartbeatS int `json:"next_heartbeat_s"`
}

// Renew issues a node certificate for a new key. It is the only endpoint that
// accepts an expired certificate, for up to 7 days after expiry. It is
// available in every protocol version. See PROTOCOL.md, "Certificate renewal".
var Renew = Endpoint[RenewRequest, RenewResponse]{
	Method: http.MethodPost, Path: "/agent/v1/renew", AnyProtocol: true, AllowUnapproved: true,
	Callers: AnyNode,
	Errors:  []Code{CSRInvalid},
}

// RenewRequest carries a node's newly generated public keys.
type RenewRequest struct {
	// PEM-encoded PKCS #10 request for an Ed25519 key.
	CSR string `json:"csr" limit:"1..8192"`
	// X25519 public key, 32 bytes.
	EncryptionKey []byte `json:"encryption_key,omitempty"`
	// Hex fingerprint of the newest CA that the node trusts. That CA issues the
	// certificate.
	CASHA256 string `json:"ca_sha256,omitempty" limit:"..64"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r RenewRequest) Validate() error {
	if r.CSR == "" || len(r.CSR) > 8<<10 {
		return Errorf(Invalid, "csr is required and must be at most 8 KiB of PEM")
	}
	if r.CASHA256 != "" && !isSHA256Hex(r.CASHA256) {
		return Errorf(Invalid, "ca_sha256 must be 64 lowercase hex digits, or omitted")
	}
	return checkEncryptionKey(r.EncryptionKey)
}

// RenewResponse is the new certificate.
type RenewResponse struct {
	// PEM-encoded client certificate, valid for 24 hours.
	Certificate string    `json:"certificate"`
	ServerTime  time.Time `json:"server_time"`
}
