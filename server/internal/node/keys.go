package node

import (
	"context"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/x509"
	"database/sql"
	"encoding/base64"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// SaveKeys stores the identity key of a newly issued certificate together with
// the node's X25519 encryption key, which may be empty. Older keys stay valid,
// because the agent continues to use them if the response is lost.
func (s *Service) SaveKeys(tx *store.Tx, id string, cert *x509.Certificate, encryptionKey []byte) error {
	identityKey := cert.PublicKey.(ed25519.PublicKey) // the CA certifies only Ed25519 node keys
	encode, expiresAt := base64.StdEncoding.EncodeToString, cert.NotAfter.UnixMilli()
	_, err := tx.Exec(`
		INSERT INTO node_keys (hash, node_id, identity_key, encryption_key, expires_at, ca_sha256)
		VALUES ($1, $2, $3, $4, $5, $6)
		ON CONFLICT (hash) DO UPDATE SET
			node_id = excluded.node_id, encryption_key = excluded.encryption_key,
			expires_at = excluded.expires_at, ca_sha256 = excluded.ca_sha256`,
		seal.KeyHash(identityKey), id, encode(identityKey), encode(encryptionKey), expiresAt, s.issuerPin(cert))
	if err != nil {
		return fmt.Errorf("store node keys: %w", err)
	}
	signingKeys.Invalidate(tx, seal.KeyHash(identityKey))
	if _, err := tx.Exec(`UPDATE nodes SET certificate_expires_at = $2 WHERE id = $1`, id, expiresAt); err != nil {
		return fmt.Errorf("store certificate expiry: %w", err)
	}
	return nil
}

// issuerPin returns the fingerprint of the fleet CA that signed cert, or "" if
// none did.
func (s *Service) issuerPin(cert *x509.Certificate) seal.Pin {
	for _, ca := range s.authority.CAs() {
		if cert.CheckSignatureFrom(ca) == nil {
			return seal.PinOf(ca)
		}
	}
	return ""
}

// PruneKeys deletes the node's keys that are older than the key with which caller
// authenticated. The agent no longer uses them.
func PruneKeys(tx *store.Tx, caller auth.Caller) error {
	return deleteKeys(tx, `node_id = $1 AND expires_at < $2`, caller.Node, caller.ExpiresAt.UnixMilli())
}

func deleteKeys(tx *store.Tx, condition string, args ...any) error {
	rows, err := tx.Query(`DELETE FROM node_keys WHERE `+condition+` RETURNING hash`, args...)
	if err != nil {
		return fmt.Errorf("delete node keys: %w", err)
	}
	hashes, err := store.Collect(rows, store.ScanText)
	for _, hash := range hashes {
		signingKeys.Invalidate(tx, hash)
	}
	return err
}

// EncryptionKey returns the public key for encrypting data for a node. keyHash is
// the hash of the identity key that the agent is using, which may not be its
// newest; an empty keyHash selects the newest.
//
// It returns [api.NoEncryptionKey] if the node has no encryption key, and
// [api.Unavailable] if keyHash is unknown, as can happen between a server
// restore and the node's next certificate renewal.
func EncryptionKey(tx *store.Tx, id, keyHash string) (*ecdh.PublicKey, error) {
	var encoded string
	err := tx.QueryRow(`
		SELECT encryption_key FROM node_keys WHERE node_id = $1 AND ($2 = '' OR hash = $2)
		ORDER BY expires_at DESC LIMIT 1`, id, keyHash).Scan(&encoded)
	switch {
	case errors.Is(err, sql.ErrNoRows) && keyHash != "":
		return nil, api.Errorf(api.Unavailable,
			"the current key of node %s is unknown to the server until the node renews its certificate", id)
	case errors.Is(err, sql.ErrNoRows) || err == nil && encoded == "":
		return nil, api.Errorf(api.NoEncryptionKey, "node %s has no encryption key and cannot receive secrets", id)
	case err != nil:
		return nil, fmt.Errorf("read node encryption key: %w", err)
	}
	key, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return nil, fmt.Errorf("decode node encryption key: %w", err)
	}
	return ecdh.X25519().NewPublicKey(key)
}

// LookupSigningKey returns the identity key with the given hash and the node it
// belongs to, or [api.NodeUnknown]. It does not check that the key is unexpired or
// that its CA is still trusted; the caller must check the ExpiresAt and CA fields
// of the result.
func (s *Service) LookupSigningKey(ctx context.Context, hash string) (auth.Caller, ed25519.PublicKey, error) {
	k, err := signingKeys.Get(ctx, s.store, hash, loadSigningKey)
	if err != nil {
		return auth.Caller{}, nil, err
	}
	expiresAt := time.UnixMilli(k.expiresAt).UTC()
	return auth.Caller{Node: k.nodeID, Signed: true, ExpiresAt: expiresAt, CA: k.ca, Key: hash}, k.key, nil
}

type signingKey struct {
	nodeID    string
	key       ed25519.PublicKey
	expiresAt int64
	ca        seal.Pin
}

// signingKeys is keyed by [seal.KeyHash].
const signingKeys store.KeyedCache[signingKey] = "signing_key"

func loadSigningKey(tx *store.Tx, hash string) (k signingKey, err error) {
	var encoded string
	err = tx.QueryRow(`SELECT node_id, identity_key, expires_at, ca_sha256 FROM node_keys WHERE hash = $1`, hash).
		Scan(&k.nodeID, &encoded, &k.expiresAt, &k.ca)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return k, api.Errorf(api.NodeUnknown, "request was signed with an unknown key; %s", restoreHint)
	case err != nil:
		return k, fmt.Errorf("read node identity key: %w", err)
	}
	if k.key, err = base64.StdEncoding.DecodeString(encoded); err != nil {
		return k, fmt.Errorf("decode node identity key: %w", err)
	}
	return k, nil
}
