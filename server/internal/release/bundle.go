package release

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

var binaryName = regexp.MustCompile(`^beckon-agent(-linux-[a-z0-9]+)?$`)

// FindBinaries returns the paths of the files in dir that are named beckon-agent or
// beckon-agent-linux-ARCH, in lexical order.
func FindBinaries(dir string) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if !e.IsDir() && binaryName.MatchString(e.Name()) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, err
}

// Start imports the bundled binaries, which are the agent binaries that were installed
// with the server. It also deletes the records of binaries whose files are missing, as
// they are after a restore on another machine. Failures are only logged, because the
// server is useful without releases.
func (s *Service) Start(ctx context.Context) {
	err := s.withLock(ctx, func(ctx context.Context) error {
		s.importBundled(ctx)
		return s.RenewBundled(ctx)
	})
	if err != nil {
		s.cfg.Log.Error("failed to import the bundled agent binaries", "err", err)
	}
}

func (s *Service) importBundled(ctx context.Context) {
	// Do this first, so that the record of an uploaded binary whose file is missing
	// cannot conflict with a bundled binary.
	if err := s.dropMissing(ctx); err != nil {
		s.cfg.Log.Error("failed to check the stored agent binaries", "err", err)
	}
	seen := map[string]bool{}
	for _, dir := range s.cfg.BundleDirs {
		paths, err := FindBinaries(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.cfg.Log.Warn("failed to search for bundled agent binaries", "err", err)
		}
		for _, path := range paths {
			if err := s.importFile(ctx, path, seen); err != nil {
				s.cfg.Log.Warn("failed to import a bundled agent binary", "path", path, "err", err)
			}
		}
	}
}

// importFile adds a bundled binary, unless seen shows that an earlier file had the
// same version and architecture.
func (s *Service) importFile(ctx context.Context, path string, seen map[string]bool) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	arch, version, err := inspect(f, info.Size())
	if err != nil {
		return err
	}
	// A binary with no embedded version was most likely built together with the server.
	if version, err = api.ParseVersion(cmp.Or(version, s.cfg.Version)); err != nil || seen[version+" "+arch] {
		return err
	}
	seen[version+" "+arch] = true
	d, err := s.storeFile(ctx, f, info.Size())
	if err != nil {
		return err
	}
	b := api.AgentBinary{OS: "linux", Arch: arch, SHA256: d.SHA256, SizeBytes: d.Size}
	err = s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		_, err := insert(tx, version, b, true)
		return err
	})
	if err == nil && !slices.Contains(s.bundled, version) {
		s.bundled = append(s.bundled, version)
	}
	return err
}

// storeFile copies f to blob storage, unless an intact copy is already there.
func (s *Service) storeFile(ctx context.Context, f io.ReaderAt, size int64) (d blob.Descriptor, err error) {
	if d, err = blob.Receive(io.Discard, io.NewSectionReader(f, 0, size), api.MaxAgentBinary, ""); err != nil {
		return d, err
	}
	if stored, err := blob.OpenVerified(ctx, s.cfg.Blobs, blob.Releases, d); err == nil {
		return d, stored.Close()
	}
	w, err := s.cfg.Blobs.Create(ctx, blob.Releases)
	if err != nil {
		return d, err
	}
	defer w.Close()
	if _, err := blob.Receive(w, io.NewSectionReader(f, 0, size), api.MaxAgentBinary, d.SHA256); err != nil {
		return d, err
	}
	return w.Commit()
}

// Servers of different versions run together during a rolling upgrade. Each holds a
// lease on its bundled releases, so that the others do not delete them.
const (
	// RenewInterval is the time between calls to [Service.RenewBundled].
	RenewInterval = 5 * time.Minute
	leaseDuration = 9 * RenewInterval
)

// leaseSetting names the row of the settings table that holds a lease's expiry time.
func leaseSetting(version string) string { return "bundled_release/" + version }

// RenewBundled protects this server's bundled releases from deletion by other servers.
func (s *Service) RenewBundled(ctx context.Context) error {
	if len(s.bundled) == 0 || !s.cfg.Store.Bus().MultiServer() {
		return nil
	}
	return s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		for _, version := range s.bundled {
			_, err := tx.Exec(`
				INSERT INTO settings (name, value) VALUES ($1, $2)
				ON CONFLICT (name) DO UPDATE SET value = excluded.value`,
				leaseSetting(version), store.JSON(tx.Now.Add(leaseDuration)))
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// isBundledWithAnyServer reports whether a version is bundled with this server, or
// with another server that ran recently.
func (s *Service) isBundledWithAnyServer(tx *store.Tx, version string) (bool, error) {
	var expires time.Time
	err := tx.QueryRow(`SELECT value FROM settings WHERE name = $1`, leaseSetting(version)).Scan(store.JSON(&expires))
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return false, err
	}
	return slices.Contains(s.bundled, version) || expires.After(tx.Now), nil
}
