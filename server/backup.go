package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/server/internal/backup"
	"github.com/beckon-fleet/beckon/server/internal/storage"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Backup writes the database, keys and uploaded files to w. The server may be
// running. The backup is encrypted unless passphrase is empty.
func Backup(ctx context.Context, cfg Config, w io.Writer, passphrase string) (m backup.Manifest, err error) {
	st, cfg, err := openShared(ctx, cfg)
	if err != nil {
		return m, err
	}
	fileStorage, err := cfg.openStorage()
	if err == nil {
		err = fileStorage.Verify(ctx, st) // with the wrong storage, the backup would lack all uploads
	}
	if err == nil {
		m, err = backupSource(cfg, st, fileStorage).Write(ctx, w, passphrase)
	}
	return m, errors.Join(err, st.Close())
}

func backupSource(cfg Config, st *store.Store, fileStorage *storage.Storage) backup.Source {
	return backup.Source{
		Store: st, Blobs: fileStorage.Blobs, Registry: fileStorage.Registry, Dir: cfg.DataDir,
		SecretKeyPath: cfg.SecretKeyFile, Version: cfg.Version, Clock: cfg.Clock,
	}
}

// OpenStoredBackup opens a backup of the server in cfg's backup storage, for use
// with [Restore]. name is a file name or [api.LatestBackup]. It returns the file
// name and the content, or [api.NotFound]. The data directory need not exist.
func OpenStoredBackup(ctx context.Context, cfg Config, name string) (string, io.ReadCloser, error) {
	fileStorage, err := cfg.openStorage()
	if err != nil {
		return "", nil, err
	}
	return backup.OpenStored(ctx, fileStorage.Backups, name)
}

// RestoreOptions configures [Restore]. The zero value restores an unencrypted
// backup into an empty directory.
type RestoreOptions struct {
	Passphrase string
	Replace    bool     // move existing data aside instead of failing
	AuditFile  *os.File // a recent audit export, used to list changes made since the backup
}

// Restore restores the data directory and database from the backup in r. It is
// atomic: a crash leaves either the old state or the new one.
//
// It fails if any server is running. It returns [api.Conflict] if data exists and
// o.Replace is not set, and [api.Invalid] if the backup is corrupt or the
// passphrase is wrong.
func Restore(ctx context.Context, cfg Config, r io.Reader, o RestoreOptions) (res backup.RestoreResult, err error) {
	cfg, err = cfg.withDefaults()
	if err != nil {
		return res, err
	}
	target := backup.Target{Dir: cfg.DataDir, AuditFile: o.AuditFile, Clock: cfg.Clock, SecretKeyPath: cfg.SecretKeyFile}
	if path, isSQLite := strings.CutPrefix(cfg.Database, "sqlite:"); !isSQLite {
		target.Postgres = cfg.Database
	} else if path != filepath.Join(cfg.DataDir, backup.DatabaseFile) {
		return res, api.Errorf(api.Invalid, "cannot restore to %s: a SQLite database must be in the data directory", path)
	}
	if target.Storage, err = cfg.openStorage(); err != nil {
		return res, err
	}
	if err := durable.EnsurePrivateDir(cfg.DataDir); err != nil {
		return res, err
	}
	lock, err := store.AcquireLock(ctx, cfg.DataDir, cfg.Database)
	if errors.Is(err, store.ErrLocked) && target.Postgres != "" {
		err = fmt.Errorf("the database or data directory is %w: stop all servers before restoring", store.ErrLocked)
	}
	if err != nil {
		return res, err
	}
	defer lock.Release()
	if err := recoverDataDir(ctx, cfg); err != nil {
		return res, err
	}
	return target.Restore(ctx, r, o.Passphrase, o.Replace)
}
