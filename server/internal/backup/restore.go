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
	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/secret"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Target is where a restore puts a server. Nobody else works with it
// meanwhile: who restores has locked the folder, and settled it.
type Target struct {
	Dir      string // the data folder
	Postgres string // the URL of its database; "" for SQLite in the folder
	Audit    string // an export of the audit that went on after the backup; "" for what is there
	Clock    func() time.Time
}

// RestoreResult says what a restore has done.
type RestoreResult struct {
	Manifest       Manifest  `json:"backup"`
	Timeline       string    `json:"timeline"`
	PreviousDir    string    `json:"aside,omitempty"`        // the folder with what was there
	PreviousSchema string    `json:"aside_schema,omitempty"` // the PostgreSQL schema with what was in the database
	Keys           KeyStatus `json:"keys,omitempty"`         // where they were changed after the backup
	LostChanges
}

// KeyStatus is what became of keys that are newer than the backup.
type KeyStatus string

// The nodes trust only the newest that they have seen: who has those of the backup is a
// stranger to them.
const (
	KeysRetained KeyStatus = "kept" // those that were there stay
	KeysLost     KeyStatus = "lost" // they were not there, or damaged
)

// Restore puts what a backup holds in the place of what is there, which has to be
// nothing unless replace is set; then it is kept aside. All is tried before
// anything is touched.
func (t Target) Restore(ctx context.Context, r io.Reader, passphrase string, replace bool) (res RestoreResult, err error) {
	old, tables, err := t.inTheWay(ctx)
	if err != nil {
		return res, err
	}
	if n := len(old) + len(tables); n > 0 && !replace {
		return res, api.Errorf(api.Conflict, "something is there already (%s): --replace puts it aside", strings.Join(append(old, tables...)[:min(n, 3)], ", "))
	}
	stage := filepath.Join(t.Dir, unpacking)
	if err := os.Mkdir(stage, 0o700); err != nil {
		return res, fmt.Errorf("make a folder to unpack in: %w", err)
	}
	defer os.RemoveAll(stage) // it has another name where all went well
	if res.Manifest, err = unpack(r, passphrase, stage); err != nil {
		return res, err
	}
	res.LostChanges = t.lost(ctx, res.Manifest, old, tables)
	if res.Keys, err = t.keepKeys(stage, res.LostChanges); err != nil {
		return res, err
	}
	if res.Timeline, err = t.prepare(ctx, stage, res.Manifest); err != nil {
		return res, err
	}
	aside := PreviousDirPrefix + t.Clock().UTC().Format("20060102-150405-") + res.Timeline[len(res.Timeline)-4:]
	if len(old) > 0 {
		res.PreviousDir = filepath.Join(t.Dir, aside)
		if err := os.Mkdir(filepath.Join(stage, aside), 0o700); err != nil {
			return res, fmt.Errorf("make a folder for what is there: %w", err)
		}
	}
	if len(tables) > 0 {
		res.PreviousSchema = strings.ReplaceAll(aside, "-", "_")
	}
	fault.At(string(unpacked))
	return res, t.decide(ctx, stage, res)
}

// inTheWay is what is in the folder, and in a database elsewhere.
func (t Target) inTheWay(ctx context.Context) (old, tables []string, err error) {
	if old, err = inTheWay(t.Dir); err == nil && t.Postgres != "" {
		tables, err = store.PostgresTables(ctx, t.Postgres)
	}
	return old, tables, err
}

// keepKeys takes the keys that are there in the place of older ones: since a rotation
// the nodes trust no others.
func (t Target) keepKeys(stage string, l LostChanges) (KeyStatus, error) {
	if !l.rotated() {
		return "", nil
	}
	text, _, err := pki.Read(t.Dir, t.Clock)
	if err != nil || !l.ours {
		return KeysLost, nil
	}
	return KeysRetained, durable.Write(filepath.Join(stage, keys), text, 0o600)
}

// prepare proves what was unpacked, brings it to this version, and begins a
// timeline in it.
func (t Target) prepare(ctx context.Context, stage string, m Manifest) (timeline string, err error) {
	if err := pki.BumpGeneration(stage, t.Clock); err != nil {
		return "", damaged(err)
	}
	authority, err := pki.Load(stage, t.Clock)
	if err != nil {
		return "", damaged(err)
	}
	path := filepath.Join(stage, DatabaseFile)
	contents, err := store.Inspect(ctx, path)
	if err != nil {
		return "", damaged(err)
	}
	if contents.Schema != m.Schema {
		return "", damaged(fmt.Errorf("its database is of %s and not of %s", contents.Schema, m.Schema))
	}
	st, err := store.OpenCopy(ctx, path, t.Clock)
	if err != nil {
		return "", err
	}
	log := audit.New(st, authority, filepath.Join(stage, audit.CheckpointFile), slog.Default())
	err = st.Mutate(log.WithAction(ctx, audit.Action{Call: "beckon restore"}), func(tx *store.Tx) error {
		if _, _, err := secret.VerifyKeys(tx, filepath.Join(stage, SecretKeyFile)); err != nil {
			return damaged(err)
		}
		for _, id := range m.Removed {
			if err := file.DeleteRecord(tx, id); err != nil {
				return err
			}
		}
		if timeline, err = event.BeginTimeline(tx, m.At); err != nil {
			return err
		}
		return command.BumpCursorsAfterRestore(tx)
	})
	return timeline, errors.Join(err, st.Close())
}

// decide makes what is in stage the one that counts: by a rename, or by the commit
// of a database elsewhere.
func (t Target) decide(ctx context.Context, stage string, res RestoreResult) error {
	if t.Postgres == "" {
		if err := step(stage, filepath.Join(t.Dir, decided)); err != nil {
			return fmt.Errorf("finish the restore: %w", err)
		}
		fault.At(string(begun))
		return Recover(t.Dir, nil)
	}
	path := filepath.Join(t.Dir, waiting+res.Timeline)
	if err := step(stage, path); err != nil {
		return fmt.Errorf("finish the restore: %w", err)
	}
	fault.At(string(waits))
	from, err := store.OpenUnchecked("sqlite:"+filepath.Join(path, DatabaseFile), t.Clock)
	if err == nil {
		err = errors.Join(store.ImportPostgres(ctx, t.Postgres, from, res.PreviousSchema), from.Close())
	}
	fault.At(string(filled))
	// Whether it was committed is the database's to say: the answer may be lost.
	return errors.Join(err, Recover(t.Dir, TimelineChecker(context.WithoutCancel(ctx), t.Postgres)))
}

// TimelineChecker asks a PostgreSQL database, of whatever version, for a timeline. Another
// has none.
func TimelineChecker(ctx context.Context, url string) func(timeline string) (bool, error) {
	return func(timeline string) (has bool, err error) {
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
			has, err = event.HasTimeline(tx, timeline)
			return err
		})
		return has, errors.Join(err, st.Close())
	}
}
