// Package build stores builds with their tasks and logs, and runs the tasks: on
// builder nodes or, for mirroring, on the server. Package pipeline creates the tasks
// and deploys their images. See PROTOCOL.md, "Builds".
//
// [Service] owns the records and serves the endpoints. [Queue] starts tasks and
// enforces their time limits.
package build

import (
	"cmp"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/image"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// Topic is the hub topic that is notified when a build is created, changes its
// stage or ends, and when a task ends. A build's ID is the topic for all of its
// changes, including new log lines.
const Topic = "builds"

// ErrEnded is returned by an attempt to change a build that has ended or was deleted.
var ErrEnded = errors.New("the build has ended")

// Limits on the text stored with a build.
const (
	maxMessageBytes = 4096
	maxWarnings     = 50
)

// Config holds the dependencies of a [Service].
type Config struct {
	Store    *store.Store
	Hub      *nudge.Hub
	Vault    *vault.Vault
	Nodes    *node.Service
	Files    *file.Service
	Images   *image.Service
	Registry *registry.Service
	Log      *slog.Logger
}

// Service stores builds and observes their commands. It is safe for concurrent use.
type Service struct {
	cfg Config

	mu     sync.Mutex
	totals map[api.BuildState]Total
}

// New returns a Service.
func New(cfg Config) *Service {
	return &Service{cfg: cfg, totals: map[api.BuildState]Total{
		api.BuildSucceeded: {}, api.BuildFailed: {}, api.BuildCanceled: {},
	}}
}

// Stage is the step that an unfinished build has reached.
type Stage string

// Stages, in order.
const (
	StageFetch  Stage = "fetch"  // the build has no tasks yet
	StageTasks  Stage = "tasks"  // some tasks are unfinished
	StageDeploy Stage = "deploy" // all tasks have succeeded
)

// Record is a stored build, without its tasks.
type Record struct {
	ID, App   string
	Stage     Stage
	State     api.BuildState
	CreatedBy string
	Commits   []api.GitCommit
	Warnings  []string

	access             registry.Access
	message, detail    string
	revision           int64
	rolloutID          string
	logLines           int64
	createdAt, endedAt int64
}

const recordColumns = `id, app, stage, state, created_by, image_access, commits, warnings, message, detail,
	revision, rollout_id, log_lines, created_at, ended_at`

func scanRecord(row store.Scanner) (r Record, err error) {
	err = row.Scan(&r.ID, &r.App, &r.Stage, &r.State, &r.CreatedBy, store.JSON(&r.access),
		store.JSON(&r.Commits), store.JSON(&r.Warnings), &r.message, &r.detail,
		&r.revision, &r.rolloutID, &r.logLines, &r.createdAt, &r.endedAt)
	return r, err
}

func selectRecords(tx *store.Tx, clause string, args ...any) ([]Record, error) {
	rows, err := tx.Query(`SELECT `+recordColumns+` FROM builds `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("list builds: %w", err)
	}
	return store.Collect(rows, scanRecord)
}

// Find returns the build with the given ID, or [api.NotFound].
func Find(tx *store.Tx, id string) (Record, error) {
	found, err := selectRecords(tx, `WHERE id = $1`, id)
	if err != nil {
		return Record{}, err
	}
	if len(found) == 0 {
		return Record{}, api.Errorf(api.NotFound, "build %q not found; see `beckon build list`", api.Truncate(id, 64))
	}
	return found[0], nil
}

// Unfinished returns the builds that have not ended, sorted by app. An app has at
// most one.
func Unfinished(tx *store.Tx) ([]Record, error) {
	return selectRecords(tx, `WHERE ended_at = 0 ORDER BY app`)
}

// lock returns an unfinished build, or [ErrEnded]. Every change to a build or its
// tasks must call lock first, so that concurrent changes conflict. Waiting requests
// are notified after the commit.
func (s *Service) lock(tx *store.Tx, id string) (Record, error) {
	r, err := scanRecord(tx.QueryRow(`
		UPDATE builds SET state = state WHERE id = $1 AND ended_at = 0 RETURNING `+recordColumns, id))
	if errors.Is(err, sql.ErrNoRows) {
		return r, ErrEnded
	}
	if err != nil {
		return r, fmt.Errorf("lock build: %w", err)
	}
	s.notify(tx, id)
	return r, nil
}

func (s *Service) notify(tx *store.Tx, topic string) {
	tx.AfterCommit(func() { s.cfg.Hub.Nudge(topic) })
}

// update applies fn to an unfinished build and stores the result.
func (s *Service) update(tx *store.Tx, id string, fn func(*Record)) error {
	r, err := s.lock(tx, id)
	if err != nil {
		return err
	}
	fn(&r)
	return r.save(tx)
}

func (r Record) save(tx *store.Tx) error {
	_, err := tx.Exec(`
		UPDATE builds SET stage = $2, state = $3, commits = $4, warnings = $5, message = $6, detail = $7,
			revision = $8, rollout_id = $9, ended_at = $10
		WHERE id = $1`,
		r.ID, r.Stage, r.State, store.JSON(r.Commits), store.JSON(r.Warnings), sanitize(r.message),
		sanitize(r.detail), r.revision, r.rolloutID, r.endedAt)
	if err != nil {
		return fmt.Errorf("update build: %w", err)
	}
	return nil
}

// sanitize makes a message printable and truncates it, because it may contain text
// from a node or a git repository.
func sanitize(message string) string { return api.Truncate(api.Printable(message), maxMessageBytes) }

// vaultID returns the vault ID of a build's request or a task's input.
func vaultID(id string) string { return "build/" + id }

// Params describes a new build.
type Params struct {
	App       string // app name
	CreatedBy string // see [api.Build.CreatedBy]
	// The repositories in the built-in registry whose images may serve as base images.
	Access registry.Access
	// The encoded deploy request, which this package does not interpret. It is stored
	// encrypted until the build ends. See [Service.Request].
	Request []byte
	// IDs of the uploads to retain until the build ends.
	Files    []string
	Warnings []string
}

// Create stores a queued build at [StageFetch] and returns its ID. It cancels the
// app's unfinished build.
func (s *Service) Create(tx *store.Tx, p Params) (id string, err error) {
	id = tx.NewID("bld")
	if _, err := s.CancelUnfinished(tx, p.App, "superseded by build "+id); err != nil {
		return "", err
	}
	_, err = tx.Exec(`
		INSERT INTO builds (id, app, state, stage, warnings, image_access, created_by, created_at)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8)`,
		id, p.App, api.BuildQueued, StageFetch, store.JSON(mergeWarnings(nil, p.Warnings)),
		store.JSON(p.Access), p.CreatedBy, tx.Now.UnixMilli())
	if err != nil {
		return "", fmt.Errorf("create build: %w", err)
	}
	if err := s.SetRequest(tx, id, p.Request, p.Files); err != nil {
		return "", err
	}
	s.notify(tx, Topic)
	return id, event.Record(tx, api.Event{Kind: "build_created", App: p.App, Subject: id})
}

// Request returns the encoded deploy request of a build, or [ErrEnded].
func (s *Service) Request(tx *store.Tx, id string) ([]byte, error) {
	request, err := s.cfg.Vault.Get(tx, vaultID(id))
	if errors.Is(err, vault.ErrNotFound) {
		return nil, ErrEnded
	}
	return request, err
}

// SetRequest replaces the deploy request of a build, and adds files to the uploads
// that are retained until the build ends. It returns [api.NotFound] if an upload does
// not exist.
func (s *Service) SetRequest(tx *store.Tx, id string, request []byte, files []string) error {
	if _, err := s.lock(tx, id); err != nil {
		return err
	}
	for _, fileID := range files {
		if err := retainFile(tx, id, fileID); err != nil {
			return err
		}
	}
	return s.cfg.Vault.Put(tx, vaultID(id), request)
}

// SetMessage records what the server is doing for a build, and marks it as running.
func (s *Service) SetMessage(tx *store.Tx, id, message string) error {
	return s.update(tx, id, func(r *Record) { r.State, r.message = api.BuildRunning, message })
}

// SetCommits records the commits that a build fetched.
func (s *Service) SetCommits(tx *store.Tx, id string, commits []api.GitCommit) error {
	return s.update(tx, id, func(r *Record) { r.Commits = commits })
}

// AddWarnings adds the warnings that a build does not have yet, up to a total of 50.
func (s *Service) AddWarnings(tx *store.Tx, id string, warnings ...string) error {
	return s.update(tx, id, func(r *Record) { r.Warnings = mergeWarnings(r.Warnings, warnings) })
}

func mergeWarnings(all, more []string) []string {
	for _, warning := range more {
		if warning = sanitize(warning); len(all) < maxWarnings && !slices.Contains(all, warning) {
			all = append(all, warning)
		}
	}
	return all
}

// Succeed marks a build as succeeded. Call it in the transaction that creates the
// build's app revision. It returns [ErrEnded] if the build was canceled, and tx must
// then be rolled back.
func (s *Service) Succeed(tx *store.Tx, id string, revision int64, rolloutID string) error {
	r, err := s.lock(tx, id)
	if err != nil {
		return err
	}
	r.revision, r.rolloutID = revision, rolloutID
	return s.end(tx, r, api.BuildSucceeded, "")
}

// Fail ends a build with an error message, which any operator may read. detail may be
// empty, and is shown only to operators who may read the log.
func (s *Service) Fail(tx *store.Tx, id, message, detail string) error {
	r, err := s.lock(tx, id)
	if err != nil {
		return err
	}
	r.detail = detail
	return s.end(tx, r, api.BuildFailed, message)
}

// CancelUnfinished cancels the unfinished build of the named app, if there is one,
// and returns the IDs of the builds that it canceled.
func (s *Service) CancelUnfinished(tx *store.Tx, app, reason string) (ids []string, err error) {
	unfinished, err := selectRecords(tx, `WHERE app = $1 AND ended_at = 0`, app)
	if err != nil {
		return nil, err
	}
	for _, r := range unfinished {
		if err := s.end(tx, r, api.BuildCanceled, reason); err != nil {
			return nil, err
		}
		ids = append(ids, r.ID)
	}
	return ids, nil
}

// end is like [endBuild], and also notifies subscribers and updates the totals.
func (s *Service) end(tx *store.Tx, r Record, state api.BuildState, message string) error {
	s.notify(tx, r.ID)
	s.notify(tx, Topic)
	tx.AfterCommit(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		total := s.totals[state]
		s.totals[state] = Total{total.Count + 1, total.Duration + max(0, tx.Now.Sub(time.UnixMilli(r.createdAt)))}
	})
	return endBuild(tx, r, state, message)
}

// endBuild gives a build its final state, cancels its unfinished tasks, and releases
// its confidential input, uploads and images.
func endBuild(tx *store.Tx, r Record, state api.BuildState, message string) error {
	tasks, err := selectTasks(tx, `WHERE t.build_id = $1 AND t.ended_at = 0`, r.ID)
	if err != nil {
		return err
	}
	for _, t := range tasks {
		if err := t.end(tx, api.BuildCanceled, "the build ended before this task finished"); err != nil {
			return err
		}
	}
	r.State, r.message, r.endedAt = state, message, tx.Now.UnixMilli()
	if err := r.save(tx); err != nil {
		return err
	}
	if _, err := tx.Exec(`DELETE FROM build_files WHERE build_id = $1`, r.ID); err != nil {
		return fmt.Errorf("release build files: %w", err)
	}
	if err := vault.Delete(tx, vaultID(r.ID)); err != nil {
		return err
	}
	if err := registry.Release(tx, r.ID); err != nil {
		return err
	}
	return event.Record(tx, api.Event{
		Kind: "build_" + string(state), App: r.App, Subject: r.ID,
		Message: api.Truncate(cmp.Or(sanitize(message), fmt.Sprintf("revision %d", r.revision)), 500),
	})
}

// CancelAfterRestore cancels the unfinished builds in a restored database. They may
// have ended since the backup, and a newer revision may be running.
func CancelAfterRestore(tx *store.Tx) error {
	unfinished, err := Unfinished(tx)
	if err != nil {
		return err
	}
	for _, r := range unfinished {
		err := endBuild(tx, r, api.BuildCanceled, "the server was restored from a backup; deploy again")
		if err != nil {
			return err
		}
	}
	return nil
}

// Total summarizes the builds that ended in one state.
type Total struct {
	Count    int
	Duration time.Duration // from creation to end
}

// Totals returns the count and total duration of the builds that this server process
// has ended, by final state.
func (s *Service) Totals() map[api.BuildState]Total {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.totals)
}
