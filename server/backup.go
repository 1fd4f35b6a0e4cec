package server

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/server/internal/backup"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Backup writes all that a server is to w: database, keys and uploaded files. The
// server may be running, and goes on. With a passphrase the backup is encrypted.
func Backup(ctx context.Context, cfg Config, w io.Writer, passphrase string) (m backup.Manifest, err error) {
	st, cfg, err := join(ctx, cfg)
	if err != nil {
		return m, err
	}
	from := backup.Source{Store: st, Dir: cfg.DataDir, Secrets: cfg.SecretKeyFile, Version: cfg.Version, Clock: cfg.Clock}
	m, err = from.Write(ctx, w, passphrase)
	return m, errors.Join(err, st.Close())
}

// RestoreOptions say how to restore. The zero value is a plain backup into an empty
// folder.
type RestoreOptions struct {
	Passphrase string
	Replace    bool   // put aside what is there
	AuditFile  string // a file: an export of the audit as the server had it last
}

// Restore makes a data folder, and its database, what a backup holds. It refuses a
// folder that a server uses, and one that has something in it unless Replace is set:
// then that is kept aside. A crash leaves the old or the new.
func Restore(ctx context.Context, cfg Config, r io.Reader, o RestoreOptions) (res backup.RestoreResult, err error) {
	cfg, err = cfg.withDefaults()
	if err != nil {
		return res, err
	}
	to := backup.Target{Dir: cfg.DataDir, Audit: o.AuditFile, Clock: cfg.Clock}
	if path, ours := strings.CutPrefix(cfg.Database, "sqlite:"); !ours {
		to.Postgres = cfg.Database
	} else if path != filepath.Join(cfg.DataDir, backup.DatabaseFile) {
		return res, api.Errorf(api.Invalid, "a SQLite database is restored into the data folder, and not to %s", path)
	}
	if err := durable.EnsurePrivateDir(cfg.DataDir); err != nil {
		return res, err
	}
	lock, err := store.AcquireLock(ctx, cfg.DataDir, cfg.Database)
	if err != nil {
		return res, err
	}
	defer lock.Release()
	if err := tidy(ctx, cfg); err != nil {
		return res, err
	}
	return to.Restore(ctx, r, o.Passphrase, o.Replace)
}
