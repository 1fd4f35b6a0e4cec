package file

import (
	"cmp"
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const tempSuffix = ".tmp" // marks uploads in progress

// MaxSize returns the maximum file size in bytes.
func (s *Service) MaxSize() int64 { return cmp.Or(s.maxSize, api.MaxFile) }

// Put handles [api.PutFile]. If wantSHA256 is not empty, it must be the hex
// digest of body. Uploading existing content returns the existing file and
// repairs it if it was corrupt. A rejected upload leaves nothing on disk.
func (s *Service) Put(ctx context.Context, body io.Reader, wantSHA256 string) (res api.PutFileResponse, err error) {
	temp, err := os.CreateTemp(s.dir, "*"+tempSuffix)
	if err != nil {
		return res, storageError(fmt.Errorf("create temporary file: %w", err))
	}
	defer func() {
		temp.Close() // on success, receive has already closed it
		os.Remove(temp.Name())
	}()
	f, err := s.receive(temp, body)
	if err != nil {
		return res, err
	}
	if wantSHA256 != "" && wantSHA256 != f.SHA256 {
		return res, api.Errorf(api.Invalid,
			"digest mismatch: the body's sha256 is %s but %s is %s; retry the upload",
			f.SHA256, api.HeaderDigest, wantSHA256)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.moveIntoPlace(temp.Name(), f); err != nil {
		return res, storageError(err)
	}
	return s.record(context.WithoutCancel(ctx), f)
}

// receive copies body to temp, syncs and closes it, and returns the size and
// digest.
func (s *Service) receive(temp *os.File, body io.Reader) (f api.File, err error) {
	sum := sha256.New()
	out := &errWriter{w: temp}
	f.SizeBytes, err = io.Copy(io.MultiWriter(out, sum), io.LimitReader(body, s.MaxSize()+1))
	_, tooLarge := errors.AsType[*http.MaxBytesError](err)
	switch {
	case out.err != nil:
		return f, storageError(fmt.Errorf("write file: %w", out.err))
	case tooLarge || f.SizeBytes > s.MaxSize():
		return f, api.Errorf(api.TooLarge, "the file is larger than %d bytes", s.MaxSize())
	case err != nil:
		return f, api.Errorf(api.Invalid, "request body is incomplete; retry the upload").WithCause(err)
	case f.SizeBytes == 0:
		return f, api.Errorf(api.Invalid, "request body is empty; send a tar or tar.gz archive")
	}
	if err := errors.Join(temp.Sync(), temp.Close()); err != nil {
		return f, storageError(fmt.Errorf("write file: %w", err))
	}
	f.SHA256 = hex.EncodeToString(sum.Sum(nil))
	return f, nil
}

// errWriter records write errors so that they can be distinguished from read
// errors after io.Copy.
type errWriter struct {
	w   io.Writer
	err error
}

func (w *errWriter) Write(p []byte) (int, error) {
	n, err := w.w.Write(p)
	w.err = err
	return n, err
}

// storageError converts a disk failure to an API error.
func storageError(err error) error {
	switch {
	case store.IsDiskFull(err):
		return api.Errorf(api.StorageFull,
			"the server's disk is full; free some space and retry the upload").WithCause(err)
	case store.IsIOError(err):
		return api.Errorf(api.Unavailable,
			"the server's disk is read-only or failing; fix it and retry the upload").WithCause(err)
	}
	return err
}

// moveIntoPlace durably renames an upload to its final path.
func (s *Service) moveIntoPlace(temp string, f api.File) error {
	if err := durable.Rename(temp, s.path(f)); err != nil {
		return fmt.Errorf("rename upload: %w", err)
	}
	dir, err := os.Open(s.dir)
	if err != nil {
		return fmt.Errorf("sync directory: %w", err)
	}
	defer dir.Close()
	if err := dir.Sync(); err != nil {
		return fmt.Errorf("sync directory: %w", err)
	}
	return nil
}

// record adds the file to the database unless its digest is already there. If
// that fails, Sweep later removes the orphaned content.
func (s *Service) record(ctx context.Context, f api.File) (res api.PutFileResponse, err error) {
	err = s.store.Mutate(ctx, func(tx *store.Tx) error {
		existing, err := scan(tx.QueryRow(`
			UPDATE files SET last_used_at = $2 WHERE sha256 = $1
			RETURNING id, sha256, size_bytes, created_at`,
			f.SHA256, tx.Now.UnixMilli()))
		if err == nil {
			res = api.PutFileResponse{File: existing}
			return nil
		}
		if !errors.Is(err, sql.ErrNoRows) {
			return fmt.Errorf("find file: %w", err)
		}
		f.ID, f.CreatedAt = tx.NewID("file"), tx.Now
		res = api.PutFileResponse{File: f, Created: true}
		_, err = tx.Exec(`
			INSERT INTO files (id, sha256, size_bytes, created_at, last_used_at) VALUES ($1, $2, $3, $4, $4)`,
			f.ID, f.SHA256, f.SizeBytes, tx.Now.UnixMilli())
		if err != nil {
			return fmt.Errorf("store file: %w", err)
		}
		return event.Record(tx, api.Event{
			Kind: "file_stored", Subject: f.ID, Message: fmt.Sprintf("%d bytes", f.SizeBytes),
		})
	})
	return res, err
}

// Start removes uploads that a previous server process left unfinished.
func (s *Service) Start() error {
	leftovers, err := fs.Glob(os.DirFS(s.dir), "*"+tempSuffix)
	if err != nil {
		return fmt.Errorf("list unfinished uploads: %w", err)
	}
	for _, name := range leftovers {
		if err := os.Remove(filepath.Join(s.dir, name)); err != nil {
			return fmt.Errorf("remove unfinished upload: %w", err)
		}
	}
	return nil
}
