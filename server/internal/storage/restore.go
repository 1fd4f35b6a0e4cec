package storage

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Restore links the storage to restored, the database of a backup that was unpacked
// into dir. If the storage is outside the data directory, Restore moves the backup's
// uploads there and records the same storage ID in the storage and in the database.
// It deletes nothing from the storage, so the restore may still be abandoned.
//
// It returns [api.Conflict] if the storage already has an ID, unless replace is set.
// That applies even if the ID matches the backup's, because the database that was
// backed up may still be using the storage.
func (s *Storage) Restore(ctx context.Context, restored *store.Store, dir string, replace bool) error {
	if !s.external() {
		return saveIdentity(ctx, restored, identity{})
	}
	want, have, err := s.readIDs(ctx, restored)
	if err != nil {
		return err
	}
	if have != "" && have != want.ID && !replace {
		return api.Errorf(api.Conflict, "storage %s is in use, but not by the server that was backed up: "+
			"correct --storage, or use --replace to take it over", s)
	}
	if have != "" && !replace {
		return api.Errorf(api.Conflict, "storage %s belongs to the database that was backed up, and two "+
			"databases that share storage delete each other's files: if that database is permanently gone, "+
			"use --replace; to test a backup, use an empty --storage or a copy of this one with --replace", s)
	}
	if err := s.initDir(); err != nil {
		return err
	}
	unpacked := blob.DirBucket(dir)
	uploads, err := unpacked.List(ctx, string(blob.Files))
	if err != nil {
		return err
	}
	for _, o := range uploads {
		content, size, err := unpacked.Open(ctx, o.Name)
		if err == nil {
			err = s.root.Put(ctx, o.Name, content, size)
			content.Close() // read-only
		}
		if err != nil {
			return fmt.Errorf("copy uploads to storage %s: %w", s, err)
		}
	}
	if err := os.RemoveAll(filepath.Join(dir, string(blob.Files))); err != nil {
		return err
	}
	id := cmp.Or(have, want.ID, rand.Text())
	if err := s.writeID(ctx, id); err != nil {
		return err
	}
	return saveIdentity(ctx, restored, identity{ID: id})
}
