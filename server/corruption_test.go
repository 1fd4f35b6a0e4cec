package server

import (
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

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

const (
	archive     = "an archive"
	archiveFile = "files/9e691d5adacf0e102f203100842ffaba4e2a7dfe3dbd536827d3c0db8c7e88f1"
)

// kept is every file that a used server leaves in its folder, and what is said
// when its content is damaged; one of which nothing is said is made anew, or
// mended by a repeat of what made it.
var kept = map[string]string{
	"keys.json":  "restore it from a backup",
	"secret.key": "restore it from a backup",
	"beckon.db":  "a backup",
	"server.pem": "",
	"ca.crt":     "",
	"lock":       "",
	"audit.json": "",
	archiveFile:  "",
}

// unless are the exceptions.
var unless = map[string]string{"lock a folder": "move that away"}

// used is the folder of a server that has been in use and has ended.
func used(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	s, err := New(t.Context(), Config{DataDir: dir, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	_, err = s.FirstToken(t.Context())
	_, putErr := s.svc.Files.Put(t.Context(), strings.NewReader(archive), "")
	_, setErr := s.svc.Secrets.Set(t.Context(), api.SetSecretRequest{Secret: "db", Values: map[string]string{"PASSWORD": "a secret"}})
	if err := errors.Join(err, putErr, setErr); err != nil {
		t.Fatal(err)
	}
	return dir
}

// Field case: power was lost, a disk is bad, or somebody helped. A server goes
// on as who it was, or says in a sentence what is wrong and changes nothing; and
// it goes on when the file is back.
func TestDamagedFolder(t *testing.T) {
	t.Parallel()
	whole := used(t)
	pin := starts(t, "undamaged", durabletest.Copy(t, whole))
	for name := range durabletest.Files(t, whole) {
		refusal, known := kept[name]
		if !known {
			t.Errorf("nobody has said what becomes of a damaged %s", name)
		}
		for damage, do := range durabletest.Corruptions {
			what := name + " " + damage
			dir := durabletest.Copy(t, whole)
			path := filepath.Join(dir, name)
			do(t, path)
			said := refusal
			if damage == "world-writable" || damage == "wrong owner" { // the folder is still closed to them
				said = ""
			}
			if said += unless[what]; said != "" {
				refuses(t, what, dir, path, said)
				if err := errors.Join(os.RemoveAll(path), os.WriteFile(path, []byte(durabletest.Files(t, whole)[name]), 0o600)); err != nil {
					t.Fatal(err)
				}
			}
			if now := starts(t, what, dir); now != pin {
				t.Errorf("%s: the server has become another", what)
			}
			if info, err := os.Stat(path); err != nil || (name == "keys.json" || name == "server.pem" || name == "secret.key") && info.Mode() != 0o600 {
				t.Errorf("%s: afterwards it is %v, %v", what, info, err)
			}
		}
	}
}

// starts starts the server of a folder that has been in use, and says who it is.
func starts(t *testing.T, what, dir string) (pin string) {
	t.Helper()
	s, err := New(t.Context(), Config{DataDir: dir, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Errorf("%s: it does not start: %v", what, err)
		return ""
	}
	defer s.Close()
	if token, err := s.FirstToken(t.Context()); token != "" || err != nil {
		t.Errorf("%s: it has forgotten its operators: %v", what, err)
	}
	again, err := s.svc.Files.Put(t.Context(), strings.NewReader(archive), "")
	if text, readErr := os.ReadFile(filepath.Join(dir, archiveFile)); again.Created || string(text) != archive || errors.Join(err, readErr) != nil {
		t.Errorf("%s: sent again, the archive is %+v, %q, %v", what, again, text, errors.Join(err, readErr))
	}
	return string(s.Pin()) + s.authority.Signer().ID
}

// refuses wants a sentence about path that has some words, and nothing changed.
func refuses(t *testing.T, what, dir, path, words string) {
	t.Helper()
	before := durabletest.Files(t, dir)
	s, err := New(t.Context(), Config{DataDir: dir, Log: slog.New(slog.DiscardHandler)})
	if err == nil {
		s.Close()
		t.Errorf("%s: it starts all the same", what)
		return
	}
	if text := err.Error(); !strings.Contains(text, path) || !strings.Contains(text, words) || strings.Contains(text, "\n") {
		t.Errorf("%s: it says %q", what, text)
	}
	after := durabletest.Files(t, dir)
	delete(before, "lock") // it says who had it last
	delete(after, "lock")
	if !maps.Equal(before, after) {
		t.Errorf("%s: it has changed the folder", what)
	}
}

// What was lost as a whole is missed, too: neither half is begun anew beside the
// other.
func TestLostHalf(t *testing.T) {
	t.Parallel()
	whole := used(t)
	dir := durabletest.Copy(t, whole)
	database := filepath.Join(dir, "beckon.db")
	if err := os.Remove(database); err != nil {
		t.Fatal(err)
	}
	refuses(t, "no database", dir, database, "is missing: restore it from a backup")
	if _, err := MintToken(t.Context(), Config{DataDir: dir}); err == nil || !strings.Contains(err.Error(), "is missing") {
		t.Errorf("a token for no database: %v", err)
	}

	dir = durabletest.Copy(t, whole)
	for _, name := range []string{"keys.json", "ca.crt", "server.pem"} {
		if err := os.Remove(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	refuses(t, "no keys", dir, filepath.Join(dir, "keys.json"), "it is missing: restore it from a backup")

	dir = durabletest.Copy(t, whole)
	key := filepath.Join(dir, "secret.key")
	if err := os.Remove(key); err != nil {
		t.Fatal(err)
	}
	refuses(t, "no key of the secrets", dir, key, "it is missing: restore it from a backup")
}

// What died half-written goes with the next start.
func TestLeftovers(t *testing.T) {
	t.Parallel()
	dir := durabletest.Copy(t, used(t))
	left := []string{".tmp-123", "files/123.tmp"}
	for _, name := range left {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("-----BEG"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	starts(t, "leftovers", dir)
	for _, name := range left {
		if _, err := os.Stat(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s is still there: %v", name, err)
		}
	}
}

// humble names the folder that TestFilesOfAnotherUser starts a server in.
const humble = "BECKON_TEST_HUMBLE"

// A server that is not root may not read what root has put back: it says whose
// the file has to be. The test starts itself as another user.
func TestFilesOfAnotherUser(t *testing.T) {
	const nobody = 65534
	if dir := os.Getenv(humble); dir != "" {
		if err := errors.Join(syscall.Setgroups(nil), syscall.Setgid(nobody), syscall.Setuid(nobody)); err != nil {
			t.Fatal(err)
		}
		_, err := New(t.Context(), Config{DataDir: dir, Log: slog.New(slog.DiscardHandler)})
		fmt.Println("it says", err)
		return
	}
	t.Parallel()
	if os.Geteuid() != 0 {
		testenv.Missing(t, "to give files away needs root: run the tests with sudo")
	}
	whole := used(t)
	if err := os.Chmod(filepath.Dir(filepath.Dir(whole)), 0o711); err != nil { // the test's own
		t.Fatal(err)
	}
	for _, name := range []string{"keys.json", "beckon.db", "secret.key"} {
		dir := durabletest.Copy(t, whole)
		for _, path := range append([]string{".", "files"}, slices.Collect(maps.Keys(durabletest.Files(t, dir)))...) {
			if err := os.Chown(filepath.Join(dir, path), nobody, nobody); err != nil {
				t.Fatal(err)
			}
		}
		path := filepath.Join(dir, name)
		if err := errors.Join(os.Chown(path, 0, 0), os.Chmod(path, 0o600)); err != nil {
			t.Fatal(err)
		}
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestFilesOfAnotherUser$")
		child.Env = append(os.Environ(), humble+"="+dir)
		out, err := child.CombinedOutput()
		said, _, _ := strings.Cut(string(out), "\n")
		if err != nil || !strings.Contains(said, path) || !strings.Contains(said, "permission denied") || !strings.Contains(said, "give it to the user that the server runs as") {
			t.Errorf("%s: it says %q, %v", name, out, err)
		}
	}
}
