package server

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/releasetest"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

const (
	archive     = "an archive"
	archiveFile = "files/9e691d5adacf0e102f203100842ffaba4e2a7dfe3dbd536827d3c0db8c7e88f1"
)

var (
	agentBinary = releasetest.Binary("1.0.0", "amd64")
	agentFile   = fmt.Sprintf("releases/%x", sha256.Sum256(agentBinary))
)

// corruptionErrors maps each file in the data directory to the startup error
// expected when it is corrupt. An empty string means that the server starts,
// and the file is regenerated or repaired by uploading it again.
var corruptionErrors = map[string]string{
	"secret.key":            "restore it from a backup",
	"beckon.db":             "a backup",
	"server.pem":            "",
	"ca.crt":                "",
	"lock":                  "",
	"audit-checkpoint.json": "",
	archiveFile:             "",
	agentFile:               "",
}

// extraErrors lists errors expected only for one kind of corruption. Each key
// is a file name and a key of durabletest.Corruptions, separated by a space.
var extraErrors = map[string]string{"lock directory": "remove it"}

// populatedDataDir returns the data directory of a stopped server that has a
// token, an upload, a release and a secret.
func populatedDataDir(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	s, err := New(t.Context(), Config{DataDir: dir, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	_, err = s.FirstToken(t.Context())
	_, putErr := s.svc.Files.Put(t.Context(), strings.NewReader(archive), file.PutOptions{})
	_, setErr := s.svc.Secrets.Set(t.Context(), api.SetSecretRequest{
		Secret: "db", Values: map[string]string{"PASSWORD": "a secret"},
	})
	_, addErr := s.svc.Releases.Add(t.Context(), bytes.NewReader(agentBinary), api.AddAgentBinaryRequest{})
	if err := errors.Join(err, putErr, setErr, addErr); err != nil {
		t.Fatal(err)
	}
	return dir
}

// With any file corrupted, the server either starts with its identity intact,
// or fails with a one-line error, changes nothing, and starts once the file is
// restored.
func TestStartWithCorruptFiles(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	intact := populatedDataDir(t)
	identity := wantStarts(t, "undamaged", durabletest.Copy(t, intact))
	for name := range durabletest.Files(t, intact) {
		fileErr, known := corruptionErrors[name]
		if !known {
			t.Errorf("corruptionErrors has no entry for %s", name)
		}
		for corruption, corrupt := range durabletest.Corruptions {
			what := name + " " + corruption
			dir := durabletest.Copy(t, intact)
			path := filepath.Join(dir, name)
			corrupt(t, path)
			wantErr := fileErr
			if corruption == "world-writable" || corruption == "wrong owner" {
				wantErr = "" // harmless, because the directory is still private
			}
			if wantErr += extraErrors[what]; wantErr != "" {
				wantStartError(t, what, dir, path, wantErr)
				err := errors.Join(os.RemoveAll(path),
					os.WriteFile(path, []byte(durabletest.Files(t, intact)[name]), 0o600))
				if err != nil {
					t.Fatal(err)
				}
			}
			if got := wantStarts(t, what, dir); got != identity {
				t.Errorf("%s: server identity changed", what)
			}
			info, err := os.Stat(path)
			isKey := name == "server.pem" || name == "secret.key"
			if err != nil || isKey && info.Mode() != 0o600 {
				t.Errorf("%s: Stat() = %v, %v; want the file to exist, with mode 0600 for keys", what, info, err)
			}
		}
	}
}

// wantStarts checks that a server starts from a populated data directory. It
// returns the server's identity: its CA pin and signing key ID.
func wantStarts(t *testing.T, what, dir string) (identity string) {
	t.Helper()
	s, err := New(t.Context(), Config{DataDir: dir, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Errorf("%s: New() = %v", what, err)
		return ""
	}
	defer s.Close()
	if token, err := s.FirstToken(t.Context()); token != "" || err != nil {
		t.Errorf("%s: operator tokens were lost (error: %v)", what, err)
	}
	uploaded, err := s.svc.Files.Put(t.Context(), strings.NewReader(archive), file.PutOptions{})
	data, readErr := os.ReadFile(filepath.Join(dir, archiveFile))
	if uploaded.Created || string(data) != archive || errors.Join(err, readErr) != nil {
		t.Errorf("%s: repeated upload = %+v, %q, %v; want the existing file intact",
			what, uploaded, data, errors.Join(err, readErr))
	}
	return string(s.Pin()) + s.authority.Signer().ID
}

// wantStartError checks that New leaves dir unchanged and fails with a one-line
// error that contains path and want.
func wantStartError(t *testing.T, what, dir, path, want string) {
	t.Helper()
	before := durabletest.Files(t, dir)
	s, err := New(t.Context(), Config{DataDir: dir, Log: slog.New(slog.DiscardHandler)})
	if err == nil {
		s.Close()
		t.Errorf("%s: New() succeeded, want an error", what)
		return
	}
	text := err.Error()
	if !strings.Contains(text, path) || !strings.Contains(text, want) || strings.Contains(text, "\n") {
		t.Errorf("%s: New() = %q, want one line containing %q and %q", what, text, path, want)
	}
	after := durabletest.Files(t, dir)
	if !maps.Equal(before, after) {
		t.Errorf("%s: New() modified the data directory", what)
	}
}

func TestMissingDatabaseOrKeysAreNotRecreated(t *testing.T) {
	t.Parallel()
	intact := populatedDataDir(t)
	dir := durabletest.Copy(t, intact)
	database := filepath.Join(dir, "beckon.db")
	if err := os.Remove(database); err != nil {
		t.Fatal(err)
	}
	wantStartError(t, "no database", dir, database, "BECKON_DATABASE; otherwise restore the file from a backup")
	_, err := CreateAdminToken(t.Context(), Config{DataDir: dir})
	if err == nil || !strings.Contains(err.Error(), "is missing") {
		t.Errorf("CreateAdminToken() = %v, want a missing database error", err)
	}

	dir = durabletest.Copy(t, intact)
	empty := Config{DataDir: dir, Database: servertest.SQLite(t)}
	storetest.Open(t, empty.Database, time.Now)
	if _, err := New(t.Context(), empty); err == nil || !strings.Contains(err.Error(), "the database is empty") {
		t.Errorf("New() with another, empty database = %v, want an error", err)
	}

	dir = durabletest.Copy(t, intact)
	key := filepath.Join(dir, "secret.key")
	if err := os.Remove(key); err != nil {
		t.Fatal(err)
	}
	wantStartError(t, "no secret key", dir, key, "file is missing; restore it from a backup")
}

func TestStartRemovesTempFiles(t *testing.T) {
	t.Parallel()
	dir := durabletest.Copy(t, populatedDataDir(t))
	tempFiles := []string{".tmp-123", "files/123.tmp"}
	for _, name := range tempFiles {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("-----BEG"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	wantStarts(t, "leftovers", dir)
	for _, name := range tempFiles {
		if _, err := os.Stat(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("Stat(%s) = %v, want it not to exist", name, err)
		}
	}
}

// unprivilegedDirEnv passes the data directory to the child process of
// TestUnreadableFileErrorSuggestsChown.
const unprivilegedDirEnv = "BECKON_TEST_UNPRIVILEGED_DIR"

// If root restores a file, an unprivileged server cannot read it. The error
// must say how to fix the ownership. The test reruns itself as another user.
func TestUnreadableFileErrorSuggestsChown(t *testing.T) {
	const nobody = 65534
	if dir := os.Getenv(unprivilegedDirEnv); dir != "" {
		if err := errors.Join(syscall.Setgroups(nil), syscall.Setgid(nobody), syscall.Setuid(nobody)); err != nil {
			t.Fatal(err)
		}
		_, err := New(t.Context(), Config{DataDir: dir, Log: slog.New(slog.DiscardHandler)})
		fmt.Println("New:", err)
		return
	}
	testenv.SkipIfShort(t)
	t.Parallel()
	if os.Geteuid() != 0 {
		testenv.SkipOrFailInCI(t, "changing file ownership requires root: run the tests with sudo")
	}
	intact := populatedDataDir(t)
	if err := os.Chmod(filepath.Dir(filepath.Dir(intact)), 0o711); err != nil { // the test's temporary root
		t.Fatal(err)
	}
	for _, name := range []string{"beckon.db", "secret.key"} {
		dir := durabletest.Copy(t, intact)
		for _, path := range append([]string{".", "files"}, slices.Collect(maps.Keys(durabletest.Files(t, dir)))...) {
			if err := os.Chown(filepath.Join(dir, path), nobody, nobody); err != nil {
				t.Fatal(err)
			}
		}
		path := filepath.Join(dir, name)
		if err := errors.Join(os.Chown(path, 0, 0), os.Chmod(path, 0o600)); err != nil {
			t.Fatal(err)
		}
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestUnreadableFileErrorSuggestsChown$")
		child.Env = append(os.Environ(), unprivilegedDirEnv+"="+dir)
		out, err := child.CombinedOutput()
		message, _, _ := strings.Cut(string(out), "\n")
		if err != nil || !strings.Contains(message, path) ||
			!strings.Contains(message, "permission denied") ||
			!strings.Contains(message, "change its owner to the user the server runs as") {
			t.Errorf("%s: output = %q, %v; want a permission error with the path and a remedy", name, out, err)
		}
	}
}

func TestLostKeysAreDetectedWithoutOperatorTokens(t *testing.T) {
	t.Parallel()
	cfg := Config{DataDir: filepath.Join(t.TempDir(), "data"), Log: slog.New(slog.DiscardHandler)}
	s, err := New(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx := s.svc.Audit.WithAction(t.Context(), audit.Action{Operation: "test"})
	_, err = s.svc.Secrets.Set(ctx, api.SetSecretRequest{Secret: "db", Values: map[string]string{"KEY": "value"}})
	execSQL(t, s.store, `DELETE FROM cluster_keys`)
	s.Close()
	for _, name := range []string{"server.pem", "ca.crt"} {
		err = errors.Join(err, os.Remove(filepath.Join(cfg.DataDir, name)))
	}
	if err != nil {
		t.Fatal(err)
	}
	if s, err = New(t.Context(), cfg); err == nil {
		s.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "has no CA") {
		t.Errorf("New() = %v, want an error about the CA", err)
	}
}
