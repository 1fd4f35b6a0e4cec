package server

import (
	"bytes"
	"errors"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// Pinned secret versions, registry passwords and encrypted uploads are never on
// disk in plaintext, and survive a key rotation followed by a restore.
func TestEncryptedDataSurvivesRekeyAndRestore(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	nodeID, _ := s.join("web")
	// A node needs an encryption key to run an app that uses secrets.
	execSQL(t, s.store, `UPDATE node_keys SET encryption_key = identity_key`)
	var upload api.File
	s.asAdmin("PUT", "/api/v1/files?encrypt=true", "canary-file").decode(t, 201, &upload)
	s.asAdmin("PUT", "/api/v1/registry-logins/registry.test:5000", `{"username": "ci", "password": "canary-login"}`).
		decode(t, 200, &api.RegistryLogin{})
	s.asAdmin("POST", "/api/v1/secrets/db", `{"values": {"A": "canary-old"}}`).decode(t, 201, &api.Secret{})
	s.asAdmin("POST", "/api/v1/apps/shop/deployments", `{"image": "shop:1", "secrets": ["db"], "node": "web"}`).
		decode(t, 201, &api.DeployAppResponse{})
	s.asAdmin("POST", "/api/v1/secrets/db", `{"values": {"A": "canary-new"}}`).decode(t, 200, &api.Secret{})
	readSecrets := func(t *testing.T, s *Server) (got api.CommandSecrets) {
		t.Helper()
		spec := api.AppSpec{Services: map[string]api.Service{"web": {Image: "registry.test:5000/shop"}}}
		err := s.store.Update(t.Context(), func(tx *store.Tx) error {
			sets, setErr := s.svc.Secrets.Deliver(tx, auth.Caller{Node: nodeID}, "shop", "cmd_1",
				map[string]int64{"db": 1})
			logins, loginErr := s.svc.Images.Credentials(tx, spec)
			key, keyErr := s.svc.Files.Key(tx, upload.ID)
			got = api.CommandSecrets{Sets: sets, Registries: logins, FileKeys: map[string]string{upload.ID: key}}
			return errors.Join(setErr, loginErr, keyErr)
		})
		if err != nil || len(got.Registries) != 1 || got.Sets[0].Values["A"] != "canary-old" {
			t.Fatalf("secrets = %+v, %v; want the login and the old value", got, err)
		}
		return got
	}
	want := readSecrets(t, s.Server)
	s.asAdmin("POST", "/api/v1/secret-key", `{}`).decode(t, 200, &api.SecretKey{})
	data := createBackup(t, s.cfg, "")
	for name, content := range durabletest.Files(t, s.cfg.DataDir) {
		if strings.Contains(content, "canary-") || strings.Contains(content, want.FileKeys[upload.ID]) {
			t.Errorf("%s contains a secret in plaintext", name)
		}
	}
	storetest.EachURL(t, func(t *testing.T, url string) {
		cfg := Config{DataDir: filepath.Join(t.TempDir(), "data"), Log: s.cfg.Log}
		if !strings.HasPrefix(url, "sqlite:") {
			cfg.Database = url
		}
		if _, err := Restore(t.Context(), cfg, bytes.NewReader(data), RestoreOptions{}); err != nil {
			t.Fatal(err)
		}
		wantHealthy(t, "restored", cfg)
		restored, err := New(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer restored.Close()
		if got := readSecrets(t, restored); !reflect.DeepEqual(got, want) {
			t.Errorf("secrets after the restore = %+v, want %+v", got, want)
		}
		again, err := restored.svc.Files.Put(t.Context(), strings.NewReader("canary-file"),
			file.PutOptions{Encrypt: true})
		if again.ID != upload.ID || err != nil {
			t.Errorf("repeated upload = %+v, %v; want the existing file", again, err)
		}
	})
}
