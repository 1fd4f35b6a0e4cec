package dbrecord

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

func vaultID(id string) string { return "database/" + id }

// SetPassword encrypts and stores the password of the database with the given ID.
func SetPassword(tx *store.Tx, v *vault.Vault, id, password string) error {
	return v.Put(tx, vaultID(id), []byte(password))
}

// DeletePassword deletes the password of the database with the given ID, if any.
func DeletePassword(tx *store.Tx, id string) error { return vault.Delete(tx, vaultID(id)) }

// Credential returns the current credential of a database that was not removed.
func (r Record) Credential(tx *store.Tx, v *vault.Vault) (api.DatabaseCredential, error) {
	password, err := v.Get(tx, vaultID(r.ID))
	return api.DatabaseCredential{DatabaseID: r.ID, Name: r.Name, Password: string(password)}, err
}
