// Package file stores the archives that operators upload and nodes download.
// Metadata is in the database, content is in blob storage, and the keys of
// encrypted files are in the vault.
package file

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// Service stores uploaded files.
type Service struct {
	store     *store.Store
	blobs     blob.Store
	vault     *vault.Vault
	log       *slog.Logger
	maxSize   int64 // bytes; 0 means api.MaxFileBytes
	consumers Consumers
}

// lockName names the lock that prevents the deletion of a blob whose row is about to
// be inserted. Uploads hold it in shared mode, and deletions hold it exclusively.
const lockName = "files"

// Consumers finds the apps and nodes that use a file.
type Consumers interface {
	// FileConsumers returns the names of the apps that need the file.
	FileConsumers(tx *store.Tx, fileID string) ([]string, error)
	// NodeNeedsFile reports whether the node runs, or has been asked to run,
	// an app from the file.
	NodeNeedsFile(tx *store.Tx, nodeID, fileID string) (bool, error)
}

// AllConsumers combines several [Consumers].
type AllConsumers []Consumers

// FileConsumers implements [Consumers].
func (all AllConsumers) FileConsumers(tx *store.Tx, fileID string) (apps []string, err error) {
	for _, c := range all {
		names, err := c.FileConsumers(tx, fileID)
		if err != nil {
			return nil, err
		}
		apps = append(apps, names...)
	}
	slices.Sort(apps)
	return slices.Compact(apps), nil
}

// NodeNeedsFile implements [Consumers].
func (all AllConsumers) NodeNeedsFile(tx *store.Tx, nodeID, fileID string) (bool, error) {
	for _, c := range all {
		if needed, err := c.NodeNeedsFile(tx, nodeID, fileID); err != nil || needed {
			return needed, err
		}
	}
	return false, nil
}

// New returns a Service that accepts uploads of up to maxSize bytes. A maxSize
// of 0 means [api.MaxFileBytes].
func New(
	st *store.Store, blobs blob.Store, v *vault.Vault, maxSize int64, consumers Consumers, log *slog.Logger,
) *Service {
	return &Service{store: st, blobs: blobs, vault: v, maxSize: maxSize, consumers: consumers, log: log}
}

const (
	columns     = `id, sha256, size_bytes, encrypted, created_at`
	selectFiles = `SELECT ` + columns + ` FROM files `
)

func scan(row store.Scanner) (f api.File, err error) {
	var created int64
	err = row.Scan(&f.ID, &f.SHA256, &f.SizeBytes, &f.Encrypted, &created)
	if err == nil {
		f.CreatedAt = *store.Time(created)
	}
	return f, err
}

// Acquire returns a file, marks it as used, and prevents its deletion until tx
// ends. It returns [api.NotFound] if there is no such file.
func Acquire(tx *store.Tx, id string) (api.File, error) {
	f, err := acquireWhere(tx, `id = $1`, id)
	return f, lookupError(err, id)
}

// AcquireByDigest is like [Acquire] but takes a hex SHA-256 digest.
func AcquireByDigest(tx *store.Tx, sha256 string) (api.File, error) {
	f, err := acquireWhere(tx, `sha256 = $1`, sha256)
	return f, lookupError(err, sha256)
}

func acquireWhere(tx *store.Tx, condition, arg string) (api.File, error) {
	return scan(tx.QueryRow(`UPDATE files SET last_used_at = $2 WHERE `+condition+` RETURNING `+columns,
		arg, tx.Now.UnixMilli()))
}

func lookupError(err error, id string) error {
	if errors.Is(err, sql.ErrNoRows) {
		return api.Errorf(api.NotFound, "file %q not found; upload it again and use the returned ID", id)
	}
	if err != nil {
		return fmt.Errorf("find file: %w", err)
	}
	return nil
}

// List handles [api.ListFiles]. It returns files newest first.
func (s *Service) List(ctx context.Context, req api.ListFilesRequest) (page api.Page[api.File], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(selectFiles+`WHERE $1 = '' OR id < $1 ORDER BY id DESC LIMIT $2`,
			req.After, req.PageLimit()+1)
		if err != nil {
			return fmt.Errorf("list files: %w", err)
		}
		page, err = store.Page(rows, req.PageLimit(), scan, func(f api.File) string { return f.ID })
		return err
	})
	return page, err
}

// Delete handles [api.DeleteFile]. It returns [api.FileInUse] if an app needs
// the file.
func (s *Service) Delete(ctx context.Context, req api.DeleteFileRequest) (f api.File, err error) {
	err = s.store.WithLock(ctx, lockName, store.LockExclusive, func(ctx context.Context) error {
		f, err = s.delete(ctx, req)
		return err
	})
	return f, err
}

func (s *Service) delete(ctx context.Context, req api.DeleteFileRequest) (f api.File, err error) {
	err = idempotency.Mutate(ctx, s.store, &f, func(tx *store.Tx) error {
		if f, err = Acquire(tx, req.ID); err != nil { // blocks concurrent Acquire calls
			return err
		}
		apps, err := s.consumers.FileConsumers(tx, f.ID)
		if err != nil {
			return err
		}
		if len(apps) > 0 {
			return api.Errorf(api.FileInUse,
				"file is needed by %s: it belongs to the current spec, an unfinished build, a running deployment "+
					"or the last %d revisions",
				strings.Join(apps, ", "), api.RetainedRevisions)
		}
		return DeleteRecord(tx, f.ID)
	})
	if err == nil {
		s.removeContent(ctx, f.SHA256)
	}
	return f, err
}

// DeleteRecord deletes a file's row and key and records an event. It does not
// remove the content.
func DeleteRecord(tx *store.Tx, id string) error {
	if _, err := tx.Exec(`DELETE FROM files WHERE id = $1`, id); err != nil {
		return fmt.Errorf("remove file: %w", err)
	}
	if err := vault.Delete(tx, keyID(id)); err != nil {
		return err
	}
	return event.Record(tx, api.Event{Kind: "file_removed", Subject: id})
}

// removeContent deletes a file's content. If that fails, Sweep retries later.
func (s *Service) removeContent(ctx context.Context, sha256 string) {
	if err := s.blobs.Delete(ctx, blob.Files, sha256); err != nil {
		s.log.Warn("failed to remove unused file content", "sha256", sha256, "err", err)
	}
}

// Descriptor identifies a file's content in the [blob.Files] namespace.
func Descriptor(f api.File) blob.Descriptor {
	return blob.Descriptor{SHA256: f.SHA256, Size: f.SizeBytes}
}

// Open opens a file for a node to download. The caller must close content. It
// returns [api.NotFound] if the file is missing or corrupt, or if the node does
// not need it.
func (s *Service) Open(ctx context.Context, node, id string) (f api.File, content io.ReadSeekCloser, err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		needed, err := s.consumers.NodeNeedsFile(tx, node, id)
		if err != nil {
			return err
		}
		if !needed {
			return lookupError(sql.ErrNoRows, id)
		}
		f, err = scan(tx.QueryRow(selectFiles+`WHERE id = $1`, id))
		return lookupError(err, id)
	})
	if err != nil {
		return f, nil, err
	}
	content, err = s.blobs.Open(ctx, blob.Files, Descriptor(f))
	if errors.Is(err, blob.ErrCorrupt) {
		s.log.Error("stored file is corrupt; upload it again", "file", f.ID, "err", err)
		remedy := "upload the same archive again to repair it"
		if f.Encrypted {
			remedy = "deploy the app from its source files to replace it"
		}
		err = api.Errorf(api.NotFound, "file %s is corrupt on the server; %s", f.ID, remedy).WithCause(err)
	}
	return f, content, err
}
