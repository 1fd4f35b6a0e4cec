package api

import (
	"net/http"
	"strings"
	"time"
)

// Join makes a node of a machine (PROTOCOL.md section 2). It needs no client
// certificate: the token is the credential, and is spent in the transaction
// that makes the node.
var Join = Endpoint[JoinRequest, JoinResponse]{
	Method: http.MethodPost, Path: "/agent/v1/join", Status: http.StatusCreated, Public: true,
	Errors: []Code{
		CSRInvalid, TokenInvalid, TokenExpired, TokenUsed, ApprovalRequired, MachineEnrolled,
		NodeUnknown, NodeRevoked, // of the repeat of a join
		SigningNotAllowed, // of a sealed one
		Unavailable, StorageFull,
	},
}

// JoinRequest is what a machine says of itself. The server takes the public
// key from the CSR and nothing else.
type JoinRequest struct {
	Token        string `json:"token,omitempty" limit:"1.."`           // bkn_join_…; required, as csr, in all but a sealed join
	CSR          string `json:"csr,omitempty" limit:"1..8192"`         // PEM, PKCS #10, of an Ed25519 key made on the node
	Hostname     string `json:"hostname,omitempty" limit:"..255"`      // at most 255 bytes
	MachineID    string `json:"machine_id,omitempty" limit:"..64"`     // 64 hex digits; empty where the machine has none
	PriorNodeID  string `json:"prior_node_id,omitempty" limit:"..255"` // what this state folder was before
	OS           string `json:"os,omitempty" limit:"..255"`
	Arch         string `json:"arch,omitempty" limit:"..255"`
	AgentVersion string `json:"agent_version,omitempty" limit:"..255"`
	Tier         *int   `json:"tier,omitempty" limit:"0..3"` // the ceiling the install sets, 0 to 3; absent is not stated
	Labels       Labels `json:"labels,omitempty"`

	// Approval is the hash of the code that an operator will type in, 32 bytes
	// of Argon2id (seal.ApprovalCode). It is needed where the answer without it
	// was approval_required.
	Approval []byte `json:"approval,omitempty"`

	EncryptionKey []byte `json:"encryption_key,omitempty"` // X25519, 32 bytes, made with the key of the CSR; without it nothing can be sealed to the node

	// Sealed is the whole join as JSON, sealed to the server, for a way on
	// which somebody opens TLS (PROTOCOL.md section 2.4). Then there is no other
	// member but the id of the sealing key.
	Sealed       []byte `json:"sealed,omitempty"`
	SealingKeyID string `json:"sealing_key_id,omitempty"`
}

// Validate names the first field that breaks its rule.
func (r JoinRequest) Validate() error {
	switch {
	case len(r.Sealed) > 0:
		return Errorf(Invalid, "sealed: a sealed join says its Content-Digest, and holds no other seal")
	case r.Token == "":
		return Errorf(Invalid, "token is required")
	case r.CSR == "" || len(r.CSR) > 8<<10:
		return Errorf(Invalid, "csr is required, PEM of at most 8 KiB")
	case r.MachineID != "" && !isHash(r.MachineID):
		return Errorf(Invalid, "machine_id must be 64 hex digits or empty")
	case r.Tier != nil && (*r.Tier < 0 || *r.Tier > int(TierManage)):
		return Errorf(Invalid, "tier must be 0 to 3 or absent")
	case len(r.Approval) != 0 && len(r.Approval) != 32:
		return Errorf(Invalid, "approval must be 32 bytes in base64, or absent")
	}
	if err := checkEncryptionKey(r.EncryptionKey); err != nil {
		return err
	}
	for name, value := range map[string]string{
		"hostname": r.Hostname, "prior_node_id": r.PriorNodeID, "os": r.OS, "arch": r.Arch, "agent_version": r.AgentVersion,
	} {
		if len(value) > 255 {
			return Errorf(Invalid, "%s is longer than 255 bytes", name)
		}
	}
	return r.Labels.Validate()
}

// isHash reports whether s is 64 lower-case hex digits.
func isHash(s string) bool {
	return len(s) == 64 && strings.Trim(s, "0123456789abcdef") == ""
}

// checkEncryptionKey wants the length of an X25519 key, or none.
func checkEncryptionKey(key []byte) error {
	if len(key) != 0 && len(key) != 32 {
		return Errorf(Invalid, "encryption_key must be the 32 bytes of an X25519 public key in base64, or absent")
	}
	return nil
}

// JoinResponse is a node's identity. The agent takes the certificate only for
// its own key and from the pinned CA.
type JoinResponse struct {
	NodeID         string     `json:"node_id"`
	Name           string     `json:"name"`
	Status         NodeStatus `json:"status"`      // active, or awaiting_approval
	Certificate    string     `json:"certificate"` // PEM
	Trust          Envelope   `json:"trust"`       // signed for node_id
	ServerTime     time.Time  `json:"server_time"`
	NextHeartbeatS int        `json:"next_heartbeat_s"`
}

// Renew gives a node a certificate for a new key (PROTOCOL.md section 2). It
// takes an expired certificate up to RenewGrace after its end, answers every
// protocol integer, and is the only call that does both.
var Renew = Endpoint[RenewRequest, RenewResponse]{
	Method: http.MethodPost, Path: "/agent/v1/renew", AnyProtocol: true, AllowUnapproved: true, Errors: []Code{CSRInvalid},
}

// RenewRequest carries the new keys: both are made anew.
type RenewRequest struct {
	CSR           string `json:"csr" limit:"1..8192"`              // PEM, as for a join
	EncryptionKey []byte `json:"encryption_key,omitempty"`         // X25519, 32 bytes, as for a join
	CASHA256      string `json:"ca_sha256,omitempty" limit:"..64"` // fingerprint of the newest CA that the node trusts: the certificate is of that one
}

// Validate wants a CSR, and keys that can be some.
func (r RenewRequest) Validate() error {
	if r.CSR == "" || len(r.CSR) > 8<<10 {
		return Errorf(Invalid, "csr is required, PEM of at most 8 KiB")
	}
	if r.CASHA256 != "" && !isHash(r.CASHA256) {
		return Errorf(Invalid, "ca_sha256 must be 64 hex digits in lower case, or absent")
	}
	return checkEncryptionKey(r.EncryptionKey)
}

// RenewResponse holds the new certificate.
type RenewResponse struct {
	Certificate string    `json:"certificate"` // PEM
	ServerTime  time.Time `json:"server_time"`
}
