package desired

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// withStore opens the store in dir, calls fn if it is not nil, and closes it.
func withStore(t *testing.T, dir string, fn func(*Store) error) Contents {
	t.Helper()
	s, found, err := Open(filepath.Join(dir, "apps.db"), filepath.Join(dir, "keys"), "node_1")
	check(t, err)
	if fn != nil {
		check(t, fn(s))
	}
	check(t, s.Close())
	return found
}

func putApps(s *Store) error {
	app := App{Current: &Revision{Secrets: api.CommandSecrets{FileKeys: map[string]string{"f": "CANARY"}}}}
	return errors.Join(s.Put("a", app), s.Put("b", app))
}

func TestDeletedAppCannotBeRecoveredFromOldPages(t *testing.T) {
	dir := t.TempDir()
	withStore(t, dir, putApps)
	old, err := os.ReadFile(filepath.Join(dir, "apps.db"))
	check(t, err)
	if bytes.Contains(old, []byte("CANARY")) {
		t.Error("the database contains a secret in plain text")
	}
	withStore(t, dir, func(s *Store) error { return s.Delete("a") })
	check(t, os.WriteFile(filepath.Join(dir, "apps.db"), old, 0o600))
	found := withStore(t, dir, nil)
	if len(found.Apps) != 1 || found.Lost == nil || found.Apps["b"].Current.Secrets.FileKeys["f"] != "CANARY" {
		t.Errorf("Open() = %+v, want only app b", found)
	}
}

func TestStoreIsUsableAfterCorruption(t *testing.T) {
	for _, name := range []string{"apps.db", "keys/a"} {
		for corruption, corrupt := range durabletest.Corruptions {
			t.Run(name+" "+corruption, func(t *testing.T) {
				dir := t.TempDir()
				withStore(t, dir, putApps)
				corrupt(t, filepath.Join(dir, name))
				withStore(t, dir, putApps)
				if found := withStore(t, dir, nil); len(found.Apps) != 2 || found.Lost != nil {
					t.Errorf("Open() = %+v, want both apps", found)
				}
			})
		}
	}
}
