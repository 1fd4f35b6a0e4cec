// Package file stores the archives that operators upload and nodes download.
// Metadata is in the database; each file's content is on disk, named by its
// SHA-256 digest.
package file

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Service stores uploaded files.
type Service struct {
	store     *store.Store
	dir       string // used only for file content
	log       *slog.Logger
	maxSize   int64 // bytes; 0 means api.MaxFile
	consumers Consumers

	mu sync.Mutex // keeps the directory and the database consistent
}

// Consumers finds the apps and nodes that use a file.
type Consumers interface {
	// FileConsumers returns the names of the apps that need the file.
	FileConsumers(tx *store.Tx, fileID string) ([]string, error)
	// NodeNeedsFile reports whether the node runs, or has been asked to run,
	// an app from the file.
	NodeNeedsFile(tx *store.Tx, nodeID, fileID string) (bool, error)
}

// New returns a Service that stores uploads of up to maxSize bytes in dir. A
// maxSize of 0 means [api.MaxFile]. Call [Service.Start] before serving requests.
func New(st *store.Store, dir string, maxSize int64, consumers Consumers, log *slog.Logger) *Service {
	return &Service{store: st, dir: dir, maxSize: maxSize, consumers: consumers, log: log}
}

const selectFiles = `SELECT id, sha256, size_bytes, created_at FROM files `

func scan(row store.Scanner) (f api.File, err error) {
	var created int64
	err = row.Scan(&f.ID, &f.SHA256, &f.SizeBytes, &created)
	if err == nil {
		f.CreatedAt = *store.Time(created)
	}
	return f, err
}

// Acquire returns a file, marks it as used, and prevents its deletion until tx
// ends. It returns [api.NotFound] if there is no such file.
func Acquire(tx *store.Tx, id string) (api.File, error) {
	f, err := scan(tx.QueryRow(`
		UPDATE files SET last_used_at = $2 WHERE id = $1
		RETURNING id, sha256, size_bytes, created_at`, id, tx.Now.UnixMilli()))
	return f, lookupError(err, id)
}

// AcquireByDigest is like [Acquire] but takes a hex SHA-256 digest.
func AcquireByDigest(tx *store.Tx, sha256 string) (api.File, error) {
	f, err := scan(tx.QueryRow(`
		UPDATE files SET last_used_at = $2 WHERE sha256 = $1
		RETURNING id, sha256, size_bytes, created_at`, sha256, tx.Now.UnixMilli()))
	return f, lookupError(err, sha256)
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
	s.mu.Lock()
	defer s.mu.Unlock()
	err = s.store.Mutate(ctx, func(tx *store.Tx) error {
		if f, err = Acquire(tx, req.ID); err != nil { // blocks concurrent Acquire calls
			return err
		}
		apps, err := s.consumers.FileConsumers(tx, f.ID)
		if err != nil {
			return err
		}
		if len(apps) > 0 {
			return api.Errorf(api.FileInUse,
				"file is needed by %s: it belongs to the current spec, a running deployment or the last %d revisions",
				strings.Join(apps, ", "), api.RetainedRevisions)
		}
		return DeleteRecord(tx, f.ID)
	})
	if err == nil {
		s.removeContent(f)
	}
	return f, err
}

// DeleteRecord deletes a file's database row and records an event. It does not
// remove the content from disk.
func DeleteRecord(tx *store.Tx, id string) error {
	if _, err := tx.Exec(`DELETE FROM files WHERE id = $1`, id); err != nil {
		return fmt.Errorf("remove file: %w", err)
	}
	return event.Record(tx, api.Event{Kind: "file_removed", Subject: id})
}

// removeContent deletes a file's content. If that fails, Sweep retries later.
func (s *Service) removeContent(f api.File) {
	if err := os.Remove(s.path(f)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Warn("failed to remove content of deleted file", "file", f.ID, "err", err)
	}
}

func (s *Service) path(f api.File) string { return filepath.Join(s.dir, f.SHA256) }

// Open opens a file for a node to download. The caller must close content. It
// returns [api.NotFound] if the file is missing or corrupt, or if the node does
// not need it.
func (s *Service) Open(ctx context.Context, node, id string) (f api.File, content *os.File, err error) {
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
	content, err = os.Open(s.path(f))
	if err == nil && !s.sizeMatches(f) {
		err = errors.Join(fmt.Errorf("%s has the wrong size", s.path(f)), content.Close())
	}
	if err != nil {
		s.log.Error("stored file is corrupt; upload it again", "file", f.ID, "err", err)
		return f, nil, api.Errorf(api.NotFound,
			"file %s is corrupt on the server; upload the same archive again to repair it", f.ID).WithCause(err)
	}
	return f, content, nil
}

// sizeMatches reports whether f's content is a regular file of the recorded
// size.
func (s *Service) sizeMatches(f api.File) bool {
	info, err := os.Stat(s.path(f))
	return err == nil && info.Mode().IsRegular() && info.Size() == f.SizeBytes
}
