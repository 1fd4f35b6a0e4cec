package store_test

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// A secret that was stored under the initial schema can still be decrypted.
func TestUpgradeMovesSecretsToVault(t *testing.T) {
	t.Parallel()
	key, keyFile := make([]byte, 32), filepath.Join(t.TempDir(), "secret.key")
	keyID := sha256.Sum256(append([]byte("beckon-secret-key:v1"), key...))
	block, blockErr := aes.NewCipher(key)
	aead, aeadErr := cipher.NewGCMWithRandomNonce(block)
	err := errors.Join(blockErr, aeadErr, os.WriteFile(keyFile, base64.StdEncoding.AppendEncode(nil, key), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	sealed := aead.Seal(nil, nil, []byte("value"), []byte("beckon-secret:v1\x00sec_1\x00NAME\x0012"))
	storetest.EachURL(t, func(t *testing.T, url string) {
		const initial = "0001_schema.sql"
		s := openWithMigrations(t, url, map[string]string{initial: productionMigrations(t)[initial]})
		mustExec(t, s, `INSERT INTO secrets VALUES ('sec_1', 'db', 12, '', '[]', '{}', FALSE, 1, 1)`)
		mustExec(t, s, `INSERT INTO secret_values VALUES ('sec_1', 'NAME', 12, 5, 17, $1, $2)`,
			hex.EncodeToString(keyID[:8]), sealed)
		closeStore(t, s)
		s = openWithMigrations(t, url, productionMigrations(t))
		defer closeStore(t, s)
		v, err := vault.Open(t.Context(), s, keyFile)
		if err != nil {
			t.Fatal(err)
		}
		var got []byte
		err = s.View(t.Context(), func(tx *store.Tx) (err error) {
			got, err = v.Get(tx, "sec_1/NAME/12")
			return err
		})
		if string(got) != "value" || err != nil {
			t.Errorf("Get() = %q, %v; want the original value", got, err)
		}
	})
}
