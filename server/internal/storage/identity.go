package storage

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Storage outside the data directory has a random ID that ties it to one database.
// The ID is stored both in the storage (idFile) and in the database's settings table
// (idSetting). A database without that setting uses the data directory as its storage.
const (
	idFile    = "storage.id"
	idSetting = "storage_id"
)

// startLock is the name of the lock under which a server assigns the ID.
const startLock = "storage"

// identity is the value of idSetting.
type identity struct {
	ID      string `json:"id"`
	Pending bool   `json:"pending,omitempty"` // idFile may not have been written yet
}

// readIDs returns the identity in the database and the ID in the storage. Either is
// empty if there is none.
func (s *Storage) readIDs(ctx context.Context, st *store.Store) (want identity, have string, err error) {
	err = st.QueryRow(ctx, `SELECT value FROM settings WHERE name = $1`, idSetting).Scan(store.JSON(&want))
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return want, "", fmt.Errorf("read the storage ID: %w", err)
	}
	if want.ID == "" && !s.external() {
		return want, "", nil
	}
	data, err := blob.ReadObject(ctx, s.root, idFile, 100)
	if errors.Is(err, blob.ErrCorrupt) {
		err = s.root.Check(ctx) // the whole bucket may be missing
	}
	if err != nil {
		return want, "", fmt.Errorf("read storage %s: %w", s, err)
	}
	return want, strings.TrimSpace(string(data)), nil
}

func saveIdentity(ctx context.Context, st *store.Store, i identity) error {
	return st.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Exec(`DELETE FROM settings WHERE name = $1`, idSetting)
		if err == nil && i.ID != "" {
			_, err = tx.Exec(`INSERT INTO settings (name, value) VALUES ($1, $2)`, idSetting, store.JSON(i))
		}
		return err
	})
}

func (s *Storage) writeID(ctx context.Context, id string) error {
	if err := blob.WriteObject(ctx, s.root, idFile, []byte(id+"\n")); err != nil {
		return fmt.Errorf("write to storage %s: %w", s, err)
	}
	return nil
}

// Verify returns [api.Conflict] unless s is the storage of the database. It changes
// nothing.
func (s *Storage) Verify(ctx context.Context, st *store.Store) error {
	want, have, err := s.readIDs(ctx, st)
	if err != nil {
		return err
	}
	return s.verify(ctx, st, want, have)
}

func (s *Storage) verify(ctx context.Context, st *store.Store, want identity, have string) error {
	switch inUse := want.ID != "" && !want.Pending; {
	case inUse && have == want.ID:
		return nil
	case have != "" && have != want.ID:
		return api.Errorf(api.Conflict, "storage %s belongs to another database, according to its file %s: "+
			"correct --storage or --database, or delete that file if no server uses the storage", s, idFile)
	case inUse && !s.external():
		return api.Errorf(api.Conflict, "--storage is missing: this database keeps its files outside the data "+
			"directory, so all servers and commands need the same --storage or BECKON_STORAGE")
	case inUse:
		return api.Errorf(api.Conflict, "%s is not the storage of this database, because it has no file %s: "+
			"use the same --storage for all servers and commands, and check that it is mounted. To move the "+
			"storage, copy all of its files. If it is lost, create that file with the content %s", s, idFile, want.ID)
	case s.external():
		return s.checkCopied(ctx, st)
	}
	return nil
}

// checkCopied checks that a new storage location has the content of the data directory.
func (s *Storage) checkCopied(ctx context.Context, st *store.Store) error {
	dirs := []string{string(blob.Files), string(blob.Releases), RegistryDir}
	if s.cfg.BackupLocation == "" {
		dirs = append(dirs, BackupsDir)
	}
	incomplete := func(missing string) error {
		return api.Errorf(api.Conflict, "storage %s lacks %s: before the first start with --storage, copy these "+
			"directories to it from the server's data directory: %s", s, missing, strings.Join(dirs, ", "))
	}
	for _, dir := range dirs {
		local, localErr := blob.DirBucket(s.cfg.DataDir).List(ctx, dir)
		copied, err := s.root.List(ctx, dir)
		if err = errors.Join(localErr, err); err != nil {
			return err
		}
		sizes := map[string]int64{}
		for _, o := range copied {
			sizes[o.Name] = o.Size
		}
		for _, o := range local {
			if size, ok := sizes[o.Name]; !ok || size != o.Size {
				return incomplete(o.Name)
			}
		}
	}
	// This data directory may not be the one that the database was used with.
	var hasUploads bool
	if err := st.QueryRow(ctx, `SELECT EXISTS (SELECT 1 FROM files)`).Scan(&hasUploads); err != nil || !hasUploads {
		return err
	}
	uploads, err := s.root.List(ctx, string(blob.Files))
	if err == nil && len(uploads) == 0 {
		return incomplete("the uploaded files")
	}
	return err
}

// VerifyBeforeStart is like [Storage.Verify], but first waits for any other server
// to finish [Storage.Start].
func (s *Storage) VerifyBeforeStart(ctx context.Context, st *store.Store) error {
	return st.WithLock(ctx, startLock, store.LockExclusive, func(ctx context.Context) error {
		return s.Verify(ctx, st)
	})
}

// Start is like [Storage.Verify], and prepares the storage for writing. The first
// start with storage outside the data directory assigns it to the database.
func (s *Storage) Start(ctx context.Context, st *store.Store) error {
	return st.WithLock(ctx, startLock, store.LockExclusive, func(ctx context.Context) error {
		want, have, err := s.readIDs(ctx, st)
		if err != nil {
			return err
		}
		if err := s.verify(ctx, st, want, have); err != nil {
			return err
		}
		if err := s.initDir(); err != nil || !s.external() || want.ID != "" && !want.Pending {
			return err
		}
		id := cmp.Or(want.ID, rand.Text())
		if err := saveIdentity(ctx, st, identity{ID: id, Pending: true}); err != nil {
			return err
		}
		if err := s.writeID(ctx, id); err != nil {
			return err
		}
		return saveIdentity(ctx, st, identity{ID: id})
	})
}
