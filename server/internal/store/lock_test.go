package store_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// lockDir locks dir and the SQLite database in it.
func lockDir(dir string) (*store.Lock, error) {
	return store.AcquireLock(context.Background(), dir, "sqlite:"+filepath.Join(dir, "state.db"))
}

// mustLockDatabase locks url from a new data directory.
func mustLockDatabase(t *testing.T, url string) *store.Lock {
	t.Helper()
	lock, err := store.AcquireLock(t.Context(), t.TempDir(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(lock.Release)
	return lock
}

func TestDirectoryLockIsExclusive(t *testing.T) {
	dir := t.TempDir()
	lock, err := lockDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	want := fmt.Sprintf("%s: in use by another server (process %d)", dir, os.Getpid())
	if _, err := lockDir(dir); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("second AcquireLock() = %v, want an error containing %q", err, want)
	}
	lock.Release()
	if lock, err = lockDir(dir); err != nil {
		t.Fatal(err)
	}
	lock.Release()
	if _, err := lockDir(filepath.Join(dir, "missing")); err == nil {
		t.Error("AcquireLock() succeeded on a missing directory")
	}
}

func TestSQLiteLockFileIsRemovedOnRelease(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "state.db"+store.LockSuffix)
	if err := os.WriteFile(path, []byte("left by a crash"), 0o600); err != nil {
		t.Fatal(err)
	}
	lock, err := lockDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // a failed attempt must not remove the holder's file
		_, err := store.AcquireLock(t.Context(), t.TempDir(), "sqlite:"+filepath.Join(dir, "state.db"))
		if !errors.Is(err, store.ErrLocked) {
			t.Errorf("AcquireLock() = %v, want ErrLocked", err)
		}
	}
	lock.Release()
	if err := os.Mkdir(path, 0o700); err != nil {
		t.Fatalf("the lock file still exists after Release: %v", err)
	}
	if _, err := lockDir(dir); err == nil || !strings.Contains(err.Error(), "remove it") {
		t.Errorf("AcquireLock() with a directory as its lock file = %v, want advice to remove it", err)
	}
}

func TestSQLiteLockFollowsSymlinks(t *testing.T) {
	path, link := filepath.Join(t.TempDir(), "state.db"), filepath.Join(t.TempDir(), "link.db")
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Symlink(path, link)); err != nil {
		t.Fatal(err)
	}
	mustLockDatabase(t, "sqlite:"+path)
	if _, err := store.AcquireLock(t.Context(), t.TempDir(), "sqlite:"+link); !errors.Is(err, store.ErrLocked) {
		t.Errorf("AcquireLock() through a symlink = %v, want ErrLocked", err)
	}
}

func TestPostgresLockIsPerSchema(t *testing.T) {
	mustLockDatabase(t, storetest.Postgres(t))
	mustLockDatabase(t, storetest.Postgres(t))
}

func TestPostgresLockIsReacquiredAfterConnectionLoss(t *testing.T) {
	t.Parallel()
	for name, disconnect := range map[string]func(*testing.T, string, *store.Lock){
		"session terminated": func(t *testing.T, url string, _ *store.Lock) {
			storetest.TerminateLockSession(t, url)
		},
		"stale session holds the lock": func(t *testing.T, _ string, lock *store.Lock) {
			t.Cleanup(lock.AbandonConnection())
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := storetest.Postgres(t)
			lock := mustLockDatabase(t, url)
			oldPID := storetest.LockSessionPID(t, url)
			disconnect(t, url, lock)

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			done := make(chan error, 1)
			go func() { done <- lock.Maintain(ctx, slog.New(slog.DiscardHandler)) }()
			for pid := 0; pid == 0 || pid == oldPID; pid = storetest.LockSessionPID(t, url) {
				if len(done) > 0 {
					t.Error("Maintain returned without reacquiring the lock")
					break
				}
				time.Sleep(100 * time.Millisecond)
			}
			cancel()
			if err := <-done; err != nil {
				t.Errorf("Maintain() = %v, want nil", err)
			}
		})
	}
}
