// Package storage locates the server's bulk data: uploads, agent releases, the
// built-in registry, transfers and, by default, backups. They are in the data
// directory, or in a directory or S3 bucket that several servers can share.
//
// It also checks that a server has the storage that belongs to its database. See
// docs/storage.md.
package storage

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
)

// Top-level directories of the storage. It also has a directory for each
// [blob.Namespace].
const (
	RegistryDir  = "registry"
	TransfersDir = "transfers"
	BackupsDir   = "backups"
)

// Config locates a [Storage]. A location is a directory or s3://BUCKET/PREFIX.
type Config struct {
	DataDir        string // required
	Location       string // default: DataDir
	BackupLocation string // default: BackupsDir in Location

	S3Endpoint, S3Region string // see [blob.NewS3]
}

// Storage holds the bulk data of a server.
type Storage struct {
	Blobs     blob.Store
	Registry  blob.Bucket
	Transfers blob.Bucket
	Backups   blob.Bucket

	cfg  Config
	root blob.Bucket
}

// New validates cfg and returns [api.Invalid] if it is wrong. It does no I/O. A
// server must call [Storage.Start] before it writes.
func New(cfg Config) (*Storage, error) {
	if cfg.S3Endpoint+cfg.S3Region != "" && !isURL(cfg.Location) && !isURL(cfg.BackupLocation) {
		return nil, api.Errorf(api.Invalid,
			"--s3-endpoint and --s3-region require --backup-storage s3://BUCKET or --storage s3://BUCKET")
	}
	dataDir, err := filepath.Abs(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	s := &Storage{cfg: cfg, root: blob.DirBucket(dataDir)}
	if cfg.Location != "" {
		if s.root, err = cfg.openBucket(cfg.Location); err != nil {
			return nil, err
		}
		if api.PathContains(dataDir, s.root.String()) {
			return nil, api.Errorf(api.Invalid, "storage %s is in the data directory, where a restore would move "+
				"it aside; use a directory elsewhere", s.root)
		}
	}
	s.Registry, s.Transfers, s.Backups = s.root.Sub(RegistryDir), s.root.Sub(TransfersDir), s.root.Sub(BackupsDir)
	s.Blobs = blob.NewRemote(s.root, dataDir)
	if dir, ok := s.root.(blob.DirBucket); ok {
		s.Blobs = blob.Dir(dir)
	}
	if cfg.BackupLocation == "" {
		return s, nil
	}
	if s.Backups, err = cfg.openBucket(cfg.BackupLocation); err != nil {
		return nil, err
	}
	dir, preserved := s.Backups.String(), filepath.Join(dataDir, BackupsDir)
	if api.PathContains(dataDir, dir) && !api.PathContains(preserved, dir) {
		return nil, api.Errorf(api.Invalid, "backup storage %s is in the data directory, where a restore would "+
			"move it aside; use %s or a directory elsewhere", dir, preserved)
	}
	return s, nil
}

func isURL(location string) bool { return strings.Contains(location, "://") }

func (c Config) openBucket(location string) (blob.Bucket, error) {
	if isURL(location) {
		return blob.NewS3(location, c.S3Endpoint, c.S3Region)
	}
	dir, err := filepath.Abs(location)
	return blob.DirBucket(dir), err
}

// String returns the location of the storage, for messages.
func (s *Storage) String() string { return s.root.String() }

// external reports whether the storage is outside the data directory.
func (s *Storage) external() bool { return s.cfg.Location != "" }

// initDir prepares a directory for blobs, and removes what a crash left behind.
func (s *Storage) initDir() (err error) {
	switch dir, ok := s.Blobs.(blob.Dir); {
	case ok && s.external():
		err = dir.InitShared()
	case ok:
		err = dir.Init()
	}
	if err != nil {
		return fmt.Errorf("prepare blob storage: %w", err)
	}
	return nil
}
