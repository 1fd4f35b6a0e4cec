package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/build"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/inventory"
	"github.com/beckon-fleet/beckon/server/internal/membership"
	"github.com/beckon-fleet/beckon/server/internal/notify"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/release"
	"github.com/beckon-fleet/beckon/server/internal/storage"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
)

// Target is the destination of a restore. The caller must hold its [store.Lock]
// and must have called [Recover].
type Target struct {
	Storage   *storage.Storage
	Dir       string   // data directory
	Postgres  string   // PostgreSQL URL, or "" for SQLite in Dir
	AuditFile *os.File // optional audit log export, read to find changes made since the backup
	Clock     func() time.Time

	// SecretKeyPath is the target's secret key file. If it exists outside Dir, the
	// restored database is encrypted with it instead of the backup's secret key.
	SecretKeyPath string
}

// RestoreResult describes a completed restore.
type RestoreResult struct {
	Manifest       Manifest  `json:"backup"`
	Timeline       string    `json:"timeline"`                  // unique ID of this restore, recorded in the database
	PreviousDir    string    `json:"previous_dir,omitempty"`    // holds the replaced files
	PreviousSchema string    `json:"previous_schema,omitempty"` // holds the replaced PostgreSQL tables
	Keys           KeyStatus `json:"keys,omitempty"`            // set if the CA was rotated after the backup
	// SecretKeyRetained is set if the target's secret key file remains valid. Otherwise
	// the backup's secret key is in the data directory.
	SecretKeyRetained bool `json:"secret_key_retained,omitempty"`
	ImagesMissing     bool `json:"images_missing,omitempty"` // the registry had images and is now empty
	// MissingAgentBinaries lists the agent binaries that the storage lacks, such as
	// "1.2.3 linux/amd64". The server drops them from their releases when it starts.
	MissingAgentBinaries []string `json:"missing_agent_binaries,omitempty"`
	LostChanges
}

// KeyStatus reports what happened to CA keys that are newer than the backup.
type KeyStatus string

// After a rotation, nodes reject a server that has only the backup's keys.
const (
	KeysRetained KeyStatus = "retained" // the newer keys remain in use
	KeysLost     KeyStatus = "lost"     // the newer keys were missing, corrupt or not verifiably from this fleet
)

// Restore restores the backup read from r. It validates the whole backup before
// changing the target. If the target is not empty, Restore moves its contents
// aside when replace is set and returns [api.Conflict] otherwise.
func (t Target) Restore(
	ctx context.Context, r io.Reader, passphrase string, replace bool,
) (res RestoreResult, err error) {
	existing, tables, err := t.existingData(ctx)
	if err != nil {
		return res, err
	}
	if n := len(existing) + len(tables); n > 0 && !replace {
		return res, api.Errorf(api.Conflict,
			"the restore target is not empty (%s): use --replace to move its contents aside",
			strings.Join(append(existing, tables...)[:min(n, 3)], ", "))
	}
	stagingDir := filepath.Join(t.Dir, unpackingDir)
	if err := os.Mkdir(stagingDir, 0o700); err != nil {
		return res, fmt.Errorf("create staging directory: %w", err)
	}
	defer os.RemoveAll(stagingDir) // no effect once it has been renamed
	if res.Manifest, err = unpack(r, passphrase, stagingDir); err != nil {
		return res, err
	}
	if store.CheckNotLegacy(ctx, "sqlite:"+filepath.Join(stagingDir, DatabaseFile)) != nil {
		return res, api.Errorf(api.Invalid, "the backup was %v", store.ErrLegacySchema).WithCause(store.ErrLegacySchema)
	}
	res.ImagesMissing = res.Manifest.OmittedImages && !registry.HasContent(ctx, t.Storage.Registry)
	res.LostChanges = t.findLostChanges(ctx, res.Manifest, existing, tables)
	var newerKeys *pki.Keys
	newerKeys, res.Keys = t.newerKeys(ctx, res.Manifest, tables, res.LostChanges)
	res.SecretKeyRetained = t.retainsSecretKey()
	if res.Keys == KeysRetained { // the rotation is still in effect
		res.AccessChanges = slices.DeleteFunc(res.AccessChanges, isCARotation)
	}
	if res.Timeline, err = t.prepare(ctx, stagingDir, res.Manifest, newerKeys, &res.LostChanges); err != nil {
		return res, err
	}
	if res.MissingAgentBinaries, err = t.restoreStorage(ctx, stagingDir, replace); err != nil {
		return res, err
	}
	previousDir := PreviousDirPrefix + t.Clock().UTC().Format("20060102-150405-") + res.Timeline[len(res.Timeline)-4:]
	if len(existing) > 0 {
		res.PreviousDir = filepath.Join(t.Dir, previousDir)
		if err := os.Mkdir(filepath.Join(stagingDir, previousDir), 0o700); err != nil {
			return res, fmt.Errorf("create directory for existing files: %w", err)
		}
	}
	if len(tables) > 0 {
		res.PreviousSchema = strings.ReplaceAll(previousDir, "-", "_")
	}
	fault.CrashPoint(string(crashUnpacked))
	return res, t.commit(ctx, stagingDir, res)
}

// existingData lists the files and PostgreSQL tables that a restore would
// replace.
func (t Target) existingData(ctx context.Context) (existing, tables []string, err error) {
	if existing, err = existingFiles(t.Dir); err == nil && t.Postgres != "" {
		tables, err = store.PostgresTables(ctx, t.Postgres)
	}
	return existing, tables, err
}

// prepare verifies the unpacked backup, migrates its database, records the
// restore in it and pauses automatic changes. It returns the restore's unique
// ID, called its timeline.
//
// If newerKeys is not nil, those keys replace the backup's CA and signing keys.
// prepare also sets lost.NodeNames.
func (t Target) prepare(
	ctx context.Context, stagingDir string, m Manifest, newerKeys *pki.Keys, lost *LostChanges,
) (timeline string, err error) {
	path := filepath.Join(stagingDir, DatabaseFile)
	contents, err := store.Inspect(ctx, path)
	if err != nil {
		return "", unpackError(err)
	}
	if contents.Schema != m.Schema {
		return "", unpackError(fmt.Errorf("database schema is %s, but the manifest lists %s", contents.Schema, m.Schema))
	}
	st, err := store.OpenCopy(ctx, path, t.Clock)
	if err != nil {
		return "", err
	}
	authority, err := t.restoreKeys(ctx, st, stagingDir, newerKeys)
	if err != nil {
		return "", errors.Join(err, st.Close())
	}
	log := audit.New(st, authority, filepath.Join(stagingDir, audit.CheckpointFile), slog.Default())
	err = st.Mutate(log.WithAction(ctx, audit.Action{Operation: "beckon restore"}), func(tx *store.Tx) error {
		if err := lost.findNodeNames(tx); err != nil {
			return err
		}
		for _, id := range m.DeletedUploads {
			if err := file.DeleteRecord(tx, id); err != nil {
				return err
			}
		}
		if timeline, err = event.BeginTimeline(tx, m.At); err != nil {
			return err
		}
		if err := auth.EndSessionsAfterRestore(tx); err != nil {
			return err
		}
		if err := membership.DiscardAfterRestore(tx); err != nil {
			return err
		}
		if err := notify.DiscardAfterRestore(tx); err != nil {
			return err
		}
		if err := transfer.DiscardAfterRestore(tx); err != nil {
			return err
		}
		if err := presence.DiscardAfterRestore(tx); err != nil {
			return err
		}
		if err := build.CancelAfterRestore(tx); err != nil {
			return err
		}
		if err := inventory.FreezeAfterRestore(tx); err != nil {
			return err
		}
		if err := fleetpause.Set(tx); err != nil {
			return err
		}
		if err := command.PauseBatchesAfterRestore(tx); err != nil {
			return err
		}
		if err := controller.PauseAfterRestore(tx); err != nil {
			return err
		}
		return command.BumpCursorsAfterRestore(tx)
	})
	return timeline, errors.Join(err, st.Close())
}

// restoreStorage assigns the target's storage to the prepared database, and lists
// the agent binaries that are in the database but missing from the storage.
func (t Target) restoreStorage(ctx context.Context, stagingDir string, replace bool) (names []string, err error) {
	st, err := store.OpenCopy(ctx, filepath.Join(stagingDir, DatabaseFile), t.Clock)
	if err != nil {
		return nil, err
	}
	if err := t.Storage.Restore(ctx, st, stagingDir, replace); err != nil {
		return nil, errors.Join(err, st.Close())
	}
	var all []release.Stored
	err = st.View(ctx, func(tx *store.Tx) error {
		all, err = release.All(tx)
		return err
	})
	if err = errors.Join(err, st.Close()); err != nil {
		return nil, err
	}
	missing, err := release.Missing(ctx, t.Storage.Blobs, all)
	for _, b := range missing {
		names = append(names, b.String())
	}
	return names, err
}

// commit makes the staged restore take effect. The commit point is a rename for
// SQLite and the import transaction for PostgreSQL.
func (t Target) commit(ctx context.Context, stagingDir string, res RestoreResult) error {
	if t.Postgres == "" {
		if err := durableRename(stagingDir, filepath.Join(t.Dir, committedDir)); err != nil {
			return fmt.Errorf("finish the restore: %w", err)
		}
		fault.CrashPoint(string(crashCommitted))
		return Recover(t.Dir, nil)
	}
	path := filepath.Join(t.Dir, pendingDirPrefix+res.Timeline)
	if err := durableRename(stagingDir, path); err != nil {
		return fmt.Errorf("finish the restore: %w", err)
	}
	fault.CrashPoint(string(crashPending))
	src, err := store.OpenUnchecked("sqlite:"+filepath.Join(path, DatabaseFile), t.Clock)
	if err == nil {
		err = errors.Join(store.ImportPostgres(ctx, t.Postgres, src, res.PreviousSchema), src.Close())
	}
	fault.CrashPoint(string(crashImported))
	// The import may have committed despite an error, so let Recover check.
	return errors.Join(err, Recover(t.Dir, TimelineChecker(context.WithoutCancel(ctx), t.Postgres)))
}

// TimelineChecker returns a function for [Recover] that reports whether the
// restore with the given timeline ID committed to the PostgreSQL database at
// url. For a SQLite URL it always reports false.
func TimelineChecker(ctx context.Context, url string) func(timeline string) (bool, error) {
	return func(timeline string) (found bool, err error) {
		if strings.HasPrefix(url, "sqlite:") {
			return false, nil
		}
		names, err := store.PostgresTables(ctx, url)
		if err != nil || !slices.Contains(names, "timelines") {
			return false, err
		}
		st, err := store.OpenUnchecked(url, time.Now)
		if err != nil {
			return false, err
		}
		err = st.View(ctx, func(tx *store.Tx) error {
			found, err = event.HasTimeline(tx, timeline)
			return err
		})
		return found, errors.Join(err, st.Close())
	}
}
