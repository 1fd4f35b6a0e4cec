// Package backup stores the backups of databases and volumes on the node and
// sends copies to the server.
//
// A backup consists of ID.data and the manifest ID.json. The manifest is written
// last and deleted first, so a backup is complete if and only if it has one.
package backup

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
)

const (
	dataSuffix     = ".data"
	manifestSuffix = ".json"
)

// Transfers moves encrypted files between the node and the server.
type Transfers interface {
	// Download returns the verified and decrypted content of a file.
	Download(ctx context.Context, d api.Download, key string) (io.ReadCloser, error)
	// Upload encrypts and sends a file.
	Upload(ctx context.Context, u api.Upload, plaintext io.Reader) error
}

// Store is a directory of backups. It is safe for concurrent use. Callers must
// validate IDs, which become file names.
type Store struct {
	dir       string
	transfers Transfers
	clock     func() time.Time
}

// NewStore returns a Store for dir, which is created on first use. It deletes
// partially written files, so no other Store may be using dir.
func NewStore(dir string, transfers Transfers, clock func() time.Time) *Store {
	s := &Store{dir: dir, transfers: transfers, clock: clock}
	// Errors are ignored, because these files only waste space.
	_ = durable.RemoveTempFiles(dir)
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if id, ok := strings.CutSuffix(entry.Name(), dataSuffix); ok {
			if _, err := os.Lstat(s.path(id, manifestSuffix)); errors.Is(err, fs.ErrNotExist) {
				_ = s.Delete(id)
			}
		}
	}
	return s
}

func (s *Store) path(id, suffix string) string { return filepath.Join(s.dir, id+suffix) }

// Get returns a complete backup, or nil if there is none with that ID.
func (s *Store) Get(id string) *api.LocalBackup {
	var b api.LocalBackup
	data, err := os.ReadFile(s.path(id, manifestSuffix))
	if err != nil || json.Unmarshal(data, &b) != nil || b.Validate() != nil {
		return nil
	}
	return &b
}

// List returns all complete backups, sorted by ID.
func (s *Store) List() (backups []api.LocalBackup, err error) {
	entries, err := os.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, entry := range entries {
		if id, ok := strings.CutSuffix(entry.Name(), manifestSuffix); ok {
			if b := s.Get(id); b != nil {
				backups = append(backups, *b)
			}
		}
	}
	return backups, err
}

// Create durably stores the output of write and returns b with its size, digest
// and times. If the backup already exists, it is returned without calling write.
// Writes fail before the disk is completely full.
func (s *Store) Create(b api.LocalBackup, write func(io.Writer) error) (*api.LocalBackup, error) {
	if existing := s.Get(b.BackupID); existing != nil {
		return existing, nil
	}
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return nil, err
	}
	start := time.Now()
	b.CreatedAt = s.clock().UTC()
	var writeErr error
	err := durable.WriteWith(s.path(b.BackupID, dataSuffix), 0o600, func(temp string) error {
		b.SHA256, b.SizeBytes, writeErr = writeFile(temp, write)
		return writeErr
	})
	if err != nil {
		return nil, cmp.Or(writeErr, err)
	}
	b.DurationMS = time.Since(start).Milliseconds()
	manifest, err := json.Marshal(b)
	if err = cmp.Or(err, b.Validate()); err == nil {
		err = durable.Write(s.path(b.BackupID, manifestSuffix), manifest, 0o600)
	}
	if err != nil {
		return nil, errors.Join(err, s.Delete(b.BackupID))
	}
	return &b, nil
}

func writeFile(path string, write func(io.Writer) error) (digest string, size int64, err error) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return "", 0, err
	}
	sum, counter := sha256.New(), &spaceChecker{dir: filepath.Dir(path)}
	buffer := bufio.NewWriterSize(io.MultiWriter(counter, sum, f), 1<<20)
	if err = write(buffer); err == nil {
		err = buffer.Flush()
	}
	return hex.EncodeToString(sum.Sum(nil)), counter.written, cmp.Or(err, f.Close())
}

// spaceChecker counts bytes, and fails if dir has no room for them.
type spaceChecker struct {
	dir     string
	written int64
}

func (c *spaceChecker) Write(p []byte) (int, error) {
	if _, err := disk.Available(c.dir, int64(len(p))); err != nil {
		return 0, err
	}
	c.written += int64(len(p))
	return len(p), nil
}

// Open returns the verified content of a backup. It downloads the off-node copy
// if the local file is missing or corrupt, and returns [api.NotFound] if there is
// no such copy.
func (s *Store) Open(
	ctx context.Context, src api.BackupSource, secrets api.CommandSecrets,
) (io.ReadCloser, error) {
	content, err := s.openLocal(src.BackupID, src.SHA256)
	if err != nil && src.Copy != nil {
		return s.download(ctx, *src.Copy, secrets)
	}
	return content, err
}

// OpenForVerification is like [Store.Open], but ignores the local file if there
// is an off-node copy, because only that copy survives the loss of the node.
func (s *Store) OpenForVerification(
	ctx context.Context, src api.BackupSource, secrets api.CommandSecrets,
) (io.ReadCloser, error) {
	if src.Copy != nil {
		return s.download(ctx, *src.Copy, secrets)
	}
	return s.openLocal(src.BackupID, src.SHA256)
}

func (s *Store) download(ctx context.Context, d api.Download, secrets api.CommandSecrets) (io.ReadCloser, error) {
	return s.transfers.Download(ctx, d, secrets.FileKeys[d.TransferID])
}

func (s *Store) openLocal(id, digest string) (io.ReadCloser, error) {
	f, err := os.Open(s.path(id, dataSuffix))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, notFound(id)
	} else if err != nil {
		return nil, err
	}
	sum := sha256.New()
	if _, err = io.Copy(sum, f); err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err == nil && hex.EncodeToString(sum.Sum(nil)) != digest {
		err = api.Errorf(api.NotFound, "backup %s is corrupt on this node: its checksum does not match", id)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func notFound(id string) error { return api.Errorf(api.NotFound, "backup %s is not on this node", id) }

// Delete deletes a backup if it exists.
func (s *Store) Delete(id string) error {
	if err := os.RemoveAll(s.path(id, manifestSuffix)); err != nil {
		return err
	}
	return os.RemoveAll(s.path(id, dataSuffix))
}

// Upload handles the backup.upload and db.export commands.
func (s *Store) Upload(ctx context.Context, p api.UploadBackupPayload) (res api.EmptyResult, err error) {
	b := s.Get(p.BackupID)
	if b == nil {
		return res, notFound(p.BackupID)
	}
	content, err := s.openLocal(b.BackupID, b.SHA256)
	if err != nil {
		return res, err
	}
	defer content.Close()
	if err := s.transfers.Upload(ctx, p.Upload, content); err != nil {
		// Do not wrap err, which may be an [api.NotFound] from the server. The command
		// must fail with not_found only if the local file is missing or corrupt.
		return res, fmt.Errorf("upload backup: %v", err)
	}
	return res, nil
}

// Prune handles the backup.prune command.
func (s *Store) Prune(_ context.Context, p api.PruneBackupsPayload) (res api.EmptyResult, err error) {
	for _, id := range p.BackupIDs {
		err = errors.Join(err, s.Delete(id))
	}
	return res, err
}
