package server

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// Who has read the database can neither call as an operator, nor join, nor speak
// as a node or as the server, and knows no secret: neither one of now nor one
// of before.
func TestStolenDatabase(t *testing.T) {
	t.Parallel()
	c := run(t, Config{})
	id, _ := c.join("web-1")
	var unused api.CreatedJoinToken
	c.operate("POST", "/api/v1/join-tokens", `{"name": "web-2"}`).into(t, 201, &unused)
	const old, current, taken = "canary-of-before", "canary-of-now", "canary-taken-away"
	first, second := `{"values": {"PASSWORD": "`+old+`", "PIN": "`+taken+`"}}`, `{"values": {"PASSWORD": "`+current+`"}, "unset": ["PIN"]}`
	c.named("k1", "POST", "/api/v1/secrets/db", first).into(t, 201, &api.Secret{})
	c.named("k2", "POST", "/api/v1/secrets/db", second).into(t, 200, &api.Secret{})
	files, err := filepath.Glob(filepath.Join(c.cfg.DataDir, "beckon.db*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no database: %v", err)
	}
	var all []byte
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, text...)
	}
	if !bytes.Contains(all, []byte(id)) || !bytes.Contains(all, []byte(unused.ID)) {
		t.Fatal("this is not what the server has stored")
	}
	for what, secret := range map[string]string{
		"the operator's token": strings.TrimPrefix(c.token, "bkn_op_"), "an unused join token": strings.TrimPrefix(unused.Token, "bkn_join_"),
		"a private key": "PRIVATE KEY", "a secret of before": old, "a secret": current, "a secret that was taken away": taken,
		// From this one could guess the rest of a short secret.
		"the hash of a request with a secret": hashOf("POST /api/v1/secrets/db\n" + second),
	} {
		if bytes.Contains(all, []byte(secret)) || bytes.Contains(all, []byte(base64.StdEncoding.EncodeToString([]byte(secret)))) {
			t.Errorf("%s is in the database", what)
		}
	}
}

// Who has a backup is the server, unless it is encrypted: then he has
// nothing.
func TestStolenBackup(t *testing.T) {
	t.Parallel()
	c := run(t, Config{})
	id, _ := c.join("web-1")
	plain, sealed := backedUp(t, c.cfg, ""), backedUp(t, c.cfg, passphrase)
	dir := filepath.Join(t.TempDir(), "data")
	if _, err := Restore(t.Context(), Config{DataDir: dir}, bytes.NewReader(plain), RestoreOptions{}); err != nil {
		t.Fatal(err)
	}
	thief, err := New(t.Context(), Config{DataDir: dir, Log: c.cfg.Log})
	if err != nil {
		t.Fatal(err)
	}
	defer thief.Close()
	if thief.Pin() != c.Pin() || thief.authority.Signer().ID != c.authority.Signer().ID {
		t.Error("a plain backup makes no server")
	}
	for what, secret := range map[string]string{
		"a node": id, "a key": "PRIVATE KEY", "a name of a part": "keys.json", "a name of the database": "beckon.db",
	} {
		if bytes.Contains(sealed, []byte(secret)) {
			t.Errorf("%s is in the encrypted one", what)
		}
	}
	if _, err := Restore(t.Context(), Config{DataDir: filepath.Join(t.TempDir(), "data")}, bytes.NewReader(sealed), RestoreOptions{}); !errors.Is(err, api.Invalid) {
		t.Errorf("without its passphrase: %v", err)
	}
}

func hashOf(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

// No answer quotes a secret: not the one to who has sent it, and not the one to who
// has made a mistake with it.
func TestSecretsAreNotQuoted(t *testing.T) {
	t.Parallel()
	c := run(t, Config{})
	const canary = "canary-7731"
	quiet := func(what string, r reply, status int) {
		t.Helper()
		if r.StatusCode != status || bytes.Contains(r.body, []byte(canary)) || bytes.Contains(r.body, []byte("7731")) {
			t.Errorf("%s: %d %s", what, r.StatusCode, r.body)
		}
	}
	quiet("stored", c.named("k", "POST", "/api/v1/secrets/db", `{"values": {"A": "`+canary+`"}}`), 201)
	quiet("told again", c.named("k", "POST", "/api/v1/secrets/db", `{"values": {"A": "`+canary+`"}}`), 201)
	for what, body := range map[string]string{
		"a NUL":            `{"values": {"A": "\u0000` + canary + `"}}`,
		"a number":         `{"values": {"A": 7731}}`,
		"a list":           `{"values": {"A": ["` + canary + `"]}}`,
		"half a body":      `{"values": {"A": "` + canary,
		"text":             canary,
		"something behind": `{"values": {"A": "1"}} "` + canary + `"`,
		"an odd name":      `{"values": {"A B": "` + canary + `"}}`,
		"too long":         `{"values": {"A": "` + canary + strings.Repeat("x", api.MaxSecretValueBytes) + `"}}`,
	} {
		quiet(what, c.operate("POST", "/api/v1/secrets/db", body), 400)
	}
	for _, target := range []string{"/api/v1/secrets", "/api/v1/secrets/db", "/api/v1/events"} {
		quiet(target, c.operate("GET", target, ""), 200)
	}
}
