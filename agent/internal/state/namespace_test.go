package state

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"testing"
	"time"
)

func TestLeaveAndRevocationDeleteAppKeysButNotTheNamespace(t *testing.T) {
	for name, wipe := range map[string]func(*Dir) error{
		"leave": (*Dir).Reset, "revocation": func(d *Dir) error { return d.Revoke("node_1") },
	} {
		d := &Dir{path: t.TempDir(), clock: time.Now, log: slog.Default()}
		before, err := d.Namespace()
		if err := errors.Join(err, os.Mkdir(d.Path(AppKeysDir), 0o700), wipe(d)); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(d.Path(AppKeysDir)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: Stat(app keys) = %v, want them deleted", name, err)
		}
		if after, err := d.Namespace(); err != nil || after != before {
			t.Errorf("%s: Namespace() = %v, %v, want %v", name, after, err, before)
		}
		if err := os.Remove(d.Path(namespaceFile)); err != nil {
			t.Fatal(err)
		}
		if after, err := d.Namespace(); err != nil || after.Name != before.Name {
			t.Errorf("recreated namespace = %v, %v, want the name %s", after, err, before.Name)
		}
	}
}

// Reset deletes the content of mounted files, but keeps the data that apps wrote. It
// also replaces the key of the configuration hashes, so that the next deploy recreates
// the containers that mounted the deleted files.
func TestDeletingMountedFilesKeepsDataAndReplacesTheHashKey(t *testing.T) {
	d := &Dir{path: t.TempDir(), clock: time.Now, log: slog.Default()}
	content, data := d.Path("mounts/shop/content/1"), d.Path("mounts/shop/data/1")
	before, err := d.Namespace()
	if err := errors.Join(err, os.MkdirAll(content, 0o700), os.MkdirAll(data, 0o700), d.Reset()); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(data); err != nil {
		t.Errorf("writable data was deleted: %v", err)
	}
	if after, err := d.Namespace(); err != nil || after.Name != before.Name || after.HashKey == before.HashKey {
		t.Errorf("Namespace() = %v, %v, want the same name and a new key", after, err)
	}
}
