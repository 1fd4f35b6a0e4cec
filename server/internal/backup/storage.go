package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// A stored backup is named server/TIME-FLEET-ID.tar.gz.age, so names sort by time
// and fleets that share a bucket can tell their backups apart.
const (
	storedDir        = "server"
	storedTimeLayout = "20060102T150405Z"
)

var storedNamePattern = regexp.MustCompile(`^` + storedDir + `/(\d{8}T\d{6}Z)-([0-9a-f]{8})-(.+)\.tar\.gz\.age$`)

// Storage stores backups of the running server in backup storage. Its methods
// identify a backup by its ID and creation time, and return [api.Unavailable] if
// the storage fails.
type Storage struct {
	bucket blob.Bucket
	source Source
	vault  *vault.Vault
}

// NewStorage returns a Storage for backups of source.
func NewStorage(bucket blob.Bucket, source Source, v *vault.Vault) *Storage {
	return &Storage{bucket: bucket, source: source, vault: v}
}

// fleetID returns an ID that survives key rotations and restores. Do not change the
// string "cluster" below: the ID would change, and existing backups would not be found.
func (s *Storage) fleetID(ctx context.Context) (id string, err error) {
	err = s.source.Store.View(ctx, func(tx *store.Tx) error {
		id, err = s.vault.Fingerprint(tx, "cluster", nil)
		return err
	})
	if err != nil {
		return "", err
	}
	return id[:8], nil
}

func (s *Storage) objectName(ctx context.Context, b api.Backup) (string, error) {
	fleet, err := s.fleetID(ctx)
	at := b.CreatedAt.UTC().Format(storedTimeLayout)
	return fmt.Sprintf("%s/%s-%s-%s.tar.gz.age", storedDir, at, fleet, b.ID), err
}

func storageError(bucket blob.Bucket, err error) error {
	if errors.Is(err, blob.ErrCorrupt) {
		return api.Errorf(api.NotFound, "the backup is missing from %s or is truncated", bucket).WithCause(err)
	}
	return api.Errorf(api.Unavailable, "backup storage %s failed: %v", bucket, err).WithCause(err)
}

// Write stores a backup encrypted with passphrase, and returns b with its size,
// digest and duration. It needs temporary space in the data directory.
func (s *Storage) Write(ctx context.Context, b api.Backup, passphrase string) (api.Backup, error) {
	if passphrase == "" {
		return b, api.Errorf(api.Invalid, "a backup in backup storage requires a passphrase")
	}
	name, err := s.objectName(ctx, b)
	if err != nil {
		return b, err
	}
	temp, err := os.CreateTemp(s.source.Dir, tempPrefix)
	if err != nil {
		return b, fmt.Errorf("create backup file: %w", err)
	}
	defer os.Remove(temp.Name())
	defer temp.Close()
	start, sum := time.Now(), sha256.New()
	if _, err := s.source.Write(ctx, io.MultiWriter(temp, sum), passphrase); err != nil {
		return b, err
	}
	size, err := temp.Seek(0, io.SeekCurrent)
	if err != nil {
		return b, err
	}
	if err := s.bucket.Put(ctx, name, temp, size); err != nil {
		return b, storageError(s.bucket, err)
	}
	b.SizeBytes, b.SHA256, b.DurationMS = size, hex.EncodeToString(sum.Sum(nil)), time.Since(start).Milliseconds()
	return b, nil
}

// Verify reads a backup back and restores it into a scratch directory. It returns
// [api.Invalid] if the backup is corrupt or the passphrase is wrong, and
// [api.NotFound] if it is missing. b.SizeBytes is required and b.SHA256 is optional.
func (s *Storage) Verify(ctx context.Context, b api.Backup, passphrase string) error {
	name, err := s.objectName(ctx, b)
	if err != nil {
		return err
	}
	content, err := openObject(ctx, s.bucket, blob.Object{Name: name, Size: b.SizeBytes})
	if err != nil {
		return err
	}
	defer content.Close()
	dir, err := os.MkdirTemp(s.source.Dir, verifyDirPrefix)
	if err != nil {
		return fmt.Errorf("create scratch directory: %w", err)
	}
	defer os.RemoveAll(dir)
	sum := sha256.New()
	m, err := unpack(io.TeeReader(content, sum), passphrase, dir)
	if err != nil {
		return err
	}
	if digest := hex.EncodeToString(sum.Sum(nil)); b.SHA256 != "" && digest != b.SHA256 {
		return api.Errorf(api.Invalid, "the backup has sha256 %s instead of %s", digest, b.SHA256)
	}
	_, err = Target{Clock: s.source.Clock}.prepare(store.WithoutHooks(ctx), dir, m, nil, new(LostChanges))
	return err
}

// Delete deletes a backup, if it exists.
func (s *Storage) Delete(ctx context.Context, b api.Backup) error {
	name, err := s.objectName(ctx, b)
	if err != nil {
		return err
	}
	if err := s.bucket.Delete(ctx, name); err != nil {
		return storageError(s.bucket, err)
	}
	return nil
}

// List returns the ID, creation time (in whole seconds) and size of this fleet's
// backups, oldest first.
func (s *Storage) List(ctx context.Context) (backups []api.Backup, err error) {
	fleet, err := s.fleetID(ctx)
	if err != nil {
		return nil, err
	}
	all, err := listStored(ctx, s.bucket)
	for _, b := range all {
		if b.fleet == fleet {
			backups = append(backups, api.Backup{
				ID: b.id, Subject: api.Subject{Type: api.SubjectServer}, CreatedAt: b.at, SizeBytes: b.Size,
			})
		}
	}
	return backups, err
}

// storedBackup is an object in backup storage, with the fields parsed from its name.
type storedBackup struct {
	blob.Object
	at        time.Time
	fleet, id string
}

// listStored returns the backups of all fleets, oldest first.
func listStored(ctx context.Context, bucket blob.Bucket) (backups []storedBackup, err error) {
	objects, err := bucket.List(ctx, storedDir)
	if err != nil {
		return nil, storageError(bucket, err)
	}
	for _, o := range objects {
		if m := storedNamePattern.FindStringSubmatch(o.Name); m != nil {
			if at, err := time.Parse(storedTimeLayout, m[1]); err == nil {
				backups = append(backups, storedBackup{o, at, m[2], m[3]})
			}
		}
	}
	return backups, nil
}

// OpenStored opens a backup in bucket without needing a database. name is a file
// name, a backup ID or [api.LatestBackup]. It returns the file name and the content.
//
// It returns [api.NotFound] if there is no such backup, and [api.Invalid] if the
// latest is requested but bucket holds backups of several fleets.
func OpenStored(ctx context.Context, bucket blob.Bucket, name string) (string, io.ReadCloser, error) {
	backups, err := listStored(ctx, bucket)
	if err != nil {
		return "", nil, err
	}
	if len(backups) == 0 {
		return "", nil, api.Errorf(api.NotFound, "%s contains no backups of a server; check --backup-storage",
			bucket)
	}
	slices.Reverse(backups)
	var newest, newestPerFleet []string
	fleets := map[string]bool{}
	for _, b := range backups {
		newest = append(newest, path.Base(b.Name))
		if !fleets[b.fleet] {
			fleets[b.fleet] = true
			newestPerFleet = append(newestPerFleet, path.Base(b.Name))
		}
	}
	if name == api.LatestBackup && len(fleets) > 1 {
		return "", nil, api.Errorf(api.Invalid, "%s contains backups of %d fleets; specify one of: %s",
			bucket, len(fleets), strings.Join(newestPerFleet, ", "))
	}
	for i, b := range backups {
		if name == api.LatestBackup || name == b.id || path.Base(name) == newest[i] {
			content, err := openObject(ctx, bucket, b.Object)
			return newest[i], content, err
		}
	}
	return "", nil, api.Errorf(api.NotFound, "backup %q is not in %s; the newest are: %s",
		name, bucket, strings.Join(newest[:min(len(newest), 10)], ", "))
}

func openObject(ctx context.Context, bucket blob.Bucket, o blob.Object) (io.ReadCloser, error) {
	if o.Size <= 0 {
		return nil, storageError(bucket, blob.ErrCorrupt)
	}
	content, err := bucket.Get(ctx, o.Name, 0, o.Size)
	if err != nil {
		return nil, storageError(bucket, err)
	}
	return objectReader{content, bucket}, nil
}

// objectReader converts read errors to [api.Unavailable], so that a storage outage is
// not reported as a corrupt backup.
type objectReader struct {
	io.ReadCloser
	bucket blob.Bucket
}

func (r objectReader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		// Not wrapped: age treats io.ErrUnexpectedEOF as the end of the file.
		err = storageError(r.bucket, errors.New(err.Error()))
	}
	return n, err
}
