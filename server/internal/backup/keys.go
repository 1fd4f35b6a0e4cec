package backup

import (
	"context"
	"os"
	"path/filepath"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// newerKeys returns the CA and signing keys from the database that the restore is about
// to replace, if the CA has been rotated since the backup. The restored server must use
// them, because nodes no longer trust the keys in the backup. tables lists the tables
// that exist in the target's PostgreSQL database.
func (t Target) newerKeys(ctx context.Context, m Manifest, tables []string, l LostChanges) (*pki.Keys, KeyStatus) {
	var unavailable KeyStatus
	if l.caRotated {
		unavailable = KeysLost
	}
	url := t.Postgres
	if len(tables) == 0 {
		path := filepath.Join(t.Dir, DatabaseFile)
		if _, err := os.Stat(path); err != nil {
			return nil, unavailable
		}
		url = "sqlite:" + path
	}
	keys, err := t.readKeys(ctx, url)
	if err != nil {
		return nil, unavailable
	}
	// Look for a rotation in both the keys and the audit log. The log is not enough:
	// an earlier restore may have kept the rotated keys but replaced the log with one
	// that lacks the rotation, or even this backup's last entry.
	differs := string(seal.PinOf(keys.State().CAs[0])) != m.CA
	if keys.Supersedes(seal.Pin(m.CA)) || l.sameFleet && (l.caRotated || differs) {
		return keys, KeysRetained
	}
	return nil, unavailable
}

func (t Target) readKeys(ctx context.Context, url string) (keys *pki.Keys, err error) {
	st, err := store.OpenUnchecked(url, t.Clock)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	err = st.View(ctx, func(tx *store.Tx) error {
		keys, err = pki.Read(tx, vault.Existing(t.SecretKeyPath))
		return err
	})
	return keys, err
}

// retainsSecretKey reports whether the target has a secret key file that a restore
// does not replace. Other servers may have copies of that file.
func (t Target) retainsSecretKey() bool {
	dir, dirErr := filepath.Abs(t.Dir)
	path, pathErr := filepath.Abs(t.SecretKeyPath)
	return t.SecretKeyPath != "" && dirErr == nil && pathErr == nil && !api.PathContains(dir, path) &&
		vault.IsKeyFile(path)
}

// restoreKeys checks that the vault (the encrypted values) in st, the database unpacked
// from the backup, can be decrypted. It then stores the CA and signing keys that the
// restored server will use. If keys is nil, it uses the keys in the backup.
func (t Target) restoreKeys(
	ctx context.Context, st *store.Store, stagingDir string, keys *pki.Keys,
) (*pki.Authority, error) {
	secretKeyPath, retain := filepath.Join(stagingDir, SecretKeyFile), t.retainsSecretKey()
	v, err := vault.Open(ctx, st, secretKeyPath)
	if err != nil {
		return nil, unpackError(err)
	}
	err = st.View(ctx, func(tx *store.Tx) error {
		if _, _, err := vault.Verify(tx, secretKeyPath); err != nil || keys != nil {
			return err
		}
		keys, err = pki.Read(tx, v)
		return err
	})
	if err != nil {
		return nil, unpackError(err)
	}
	err = st.Update(ctx, func(tx *store.Tx) error {
		if err := pki.Restore(tx, v, keys); err != nil || !retain {
			return err
		}
		return v.ChangeKeyFile(tx, t.SecretKeyPath)
	})
	if err != nil {
		return nil, err
	}
	if retain {
		if err := os.Remove(secretKeyPath); err != nil {
			return nil, err
		}
		v = vault.Existing(t.SecretKeyPath)
	}
	if err := keys.WriteCACert(stagingDir); err != nil {
		return nil, err
	}
	return pki.Load(ctx, st, v, t.Clock)
}
