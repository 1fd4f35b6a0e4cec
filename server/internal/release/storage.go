package release

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// File is an open agent binary or install script.
type File struct {
	io.ReadSeekCloser
	Size     int64 // in bytes
	IsScript bool
}

type scriptReader struct{ *strings.Reader }

func (scriptReader) Close() error { return nil }

// Open opens the file that [api.GetPublicFile] serves for a hex SHA-256 digest. The
// caller must close it. It returns [api.NotFound] if the file is unknown, missing or
// has the wrong size.
func (s *Service) Open(ctx context.Context, sha256 string) (File, error) {
	notFound := api.Errorf(api.NotFound, "the server has no agent binary or install script with this digest")
	if !blob.ValidDigest(sha256) {
		return File{}, notFound
	}
	var script string
	var sizes map[string]int64
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		err := tx.QueryRow(`SELECT content FROM install_scripts WHERE sha256 = $1`, sha256).Scan(&script)
		if errors.Is(err, sql.ErrNoRows) {
			sizes, err = referencedSizes(tx)
		}
		return err
	})
	size, known := sizes[sha256]
	switch {
	case err != nil:
		return File{}, fmt.Errorf("find public file: %w", err)
	case script != "":
		return File{scriptReader{strings.NewReader(script)}, int64(len(script)), true}, nil
	case !known:
		return File{}, notFound
	}
	content, err := s.cfg.Blobs.Open(ctx, blob.Releases, blob.Descriptor{SHA256: sha256, Size: size})
	if errors.Is(err, blob.ErrCorrupt) {
		err = api.Errorf(api.NotFound,
			"the server's copy of this binary is missing or corrupt; repair it with `beckon release add`").WithCause(err)
	}
	return File{ReadSeekCloser: content, Size: size}, err
}

// referencedSizes returns the size, by digest, of each binary that belongs to a
// release or to an install script that has not expired.
func referencedSizes(tx *store.Tx) (map[string]int64, error) {
	records, err := load(tx, "")
	if err != nil {
		return nil, err
	}
	scripts, err := loadScripts(tx)
	if err != nil {
		return nil, err
	}
	var binaries []api.AgentBinary
	for _, r := range records {
		binaries = append(binaries, r.Binaries...)
	}
	for _, script := range scripts {
		if script.expiresAt > tx.Now.UnixMilli() {
			binaries = append(binaries, script.binaries...)
		}
	}
	sizes := map[string]int64{}
	for _, b := range binaries {
		sizes[b.SHA256] = b.SizeBytes
	}
	return sizes, nil
}

// discard deletes the content of those binaries that nothing refers to. If that
// fails, Sweep tries again later. The caller must be inside [Service.withLock].
func (s *Service) discard(ctx context.Context, binaries ...api.AgentBinary) {
	var digests []string
	for _, b := range binaries {
		digests = append(digests, b.SHA256)
	}
	if err := s.deleteUnreferenced(ctx, digests); err != nil {
		s.cfg.Log.Warn("failed to delete unused agent binaries", "err", err)
	}
}

func (s *Service) deleteUnreferenced(ctx context.Context, digests []string) error {
	var sizes map[string]int64
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		sizes, err = referencedSizes(tx)
		return err
	})
	if err != nil {
		return err
	}
	for _, digest := range digests {
		if ctx.Err() != nil { // the lock on releases may have been lost
			return ctx.Err()
		}
		if _, ok := sizes[digest]; !ok {
			err = errors.Join(err, s.cfg.Blobs.Delete(ctx, blob.Releases, digest))
		}
	}
	return err
}

// Sweep deletes the releases that were bundled with earlier servers and are no longer
// in use, and then the scripts and blobs that nothing needs. It does nothing while
// the fleet is paused after a restore, because the database may be out of date.
func (s *Service) Sweep(ctx context.Context) error {
	return s.withLock(ctx, s.sweep)
}

func (s *Service) sweep(ctx context.Context) error {
	if paused, err := fleetpause.Active(ctx, s.cfg.Store); err != nil || paused {
		return err
	}
	err := s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		if err := s.pruneBundled(tx); err != nil {
			return err
		}
		return pruneScripts(tx)
	})
	if err != nil {
		return err
	}
	digests, err := s.cfg.Blobs.List(ctx, blob.Releases)
	if err != nil {
		return err
	}
	return s.deleteUnreferenced(ctx, digests)
}

func (s *Service) pruneBundled(tx *store.Tx) error {
	if len(s.bundled) == 0 { // this server has no bundled release to replace the older ones
		return nil
	}
	records, err := s.describe(tx)
	if err != nil {
		return err
	}
	for _, r := range records {
		installed, err := s.isBundledWithAnyServer(tx, r.Version)
		if err != nil {
			return err
		}
		if !r.Bundled || r.Nodes > 0 || installed {
			continue
		}
		needed, err := s.lockAndCheckNeeded(tx, r.Version)
		if err == nil && !needed {
			err = deleteRecord(tx, r.Version, "it was bundled with another server version and no node uses it")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Stored is a stored agent binary, together with the version of its release.
type Stored struct {
	Version string
	api.AgentBinary
}

// String returns the version and platform, such as "1.2.3 linux/amd64".
func (b Stored) String() string { return b.Version + " " + b.Platform() }

// All returns the binaries of all releases.
func All(tx *store.Tx) (all []Stored, err error) {
	records, err := load(tx, "")
	for _, r := range records {
		for _, b := range r.Binaries {
			all = append(all, Stored{r.Version, b})
		}
	}
	return all, err
}

// Missing returns the binaries whose files are missing or have the wrong size.
func Missing(ctx context.Context, blobs blob.Store, binaries []Stored) ([]Stored, error) {
	return findCorrupt(binaries, func(d blob.Descriptor) (io.Closer, error) {
		return blobs.Open(ctx, blob.Releases, d)
	})
}

// Corrupt is like [Missing], but also reads the files to verify their digests.
func Corrupt(ctx context.Context, blobs blob.Store, binaries []Stored) ([]Stored, error) {
	return findCorrupt(binaries, func(d blob.Descriptor) (io.Closer, error) {
		return blob.OpenVerified(ctx, blobs, blob.Releases, d)
	})
}

func findCorrupt(binaries []Stored, open func(blob.Descriptor) (io.Closer, error)) (corrupt []Stored, err error) {
	for _, b := range binaries {
		switch content, err := open(descriptor(b.AgentBinary)); {
		case errors.Is(err, blob.ErrCorrupt):
			corrupt = append(corrupt, b)
		case err != nil:
			return nil, fmt.Errorf("read agent binary %s: %w", b, err)
		default:
			content.Close() // read-only
		}
	}
	return corrupt, nil
}

// dropMissing deletes the rows of binaries whose files are missing, and releases that
// have no other binaries, so that no node is told to download them.
func (s *Service) dropMissing(ctx context.Context) error {
	var all []Stored
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		all, err = All(tx)
		return err
	})
	if err != nil {
		return err
	}
	missing, err := Missing(ctx, s.cfg.Blobs, all)
	if err != nil || len(missing) == 0 {
		return err
	}
	s.cfg.Log.Warn("agent binaries are missing; add those that are not bundled again with `beckon release add`",
		"binaries", missing)
	return s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		for _, b := range missing {
			if _, err := tx.Exec(`DELETE FROM release_binaries WHERE sha256 = $1`, b.SHA256); err != nil {
				return fmt.Errorf("delete binary: %w", err)
			}
			err := event.Record(tx, api.Event{
				Kind: "release_binary_lost", Subject: b.Version, Message: b.Platform() + ", sha256 " + b.SHA256,
			})
			if err != nil {
				return err
			}
		}
		_, err := tx.Exec(`DELETE FROM releases WHERE id NOT IN (SELECT release_id FROM release_binaries)`)
		return err
	})
}
