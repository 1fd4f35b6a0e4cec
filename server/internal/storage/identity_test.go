package storage_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/storage"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newStorage(t *testing.T, dataDir, location string) *storage.Storage {
	t.Helper()
	s, err := storage.New(storage.Config{DataDir: dataDir, Location: location})
	must(t, err)
	return s
}

func wantConflict(t *testing.T, what string, err error, text string) {
	t.Helper()
	if !errors.Is(err, api.Conflict) || !strings.Contains(err.Error(), text) {
		t.Errorf("%s: error = %v, want a conflict containing %q", what, err, text)
	}
}

func TestStorageBelongsToOneDatabase(t *testing.T) {
	t.Parallel()
	storetest.EachMigratedURL(t, func(t *testing.T, url string) {
		st := storetest.Open(t, url, time.Now)
		data, shared, moved := t.TempDir(), t.TempDir(), t.TempDir()
		start := func(dataDir, location string) error { return newStorage(t, dataDir, location).Start(t.Context(), st) }

		must(t, start(data, ""))
		must(t, blob.WriteObject(t.Context(), newStorage(t, data, "").Registry, "layer", []byte("x")))
		wantConflict(t, "adding an empty storage", start(data, shared), "lacks registry/layer")
		must(t, os.CopyFS(shared, os.DirFS(data)))
		must(t, start(data, shared))
		must(t, start(t.TempDir(), shared))

		wantConflict(t, "no storage", start(data, ""), "--storage is missing")
		wantConflict(t, "empty storage", start(data, moved), "is not the storage of this database")
		must(t, os.CopyFS(moved, os.DirFS(shared)))
		must(t, start(data, moved))

		other, err := store.Open(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "db"), time.Now)
		must(t, err)
		defer other.Close()
		s := newStorage(t, t.TempDir(), shared)
		wantConflict(t, "another database", s.Start(t.Context(), other), "belongs to another database")
		wantConflict(t, "another backup", s.Restore(t.Context(), other, t.TempDir(), false), "--replace")
		must(t, s.Restore(t.Context(), other, t.TempDir(), true))
		must(t, s.Verify(t.Context(), other))
		wantConflict(t, "a backup of the same database",
			s.Restore(t.Context(), other, t.TempDir(), false), "to test a backup")
	})
}

func TestNewRejectsStorageInDataDirectory(t *testing.T) {
	for _, location := range []string{"/data", "/data/shared"} {
		if _, err := storage.New(storage.Config{DataDir: "/data", Location: location}); !errors.Is(err, api.Invalid) {
			t.Errorf("New(%s) = %v, want %s", location, err, api.Invalid)
		}
	}
}
