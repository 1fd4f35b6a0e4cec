package server

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/server/internal/backup"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// passphrase encrypts the test backups.
const passphrase = "correct horse battery"

// createBackup returns a backup of the server that cfg describes.
func createBackup(t *testing.T, cfg Config, passphrase string) []byte {
	t.Helper()
	var out bytes.Buffer
	if _, err := Backup(t.Context(), cfg, &out, passphrase); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// A backup taken during concurrent writes must be consistent and contain every
// write that was acknowledged before it started.
func TestBackupUnderLoad(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	s := startServer(t, Config{})
	ctx, stop := context.WithCancel(t.Context())
	var mu sync.Mutex
	var wg sync.WaitGroup
	acknowledged := map[string]bool{} // by join token or file ID: true if it exists, false if deleted
	for writer := range 4 {
		wg.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				var token api.CreatedJoinToken
				s.asAdmin("POST", "/api/v1/join-tokens", `{}`).decode(t, 201, &token)
				stored, err := s.svc.Files.Put(t.Context(), strings.NewReader(fmt.Sprint("archive ", writer, n)),
					file.PutOptions{})
				if err != nil {
					t.Error(err)
					return
				}
				if n%2 == 0 { // delete some files while a backup is running
					if _, err := s.svc.Files.Delete(t.Context(), api.DeleteFileRequest{ID: stored.ID}); err != nil {
						t.Error(err)
					}
				}
				mu.Lock()
				acknowledged[token.ID], acknowledged[stored.ID] = true, n%2 != 0
				mu.Unlock()
			}
		})
	}
	before := map[string]bool{}
	for n := 0; (n < 4 || len(before) < 20) && !t.Failed(); n++ {
		mu.Lock()
		before = maps.Clone(acknowledged)
		mu.Unlock()
		restored := restoredIDs(t, createBackup(t, s.cfg, ""))
		for id, want := range before {
			if restored[id] != want {
				t.Errorf("backup contains %s = %v, want %v", id, restored[id], want)
			}
		}
	}
	stop()
	wg.Wait()
}

// restoredIDs restores a backup, verifies its files, and returns the IDs of its
// join tokens and files.
func restoredIDs(t *testing.T, data []byte) map[string]bool {
	t.Helper()
	cfg := Config{DataDir: filepath.Join(t.TempDir(), "data")}
	if _, err := Restore(t.Context(), cfg, bytes.NewReader(data), RestoreOptions{}); err != nil {
		t.Fatal(err)
	}
	st, cfg, err := openShared(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	if result := checkFiles(t.Context(), blob.Dir(cfg.DataDir), st); result.Status != CheckOK {
		t.Errorf("checkFiles() = %+v, want ok", result)
	}
	all := map[string]bool{}
	err = st.View(t.Context(), func(tx *store.Tx) error {
		rows, err := tx.Query(`SELECT id FROM join_tokens UNION ALL SELECT id FROM files`)
		if err != nil {
			return err
		}
		ids, err := store.Collect(rows, store.ScanText)
		for _, id := range ids {
			all[id] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// wantHealthy checks that Check reports no problems.
func wantHealthy(t *testing.T, what string, cfg Config) {
	t.Helper()
	results, err := Check(t.Context(), cfg)
	if err != nil || len(results) < 3 {
		t.Errorf("%s: Check() = %v, %v; want at least 3 results", what, results, err)
	}
	for _, result := range results {
		if result.Status != CheckOK {
			t.Errorf("%s: Check() reported %+v, want ok", what, result)
		}
	}
}

// copyReleases copies the agent binaries, which backups omit.
func copyReleases(t *testing.T, from, to Config) {
	t.Helper()
	err := os.CopyFS(filepath.Join(to.DataDir, "releases"), os.DirFS(filepath.Join(from.DataDir, "releases")))
	if err != nil {
		t.Fatal(err)
	}
}

// Backup and restore migrate a server from SQLite to PostgreSQL and back.
func TestBackupMovesBetweenDatabases(t *testing.T) {
	t.Parallel()
	postgres := storetest.Postgres(t)
	dir := durabletest.Copy(t, populatedDataDir(t))
	cfg := Config{DataDir: dir}
	identity := wantStarts(t, "original", dir)
	for _, database := range []string{postgres, "", postgres} {
		data := createBackup(t, cfg, "")
		next := Config{DataDir: filepath.Join(t.TempDir(), "data"), Database: database, Log: slog.New(slog.DiscardHandler)}
		_, err := Restore(t.Context(), next, bytes.NewReader(data), RestoreOptions{})
		if database == postgres && cfg.DataDir != dir { // the second restore into this database
			if !errors.Is(err, api.Conflict) {
				t.Errorf("Restore() into a non-empty database = %v, want conflict", err)
			}
			var res backup.RestoreResult
			res, err = Restore(t.Context(), next, bytes.NewReader(data), RestoreOptions{Replace: true})
			if res.PreviousSchema == "" || res.PreviousDir != "" {
				t.Errorf("Restore() = %+v, want a previous schema and no previous directory", res)
			}
			defer dropSchema(t, postgres, res.PreviousSchema)
		}
		if err != nil {
			t.Fatal(err)
		}
		copyReleases(t, cfg, next)
		wantHealthy(t, "restored into "+database, next)
		s, err := New(t.Context(), next)
		if err != nil {
			t.Fatal(err)
		}
		token, err := s.FirstToken(t.Context())
		if token != "" || err != nil || string(s.Pin())+s.authority.Signer().ID != identity {
			t.Errorf("restored server lost its tokens or keys (error: %v)", err)
		}
		s.Close()
		cfg = next
	}
}

func dropSchema(t *testing.T, url, schema string) {
	t.Helper()
	st, err := store.OpenUnchecked(url, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	err = st.Update(t.Context(), func(tx *store.Tx) error {
		_, err := tx.Exec(`DROP SCHEMA ` + schema + ` CASCADE`)
		return err
	})
	if err = errors.Join(err, st.Close()); err != nil {
		t.Error(err)
	}
}

// An invalid backup fails with a one-line error and leaves only the lock file.
func TestRestoreRejectsInvalidBackups(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	source := Config{DataDir: populatedDataDir(t), SecretKeyFile: filepath.Join(t.TempDir(), "elsewhere")}
	if err := os.Rename(filepath.Join(source.DataDir, "secret.key"), source.SecretKeyFile); err != nil {
		t.Fatal(err)
	}
	plain, encrypted := createBackup(t, source, ""), createBackup(t, source, passphrase)
	flipped := func(data []byte, at int) []byte {
		data = bytes.Clone(data)
		data[at] ^= 1
		return data
	}
	// In the unencrypted backup, flip a bit of the gzip checksum, because flipping a
	// bit of the compressed data might not change the decompressed output.
	for name, tt := range map[string]struct {
		data       []byte
		passphrase string
		want       string
	}{
		"empty":                  {nil, "", "not a Beckon backup"},
		"text":                   {[]byte("this is something else entirely"), "", "not a Beckon backup"},
		"unrelated archive":      {tarGzip(t, "etc/passwd"), "", `"etc/passwd"`},
		"path traversal":         {tarGzip(t, "../../keys.json"), "", `"../../keys.json"`},
		"header only":            {plain[:64], "", "corrupt or truncated"},
		"truncated":              {plain[:len(plain)/2], "", "corrupt or truncated"},
		"last byte missing":      {plain[:len(plain)-1], "", "corrupt or truncated"},
		"trailing data":          {append(bytes.Clone(plain), 'x'), "", "corrupt or truncated"},
		"flipped checksum bit":   {flipped(plain, len(plain)-6), "", "corrupt or truncated"},
		"no passphrase":          {encrypted, "", "--passphrase-file"},
		"wrong passphrase":       {encrypted, "another one of these", "incorrect passphrase"},
		"encrypted, truncated":   {encrypted[:len(encrypted)/2], passphrase, "corrupt or truncated"},
		"encrypted, flipped bit": {flipped(encrypted, len(encrypted)/2), passphrase, "corrupt or truncated"},
		"unexpected plaintext":   {plain, passphrase, "cannot be authenticated"},
	} {
		cfg := Config{DataDir: filepath.Join(t.TempDir(), "data")}
		_, err := Restore(t.Context(), cfg, bytes.NewReader(tt.data), RestoreOptions{Passphrase: tt.passphrase})
		if !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: want %q, got %v", name, tt.want, err)
		}
		if remaining := durabletest.Files(t, cfg.DataDir); len(remaining) != 1 {
			t.Errorf("%s: data directory contains %v, want only the lock file", name, slices.Sorted(maps.Keys(remaining)))
		}
	}
	intact := Config{DataDir: filepath.Join(t.TempDir(), "data")}
	_, err := Restore(t.Context(), intact, bytes.NewReader(encrypted), RestoreOptions{Passphrase: passphrase})
	if err != nil {
		t.Errorf("Restore() with the correct passphrase = %v", err)
	}
	copyReleases(t, source, intact)
	wantHealthy(t, "correct passphrase", intact) // shows that the backup included the external secret key
}

func TestRestoreFailsOnNewerSchemaOrFullDisk(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	dir := populatedDataDir(t)
	old := createBackup(t, Config{DataDir: dir}, "")
	st, err := store.OpenUnchecked("sqlite:"+filepath.Join(dir, "beckon.db"), time.Now)
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	err = st.Update(t.Context(), func(tx *store.Tx) error {
		_, err := tx.Exec(`INSERT INTO migrations (name, checksum, applied_at) VALUES ('9999_newer.sql', 'x', 1)`)
		return err
	})
	var newer bytes.Buffer
	if err == nil {
		source := backup.Source{
			Store: st, Blobs: blob.Dir(dir), Dir: dir, SecretKeyPath: filepath.Join(dir, "secret.key"), Clock: time.Now,
		}
		_, err = source.Write(t.Context(), &newer, "")
	}
	if err != nil {
		t.Fatal(err)
	}
	_, err = Restore(t.Context(), Config{DataDir: filepath.Join(t.TempDir(), "data")}, &newer, RestoreOptions{})
	if err == nil || !strings.Contains(err.Error(), "run the newer version") {
		t.Errorf("Restore() of a newer schema = %v, want a version error", err)
	}
	small := durabletest.SmallDisk(t, 256<<10)
	_, err = Restore(t.Context(), Config{DataDir: small}, bytes.NewReader(old), RestoreOptions{})
	if !errors.Is(err, api.StorageFull) {
		t.Errorf("Restore() on a full disk = %v, want storage_full", err)
	}
	if remaining := durabletest.Files(t, small); len(remaining) != 1 {
		t.Errorf("data directory contains %v, want only the lock file", slices.Sorted(maps.Keys(remaining)))
	}
}

// tarGzip returns a tar.gz archive that contains one file.
func tarGzip(t *testing.T, name string) []byte {
	t.Helper()
	var out bytes.Buffer
	zipped := gzip.NewWriter(&out)
	tw := tar.NewWriter(zipped)
	err := tw.WriteHeader(&tar.Header{Name: name, Size: 1, Mode: 0o600})
	if err == nil {
		_, err = tw.Write([]byte("x"))
	}
	if err = errors.Join(err, tw.Close(), zipped.Close()); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// Replace moves all existing data aside unchanged. In particular, a stale
// write-ahead log must not be applied to the restored database.
func TestRestoreReplacesExistingData(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	if _, err := s.svc.Files.Put(t.Context(), strings.NewReader(archive), file.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	data := createBackup(t, s.cfg, "")
	_, err := Restore(t.Context(), s.cfg, bytes.NewReader(data), RestoreOptions{Replace: true})
	if err == nil || !strings.Contains(err.Error(), "another server") {
		t.Errorf("Restore() while the server is running = %v, want a lock error", err)
	}
	var later api.CreatedJoinToken
	s.asAdmin("POST", "/api/v1/join-tokens", `{}`).decode(t, 201, &later)
	crashed := Config{DataDir: durabletest.Copy(t, s.cfg.DataDir)} // includes the write-ahead log, as after a crash
	before := durabletest.Files(t, crashed.DataDir)
	if before["beckon.db-wal"] == "" {
		t.Fatal("copy has no write-ahead log")
	}
	_, err = Restore(t.Context(), crashed, bytes.NewReader(data), RestoreOptions{})
	if !errors.Is(err, api.Conflict) || !strings.Contains(err.Error(), "--replace") {
		t.Errorf("Restore() over existing data = %v, want a conflict that suggests --replace", err)
	}
	res, err := Restore(t.Context(), crashed, bytes.NewReader(data), RestoreOptions{Replace: true})
	if err != nil {
		t.Fatal(err)
	}
	previous := durabletest.Files(t, res.PreviousDir)
	// Skip the lock files, and the database, which Restore opens to find lost changes.
	for _, name := range []string{"lock", "beckon.db.lock", "beckon.db", "beckon.db-wal", "beckon.db-shm"} {
		delete(before, name)
		delete(previous, name)
	}
	if !maps.Equal(previous, before) {
		t.Errorf("previous directory differs from the original: got %d files, want %d", len(previous), len(before))
	}
	if len(res.AccessChanges) != 1 || res.AccessChanges[0].Operation != "POST /api/v1/join-tokens" ||
		!strings.Contains(res.AccessChanges[0].Summary, later.ID) || res.IncompleteReason != "" || res.Keys != "" {
		t.Errorf("lost changes = %+v, want only the later join token", res.LostChanges)
	}
	wantHealthy(t, "restored", crashed)
	if st, _, err := openShared(t.Context(), crashed); err != nil {
		t.Error(err)
	} else {
		n := 0
		err := st.View(t.Context(), func(tx *store.Tx) error {
			return tx.QueryRow(`SELECT COUNT(*) FROM join_tokens WHERE id = $1`, later.ID).Scan(&n)
		})
		if n != 0 || errors.Join(err, st.Close()) != nil {
			t.Errorf("tokens created after the backup = %d, %v; want 0", n, err)
		}
	}
	wantStarts(t, "restored", crashed.DataDir)
}

// On a new machine, Restore uses an exported audit log to list the changes that were
// made after the backup and must be reapplied. It reports if that list may be
// incomplete.
func TestRestoreListsLostChanges(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	s := startServer(t, Config{})
	id, _ := s.join("web-1")
	data := createBackup(t, s.cfg, "")
	s.asAdmin("POST", "/api/v1/nodes/web-1/revoke", `{}`).decode(t, 200, new(api.Node))
	var export bytes.Buffer
	if err := s.svc.Audit.Export(t.Context(), &export); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "audit")
	for what, tt := range map[string]struct {
		text        string
		wantChanges int
		wantReason  string
	}{
		"unmodified":    {export.String(), 1, ""},
		"edited":        {strings.Replace(export.String(), "node_revoked", "node_praised", 1), 1, "was modified"},
		"not an export": {"{}", 0, "not an audit export"},
	} {
		if err := os.WriteFile(path, []byte(tt.text), 0o600); err != nil {
			t.Fatal(err)
		}
		file, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		res, err := Restore(t.Context(), Config{DataDir: filepath.Join(t.TempDir(), "data")},
			bytes.NewReader(data), RestoreOptions{AuditFile: file})
		file.Close()
		if err != nil {
			t.Fatal(err)
		}
		if len(res.AccessChanges) != tt.wantChanges ||
			!strings.Contains(res.IncompleteReason, tt.wantReason) || (res.IncompleteReason == "") != (tt.wantReason == "") {
			t.Errorf("%s: lost changes = %+v, want %d with reason %q", what, res.LostChanges, tt.wantChanges, tt.wantReason)
		}
		if tt.wantChanges > 0 &&
			(res.AccessChanges[0].Target != "web-1" || !strings.Contains(res.AccessChanges[0].Summary, id)) {
			t.Errorf("%s: lost change = %+v, want the revocation of web-1", what, res.AccessChanges[0])
		}
	}
	res, err := Restore(t.Context(), Config{DataDir: filepath.Join(t.TempDir(), "data")},
		bytes.NewReader(data), RestoreOptions{})
	if err != nil || res.IncompleteReason == "" {
		t.Errorf("Restore() without an export = %+v, %v; want the list marked incomplete", res.LostChanges, err)
	}
}

func TestCheckReportsCorruptComponent(t *testing.T) {
	t.Parallel()
	intact := populatedDataDir(t)
	wantHealthy(t, "undamaged", Config{DataDir: intact})
	for name, tt := range map[string]struct {
		components []string
		want       CheckStatus
	}{
		"beckon.db":  {[]string{"database"}, CheckFailure},
		"secret.key": {[]string{"keys", "secrets"}, CheckFailure},
		archiveFile:  {[]string{"files"}, CheckWarning},
	} {
		for _, corruption := range []string{"truncated", "zeroed"} {
			dir := durabletest.Copy(t, intact)
			durabletest.Corruptions[corruption](t, filepath.Join(dir, name))
			results, err := Check(t.Context(), Config{DataDir: dir})
			var found []string
			for _, result := range results {
				if result.Status == tt.want && result.Detail != "" {
					found = append(found, result.Component)
				} else if result.Status != CheckOK {
					t.Errorf("%s %s: unaffected component reported %+v", name, corruption, result)
				}
			}
			if !slices.Equal(found, tt.components) || err != nil {
				t.Errorf("%s %s: Check() = %+v, %v; want %s for %s", name, corruption, results, err, tt.want, tt.components)
			}
		}
	}
	results, err := Check(t.Context(), Config{DataDir: t.TempDir()})
	if err != nil || len(results) == 0 || results[0].Status != CheckFailure {
		t.Errorf("Check() of an empty directory = %+v, %v; want a failure", results, err)
	}
}
