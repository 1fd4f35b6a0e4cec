package node

import (
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/x509"
	"database/sql"
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// checkRecipient refuses a key that would hide nothing; none is fine.
func checkRecipient(key []byte) error {
	if len(key) == 0 {
		return nil
	}
	_, err := seal.ParseRecipient(key)
	return err
}

// keepKeys keeps what belongs to a certificate that the node gets, until it is of
// no more use. The keys before stay beside it: the answer may be lost, and then
// the node goes on with them.
func (s *Service) keepKeys(tx *store.Tx, node string, c *x509.Certificate, encryption []byte) error {
	identity := c.PublicKey.(ed25519.PublicKey) // no node has another kind
	encode := base64.StdEncoding.EncodeToString
	_, err := tx.Exec(`
		INSERT INTO node_keys (hash, node_id, identity_key, encryption_key, expires_at, ca_sha256) VALUES ($1, $2, $3, $4, $5, $6)
		ON CONFLICT (hash) DO UPDATE SET node_id = excluded.node_id, encryption_key = excluded.encryption_key, expires_at = excluded.expires_at,
			ca_sha256 = excluded.ca_sha256`,
		seal.KeyHash(identity), node, encode(identity), encode(encryption), c.NotAfter.UnixMilli(), s.issuer(c))
	if err != nil {
		return fmt.Errorf("keep the node's keys: %w", err)
	}
	if _, err := tx.Exec(`UPDATE nodes SET certificate_expires_at = $2 WHERE id = $1`, node, c.NotAfter.UnixMilli()); err != nil {
		return fmt.Errorf("keep certificate's end: %w", err)
	}
	return nil
}

// EncryptionKey is the key to which is sealed what only one node may read: the one that
// came with the certificate whose key has that hash, since the node may not have got
// a newer one; or the newest, where hash is empty. The error is api.CannotSeal, or
// api.Unavailable until the node renews: a database of a backup lacks its last keys.
func EncryptionKey(tx *store.Tx, node, hash string) (*ecdh.PublicKey, error) {
	var text string
	err := tx.QueryRow(`
		SELECT encryption_key FROM node_keys WHERE node_id = $1 AND ($2 = '' OR hash = $2) ORDER BY expires_at DESC LIMIT 1`, node, hash).Scan(&text)
	switch {
	case errors.Is(err, sql.ErrNoRows) && hash != "":
		return nil, api.Errorf(api.Unavailable, "the key of node %s is newer than what is known here; that mends itself when it renews its certificate", node)
	case errors.Is(err, sql.ErrNoRows) || err == nil && text == "":
		return nil, api.Errorf(api.CannotSeal, "node %s has no encryption key, so nothing secret can be sent to it", node)
	case err != nil:
		return nil, fmt.Errorf("read the node's encryption key: %w", err)
	}
	key, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, fmt.Errorf("read the node's encryption key: %w", err)
	}
	return ecdh.X25519().NewPublicKey(key)
}

// issuer is which of our CAs a certificate is of.
func (s *Service) issuer(c *x509.Certificate) seal.Pin {
	for _, ca := range s.Authority.CAs() {
		if c.CheckSignatureFrom(ca) == nil {
			return seal.PinOf(ca)
		}
	}
	return ""
}

// dropKeys forgets the keys that are older than those the node calls with: it has
// given them up.
func dropKeys(tx *store.Tx, caller auth.Caller) error {
	if _, err := tx.Exec(`DELETE FROM node_keys WHERE node_id = $1 AND expires_at < $2`, caller.Node, caller.ExpiresAt.UnixMilli()); err != nil {
		return fmt.Errorf("forget the node's old keys: %w", err)
	}
	return nil
}
