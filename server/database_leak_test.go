package server

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// A stolen database reveals no tokens, no private keys, and no current or past
// secret values.
func TestDatabaseContainsNoCredentials(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	id, _ := s.join("web-1")
	var unused api.CreatedJoinToken
	s.asAdmin("POST", "/api/v1/join-tokens", `{"name": "web-2"}`).decode(t, 201, &unused)
	const old, current, deleted = "canary-old", "canary-current", "canary-deleted"
	first := `{"values": {"PASSWORD": "` + old + `", "PIN": "` + deleted + `"}}`
	second := `{"values": {"PASSWORD": "` + current + `"}, "unset": ["PIN"]}`
	s.sendWithKey("k1", "POST", "/api/v1/secrets/db", first).decode(t, 201, &api.Secret{})
	s.sendWithKey("k2", "POST", "/api/v1/secrets/db", second).decode(t, 200, &api.Secret{})
	files, err := filepath.Glob(filepath.Join(s.cfg.DataDir, "beckon.db*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no database: %v", err)
	}
	var all []byte
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, data...)
	}
	if !bytes.Contains(all, []byte(id)) || !bytes.Contains(all, []byte(unused.ID)) {
		t.Fatal("database files do not contain the test data")
	}
	for what, secret := range map[string]string{
		"the operator's token": strings.TrimPrefix(s.token, "bkn_op_"),
		"an unused join token": strings.TrimPrefix(unused.Token, "bkn_join_"),
		"a private key":        "PRIVATE KEY",
		"an old secret":        old,
		"a current secret":     current,
		"a deleted secret":     deleted,
		// A plain hash would allow brute-forcing a short secret.
		"the hash of a request with a secret": hashOf("POST /api/v1/secrets/db\n" + second),
	} {
		if bytes.Contains(all, []byte(secret)) ||
			bytes.Contains(all, []byte(base64.StdEncoding.EncodeToString([]byte(secret)))) {
			t.Errorf("%s is in the database", what)
		}
	}
}

// An unencrypted backup is enough to impersonate the server. An encrypted one
// reveals nothing.
func TestEncryptedBackupRevealsNothing(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	s := startServer(t, Config{})
	id, _ := s.join("web-1")
	plain, encrypted := createBackup(t, s.cfg, ""), createBackup(t, s.cfg, passphrase)
	dir := filepath.Join(t.TempDir(), "data")
	if _, err := Restore(t.Context(), Config{DataDir: dir}, bytes.NewReader(plain), RestoreOptions{}); err != nil {
		t.Fatal(err)
	}
	clone, err := New(t.Context(), Config{DataDir: dir, Log: s.cfg.Log})
	if err != nil {
		t.Fatal(err)
	}
	defer clone.Close()
	if clone.Pin() != s.Pin() || clone.authority.Signer().ID != s.authority.Signer().ID {
		t.Error("server restored from an unencrypted backup has a different identity")
	}
	for what, secret := range map[string]string{
		"a node ID": id, "a key": "PRIVATE KEY", "the key file name": "secret.key", "the database file name": "beckon.db",
	} {
		if bytes.Contains(encrypted, []byte(secret)) {
			t.Errorf("encrypted backup contains %s", what)
		}
	}
	target := Config{DataDir: filepath.Join(t.TempDir(), "data")}
	_, err = Restore(t.Context(), target, bytes.NewReader(encrypted), RestoreOptions{})
	if !errors.Is(err, api.Invalid) {
		t.Errorf("Restore() without a passphrase = %v, want invalid", err)
	}
}

func hashOf(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

// No response echoes a secret value, not even the error for a malformed
// request.
func TestResponsesDoNotEchoSecrets(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	// These secret values cannot occur by chance in an ID or a timestamp.
	const canary, number, escape = "canary", "7731904462518", "u7731"
	secrets := regexp.MustCompile(canary + "|" + number + "|" + escape)
	wantNoSecret := func(what string, r response, status int) {
		t.Helper()
		if r.StatusCode != status || secrets.Match(r.body) {
			t.Errorf("%s: got %d %s, want %d without the secret", what, r.StatusCode, r.body, status)
		}
	}
	wantNoSecret("stored", s.sendWithKey("k", "POST", "/api/v1/secrets/db", `{"values": {"A": "`+canary+`"}}`), 201)
	wantNoSecret("replayed", s.sendWithKey("k", "POST", "/api/v1/secrets/db", `{"values": {"A": "`+canary+`"}}`), 201)
	for what, body := range map[string]string{
		"a NUL":             `{"values": {"A": "\u0000` + canary + `"}}`,
		"a number":          `{"values": {"A": ` + number + `}}`,
		"a list":            `{"values": {"A": ["` + canary + `"]}}`,
		"a truncated body":  `{"values": {"A": "` + canary,
		"text":              canary,
		"trailing data":     `{"values": {"A": "1"}} "` + canary + `"`,
		"an invalid name":   `{"values": {"A B": "` + canary + `"}}`,
		"an invalid escape": `{"values": {"A": "\ud800\` + escape + `"}}`,
		"too long":          `{"values": {"A": "` + canary + strings.Repeat("x", api.MaxSecretValueBytes) + `"}}`,
	} {
		wantNoSecret(what, s.asAdmin("POST", "/api/v1/secrets/db", body), 400)
	}
	for _, target := range []string{"/api/v1/secrets", "/api/v1/secrets/db", "/api/v1/events"} {
		wantNoSecret(target, s.asAdmin("GET", target, ""), 200)
	}
}
