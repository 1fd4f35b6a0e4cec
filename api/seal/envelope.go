// Package seal implements Beckon's end-to-end cryptography: signed envelopes,
// trust documents, CA pins, HTTP message signatures and sealed secrets. Its
// guarantees hold even if a proxy intercepts TLS. It is shared by the server,
// the agent and third-party implementations.
package seal

import (
	"crypto/ed25519"
	"encoding/binary"
	"math"

	"github.com/beckon-fleet/beckon/api"
)

// A Tag provides domain separation: a signature for one document type is not
// valid for another.
type Tag string

// Envelope tags.
const (
	TagCommand   Tag = "beckon-command:v1"
	TagTrust     Tag = "beckon-trust:v1"
	TagConfig    Tag = "beckon-config:v1"
	TagRevoked   Tag = "beckon-revoked:v1"
	TagSecrets   Tag = "beckon-secrets:v1"
	TagAudit     Tag = "beckon-audit:v1"
	TagAuditHead Tag = "beckon-audit-head:v1"
	TagAccess    Tag = "beckon-access:v1"
	TagRoutes    Tag = "beckon-routes:v1"
	TagPeers     Tag = "beckon-peers:v1"
	TagUpgrade   Tag = "beckon-upgrade:v1"
)

// Signer holds one of the server's signing keys.
type Signer struct {
	ID      string // KeyID of the public key
	Private ed25519.PrivateKey
}

// Sign returns an envelope that is valid only for the given tag and node ID.
// node is empty for documents not addressed to a node, such as an anonymously
// requested trust document. See PROTOCOL.md, "Envelopes".
func (s Signer) Sign(tag Tag, node string, seq int64, data []byte) api.Envelope {
	return api.Envelope{
		Data:      string(data),
		Seq:       seq,
		Signature: ed25519.Sign(s.Private, signingInput(tag, node, seq, data)),
		Key:       s.ID,
	}
}

// Keys maps key IDs to trusted signing keys.
type Keys map[string]ed25519.PublicKey

// Verify checks e's signature and returns [api.SignatureInvalid] on failure. It
// must succeed before any part of e is used.
func Verify(e api.Envelope, tag Tag, node string, keys Keys) error {
	key, ok := keys[e.Key]
	if !ok {
		return api.Errorf(api.SignatureInvalid, "unknown signing key %q", e.Key)
	}
	if len(node) > math.MaxUint16 || e.Seq <= 0 ||
		!ed25519.Verify(key, signingInput(tag, node, e.Seq, []byte(e.Data)), e.Signature) {
		return api.Errorf(api.SignatureInvalid, "the signature of %s %d does not verify", tag, e.Seq)
	}
	return nil
}

// signingInput returns the bytes to sign: the result of signingPrefix, then seq
// as a big-endian uint64, then data.
func signingInput(tag Tag, node string, seq int64, data []byte) []byte {
	return append(binary.BigEndian.AppendUint64(signingPrefix(tag, node), uint64(seq)), data...)
}

// signingPrefix returns tag, then the length of node as a big-endian uint16,
// then node. The length makes the encoding unambiguous.
func signingPrefix(tag Tag, node string) []byte {
	return append(binary.BigEndian.AppendUint16([]byte(tag), uint16(len(node))), node...)
}
