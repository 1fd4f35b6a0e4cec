package dbrecord

import (
	"crypto/hmac"

	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// idMACDigits is the length, in hex digits, of the MAC at the end of a database ID. The
// MAC replaces random digits of the UUID.
const idMACDigits = 12

// NewID returns the ID of a new database. It ends with a MAC of the database's name, so
// that a server can verify an ID that a node reports even if it has no record of the
// database, as after being restored from an earlier backup.
func NewID(tx *store.Tx, v *vault.Vault, name string) (string, error) {
	return withMAC(tx, v, tx.NewID("db"), name)
}

// IsAuthentic reports whether [NewID] returned id for a database with the given name.
func IsAuthentic(tx *store.Tx, v *vault.Vault, id, name string) (bool, error) {
	want, err := withMAC(tx, v, id, name)
	return err == nil && hmac.Equal([]byte(id), []byte(want)), err
}

func withMAC(tx *store.Tx, v *vault.Vault, id, name string) (string, error) {
	prefix := id[:max(0, len(id)-idMACDigits)]
	mac, err := v.Fingerprint(tx, "database ID", []byte(prefix+" "+name))
	if err != nil {
		return "", err
	}
	return prefix + mac[:idMACDigits], nil
}
