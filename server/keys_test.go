package server

import (
	"bytes"
	"encoding/base64"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/backup"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// writeSecretKey returns a new secret key file whose content depends only on seed.
func writeSecretKey(t *testing.T, seed byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret.key")
	if err := os.WriteFile(path, base64.StdEncoding.AppendEncode(nil, bytes.Repeat([]byte{seed}, 32)), 0o400); err != nil {
		t.Fatal(err)
	}
	return path
}

// sharedConfigs returns the configurations of two servers on the database at url,
// each with an empty data directory and its own copy of the secret key.
func sharedConfigs(t *testing.T, url string) (a, b Config) {
	t.Helper()
	a = Config{
		DataDir: t.TempDir(), Database: url, Storage: t.TempDir(), SecretKeyFile: writeSecretKey(t, 1),
		Log: slog.New(slog.DiscardHandler),
	}
	b = a
	b.DataDir, b.SecretKeyFile = t.TempDir(), writeSecretKey(t, 1)
	return a, b
}

func TestSimultaneousFirstStartCreatesKeysAndTokenOnce(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	a, b := sharedConfigs(t, storetest.Postgres(t))
	var servers [2]*Server
	var tokens [2]string
	var errs [2]error
	both := func(fn func(i int) error) {
		var wg sync.WaitGroup
		for i := range 2 {
			wg.Go(func() { errs[i] = fn(i) })
		}
		wg.Wait()
		if err := errors.Join(errs[:]...); err != nil {
			t.Fatal(err)
		}
	}
	both(func(i int) (err error) {
		if servers[i], err = New(t.Context(), []Config{a, b}[i]); err == nil {
			t.Cleanup(servers[i].Close)
		}
		return err
	})
	both(func(i int) (err error) {
		tokens[i], err = servers[i].FirstToken(t.Context())
		return err
	})
	if servers[0].Pin() != servers[1].Pin() || servers[0].Signer().ID != servers[1].Signer().ID {
		t.Error("the servers have different keys")
	}
	if (tokens[0] == "") == (tokens[1] == "") {
		t.Errorf("first tokens = %q, want exactly one", tokens)
	}
}

func TestSharedServerNeedsTheSecretKey(t *testing.T) {
	t.Parallel()
	a, b := sharedConfigs(t, storetest.MigratedPostgres(t))
	wantRefused := func(keyFile, want string) {
		t.Helper()
		b.SecretKeyFile = keyFile
		s, err := New(t.Context(), b)
		if err == nil {
			s.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("New() = %v, want an error containing %q", err, want)
		}
		if _, err := os.Stat(filepath.Join(b.DataDir, "secret.key")); err == nil {
			t.Error("the server generated a secret key")
		}
	}
	wantRefused("", "openssl rand -base64 32")
	startServer(t, a)
	wantRefused("", "file is missing; restore it from a backup or copy it from another server")
	wantRefused(writeSecretKey(t, 2), "is not in the file")
}

// After each rotation step on server a, the very next request to server b must
// reflect that step. The test uses a different kind of request each time.
func TestCARotationAppliesToAllServers(t *testing.T) {
	t.Parallel()
	cfgA, cfgB := sharedConfigs(t, storetest.MigratedPostgres(t))
	cfgB.Intervals.Sweep = time.Hour // no background refresh
	a, b := startServer(t, cfgA), startServer(t, cfgB)
	b.token = a.token
	_, oldCertificate := a.join("old")
	getConfig := func(c *http.Client) response { return b.send(c, "GET", b.agentURL+api.GetConfig.Path, "", nil) }
	oldConnection := b.client(http2, oldCertificate)
	getConfig(oldConnection).decode(t, 200, &api.Envelope{})

	var ca api.CA
	a.asAdmin("POST", "/api/v1/ca/stage", `{}`).decode(t, 200, &ca)
	_, newCertificate := a.join("new")
	getConfig(a.client(http2, newCertificate)).decode(t, 200, &api.Envelope{}) // trusts only the new CA
	file, err := os.ReadFile(filepath.Join(cfgB.DataDir, "ca.crt"))
	if string(file) != seal.EncodeCertificate(a.authority.CAs()[0]) {
		t.Errorf("the other server's ca.crt is not the new CA (error: %v)", err)
	}

	a.asAdmin("POST", "/api/v1/ca/finish", `{"force": true}`).decode(t, 200, &ca)
	if got := getConfig(oldConnection); got.StatusCode != 401 {
		t.Errorf("request with a certificate from the retired CA = %d %s, want 401", got.StatusCode, got.body)
	}
	var config api.Envelope
	if getConfig(a.client(http2, newCertificate)).decode(t, 200, &config); config.Key != a.Signer().ID {
		t.Errorf("the other server signs with key %s, want %s", config.Key, a.Signer().ID)
	}

	a.asAdmin("POST", "/api/v1/ca/stage", `{}`).decode(t, 200, &ca)
	var status api.Status
	if b.asAdmin("GET", "/api/v1/status", "").decode(t, 200, &status); status.CASHA256 != ca.SHA256 {
		t.Errorf("the other server reports CA %s, want %s", status.CASHA256, ca.SHA256)
	}
}

func TestRepeatedRestoreRetainsRotatedCA(t *testing.T) {
	t.Parallel()
	cfg := Config{DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
	var older, newer []byte
	var ca api.CA
	t.Run("before", func(t *testing.T) {
		s := startServer(t, cfg)
		older = createBackup(t, cfg, "")
		s.asAdmin("PUT", "/api/v1/files", archive).decode(t, 201, &api.File{})
		newer = createBackup(t, cfg, "")
		s.asAdmin("POST", "/api/v1/ca/stage", `{}`).decode(t, 200, &ca)
		s.asAdmin("POST", "/api/v1/ca/finish", `{}`).decode(t, 200, &ca)
	})
	for i, data := range [][]byte{older, older, newer} {
		res, err := Restore(t.Context(), cfg, bytes.NewReader(data), RestoreOptions{Replace: true})
		if err != nil || res.Keys != backup.KeysRetained {
			t.Fatalf("restore %d: Keys = %q, error = %v; want the keys retained", i+1, res.Keys, err)
		}
	}
	if pin := startServer(t, cfg).Pin(); string(pin) != ca.SHA256 {
		t.Errorf("CA = %s, want the rotated CA %s", pin, ca.SHA256)
	}
}

// After a restore on one server, the other server's audit checkpoint is out of date, and
// both servers have a newer CA and secret key than the backup. Both servers, and a new
// one, must still start and have a valid audit log.
func TestRestoreWithSeveralServers(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	url := storetest.Postgres(t)
	cfgA, cfgB := sharedConfigs(t, url)
	var data []byte
	var ca api.CA
	t.Run("before", func(t *testing.T) {
		a, _ := startServer(t, cfgA), startServer(t, cfgB)
		a.asAdmin("PUT", "/api/v1/files", archive).decode(t, 201, &api.File{})
		data = createBackup(t, cfgB, "")
		a.asAdmin("POST", "/api/v1/ca/stage", `{}`).decode(t, 200, &ca)
		a.asAdmin("POST", "/api/v1/ca/finish", `{}`).decode(t, 200, &ca)
		newKey := writeSecretKey(t, 2)
		err := a.store.Update(t.Context(), func(tx *store.Tx) error { return a.svc.Vault.ChangeKeyFile(tx, newKey) })
		if err != nil {
			t.Fatal(err)
		}
		elsewhere := cfgA
		elsewhere.DataDir = t.TempDir()
		_, err = Restore(t.Context(), elsewhere, bytes.NewReader(data), RestoreOptions{Replace: true})
		if !errors.Is(err, store.ErrLocked) || !strings.Contains(err.Error(), "stop all servers") {
			t.Errorf("Restore() while servers are running = %v, want ErrLocked", err)
		}
	})
	cfgA.SecretKeyFile, cfgB.SecretKeyFile = writeSecretKey(t, 2), writeSecretKey(t, 2)
	res, err := Restore(t.Context(), cfgA, bytes.NewReader(data), RestoreOptions{Replace: true})
	if err != nil {
		t.Fatal(err)
	}
	defer dropSchema(t, url, res.PreviousSchema)
	if _, err := os.Stat(filepath.Join(cfgA.DataDir, "secret.key")); err == nil || !res.SecretKeyRetained {
		t.Error("the restore brought back the old secret key")
	}
	fresh := cfgB
	fresh.DataDir = t.TempDir()
	token, err := CreateAdminToken(t.Context(), fresh)
	if err != nil {
		t.Fatal(err)
	}
	for name, cfg := range map[string]Config{"restored": cfgA, "other": cfgB, "new": fresh} {
		t.Run(name, func(t *testing.T) {
			wantHealthy(t, name, cfg)
			s := startServer(t, cfg)
			s.token = token
			report, err := seal.VerifyAudit(strings.NewReader(s.exportAudit()), seal.Pin(ca.SHA256))
			if err != nil || len(report.Problems) > 0 {
				t.Errorf("VerifyAudit() = %+v, %v; want no problems with the rotated CA", report, err)
			}
		})
	}
	// Truncating the audit log after the restore is still detected.
	execSQL(t, openUnchecked(t, url), `DELETE FROM audit WHERE seq = (SELECT MAX(seq) FROM audit)`)
	results, err := Check(t.Context(), cfgB)
	if err != nil {
		t.Fatal(err)
	}
	if last := results[len(results)-1]; last.Component != "audit" || last.Status != CheckWarning {
		t.Errorf("Check() after truncation = %+v, want an audit warning", last)
	}
}
