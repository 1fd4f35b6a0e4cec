package build

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/trace"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// Task describes an image to build or, if MirrorOf is set, to mirror.
type Task struct {
	Service string

	Platform string // such as linux/amd64
	Context  api.Archive
	Input    api.BuildInput // Salt is ignored; [Service.AddTasks] generates it
	Timeout  time.Duration  // 0 means [api.DefaultBuildTimeout]
	// ID of the node that the app is placed on by name, or "" if there is none. That
	// node may build the image even if it is not enabled as a builder.
	PlacementNode string
	Trace         trace.Context // of the request that started the build

	MirrorOf  string   // image reference
	Platforms []string // platforms to copy from an index; nil means all
}

// taskSpec is the stored, non-confidential part of a [Task].
type taskSpec struct {
	Platform      string      `json:"platform,omitempty"`
	Context       api.Archive `json:"context,omitzero"`
	InputSHA256   string      `json:"input_sha256,omitempty"`
	TimeoutS      int         `json:"timeout_s,omitempty"`
	PlacementNode string      `json:"own_node,omitempty"`
	Static        bool        `json:"static,omitempty"`  // the builder must offer [api.FeatureStaticSites]
	Rebuild       bool        `json:"rebuild,omitempty"` // do not reuse an earlier image
	MirrorOf      string      `json:"mirror_of,omitempty"`
	Platforms     []string    `json:"platforms,omitempty"`

	Trace trace.Context `json:"trace,omitzero"`
}

func (t Task) spec() taskSpec {
	if t.MirrorOf != "" {
		return taskSpec{MirrorOf: t.MirrorOf, Platforms: slices.Sorted(slices.Values(t.Platforms))}
	}
	if t.Timeout == 0 {
		t.Timeout = api.DefaultBuildTimeout
	}
	settings := t.Input.Settings
	return taskSpec{
		Platform: t.Platform, Context: t.Context, TimeoutS: int(t.Timeout / time.Second),
		PlacementNode: t.PlacementNode,
		Static:        settings.ExplicitStrategy() == api.StrategyStatic, Rebuild: settings.NoCache || settings.Pull,
		Trace: t.Trace,
	}
}

// task is a row of build_tasks. A build task is queued until its node acknowledges
// the command. From its assignment to a node until it ends, it occupies one of the
// node's numbered build slots, which limit the number of concurrent builds.
type task struct {
	taskSpec
	id, buildID, app, service string
	cacheKey                  string // column input_key; see [Service.cacheKey]
	state                     api.BuildState
	message, detail           string
	strategy                  api.BuildStrategy
	nodeID, node              string
	onBuilder                 bool // the node was an enabled builder when it got the task
	slot                      int
	commandID                 string
	baseImages                map[string]string // resolved image by reference
	digest                    string
	reused                    bool
	logOffset                 int64 // number of log lines received from the agent

	createdAt, startedAt, endedAt int64
}

// isActive matches the tasks that are unfinished or have an unfinished command. It
// repeats the expression of a partial index.
const isActive = `(t.ended_at = 0 OR t.command_id <> '')`

func selectTasks(tx *store.Tx, clause string, args ...any) ([]task, error) {
	rows, err := tx.Query(`
		SELECT t.spec, t.id, t.build_id, b.app, t.service, t.input_key, t.state, t.message, t.detail, t.strategy,
			t.node_id, COALESCE(n.name, ''), t.on_builder, t.slot, t.command_id, t.base_images, t.digest,
			t.reused, t.log_offset, t.created_at, t.started_at, t.ended_at
		FROM build_tasks t JOIN builds b ON b.id = t.build_id LEFT JOIN nodes n ON n.id = t.node_id `+clause,
		args...)
	if err != nil {
		return nil, fmt.Errorf("list build tasks: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (t task, err error) {
		err = row.Scan(store.JSON(&t.taskSpec), &t.id, &t.buildID, &t.app, &t.service, &t.cacheKey, &t.state,
			&t.message, &t.detail, &t.strategy, &t.nodeID, &t.node, &t.onBuilder, &t.slot, &t.commandID,
			store.JSON(&t.baseImages), &t.digest, &t.reused, &t.logOffset, &t.createdAt, &t.startedAt, &t.endedAt)
		return t, err
	})
}

func tasksOf(tx *store.Tx, buildID string) ([]task, error) {
	return selectTasks(tx, `WHERE t.build_id = $1 ORDER BY t.id`, buildID)
}

// firstTask returns the first task that clause selects, or the zero task.
func firstTask(tx *store.Tx, clause string, args ...any) (task, error) {
	found, err := selectTasks(tx, clause+` LIMIT 1`, args...)
	if len(found) == 0 {
		return task{}, err
	}
	return found[0], nil
}

// lockTask locks a task's build with [Service.lock] and returns the task. It returns
// [ErrEnded] if the task has ended.
func (s *Service) lockTask(tx *store.Tx, id string) (task, error) {
	t, err := firstTask(tx, `WHERE t.id = $1 AND t.ended_at = 0`, id)
	if err == nil {
		_, err = s.lock(tx, t.buildID)
	}
	return t, err
}

func (t task) save(tx *store.Tx) error {
	_, err := tx.Exec(`
		UPDATE build_tasks SET state = $2, message = $3, detail = $4, strategy = $5, node_id = $6,
			on_builder = $7, slot = $8, command_id = $9, base_images = $10, digest = $11, reused = $12,
			log_offset = $13, started_at = $14, ended_at = $15
		WHERE id = $1`,
		t.id, t.state, sanitize(t.message), sanitize(t.detail), t.strategy, t.nodeID, t.onBuilder, t.slot,
		t.commandID, store.JSON(t.baseImages), t.digest, t.reused, t.logOffset, t.startedAt, t.endedAt)
	if err != nil {
		return fmt.Errorf("update build task: %w", err)
	}
	return nil
}

func (t task) end(tx *store.Tx, state api.BuildState, message string) error {
	t.state, t.message, t.endedAt = state, message, tx.Now.UnixMilli()
	if err := t.save(tx); err != nil {
		return err
	}
	return vault.Delete(tx, vaultID(t.id))
}

func (t task) repository() string {
	if t.MirrorOf != "" {
		return api.MirrorRepository(t.app)
	}
	return api.BuildRepository(t.app)
}

func (t task) image() string { return api.InternalImage(t.repository(), t.digest) }

// title identifies the task in messages about its build.
func (t task) title() string {
	if t.MirrorOf != "" {
		return "service " + t.service
	}
	return fmt.Sprintf("service %s (%s)", t.service, t.Platform)
}

// AddTasks adds all tasks at once to a build at [StageFetch]. The build reaches
// [StageDeploy] once they have succeeded, and fails as soon as one fails.
func (s *Service) AddTasks(tx *store.Tx, id string, tasks []Task) error {
	r, err := s.lock(tx, id)
	if err != nil {
		return err
	}
	if r.Stage != StageFetch {
		return fmt.Errorf("build %s already has its tasks", id)
	}
	for _, t := range tasks {
		if err := s.addTask(tx, id, t); err != nil {
			return err
		}
	}
	s.notify(tx, Topic)
	return s.refresh(tx, id)
}

func (s *Service) addTask(tx *store.Tx, buildID string, t Task) error {
	id, spec := tx.NewID("tsk"), t.spec()
	key, err := s.cacheKey(tx, t)
	if err != nil {
		return err
	}
	if t.MirrorOf == "" {
		if err := retainFile(tx, buildID, t.Context.FileID); err != nil {
			return err
		}
		t.Input.Salt = rand.Text()
		input, err := json.Marshal(t.Input)
		if err != nil {
			return fmt.Errorf("encode build input: %w", err)
		}
		spec.InputSHA256 = fmt.Sprintf("%x", sha256.Sum256(input))
		if err := s.cfg.Vault.Put(tx, vaultID(id), input); err != nil {
			return err
		}
	}
	_, err = tx.Exec(`
		INSERT INTO build_tasks (id, build_id, spec, service, input_key, state, strategy, created_at)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8)`,
		id, buildID, store.JSON(spec), t.Service, key, api.BuildQueued, t.Input.Settings.ExplicitStrategy(),
		tx.Now.UnixMilli())
	if err != nil {
		return fmt.Errorf("create build task: %w", err)
	}
	return nil
}

// cacheKey returns an HMAC of everything that determines a task's image, so that a
// later task with the same key can reuse the image. It returns "" for a task that
// mirrors a tag, because the tag can move.
func (s *Service) cacheKey(tx *store.Tx, t Task) (key string, err error) {
	var content string
	if t.MirrorOf == "" {
		content, err = file.ContentID(tx, t.Context.FileID)
	} else if !strings.Contains(t.MirrorOf, "@") {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	// Ignore NoCache and Pull, so that later builds can reuse the resulting image.
	t.Input.Salt, t.Input.Settings.NoCache, t.Input.Settings.Pull = "", false, false
	input, err := json.Marshal([]any{t.Platform, content, t.Input, t.MirrorOf, t.spec().Platforms})
	if err != nil {
		return "", fmt.Errorf("encode build input: %w", err)
	}
	return s.cfg.Vault.Fingerprint(tx, "build", input)
}

// refresh derives the stage, state and message of an unfinished build from its tasks.
func (s *Service) refresh(tx *store.Tx, id string) error {
	tasks, err := tasksOf(tx, id)
	if err != nil {
		return err
	}
	return s.update(tx, id, func(r *Record) {
		r.Stage, r.State, r.message = StageDeploy, api.BuildRunning, ""
		for _, t := range tasks {
			if !t.state.Terminal() {
				r.Stage = StageTasks
			}
			if t.state == api.BuildQueued && t.message != "" && r.message == "" {
				r.message = t.title() + ": " + t.message
			}
		}
		if len(tasks) > 0 && !slices.ContainsFunc(tasks, func(t task) bool { return t.state != api.BuildQueued }) {
			r.State = api.BuildQueued
		}
	})
}

// startTask marks a task as running.
func (s *Service) startTask(tx *store.Tx, t task, logLine string) error {
	t.state, t.message, t.startedAt = api.BuildRunning, "", tx.Now.UnixMilli()
	if err := t.save(tx); err != nil {
		return err
	}
	if err := appendLog(tx, t.buildID, t.id, logLine); err != nil {
		return err
	}
	return s.refresh(tx, t.buildID)
}

// succeedTask ends a task whose digest is set.
func (s *Service) succeedTask(tx *store.Tx, t task) error {
	if err := t.end(tx, api.BuildSucceeded, ""); err != nil {
		return err
	}
	if err := t.retainImages(tx, t.image()); err != nil {
		return err
	}
	s.notify(tx, Topic)
	return s.refresh(tx, t.buildID)
}

// failTask ends a task and its build. detail is shown only to operators who may read
// the log.
func (s *Service) failTask(tx *store.Tx, t task, message, detail string) error {
	r, err := s.lock(tx, t.buildID)
	if err != nil {
		return err
	}
	t.detail, r.detail = detail, detail
	if err := t.end(tx, api.BuildFailed, message); err != nil {
		return err
	}
	return s.end(tx, r, api.BuildFailed, t.title()+": "+message)
}

// retainImages protects images from garbage collection until the task's build ends.
func (t task) retainImages(tx *store.Tx, images ...string) error {
	return registry.Retain(tx, registry.Owner{ID: t.buildID, App: t.app, Label: "build " + t.buildID}, images...)
}

// Images returns the image of each service that has tasks, as
// beckon.internal/REPOSITORY@DIGEST. For a service that was built for several
// platforms, it creates an index. The build must be at [StageDeploy], and retains the
// images until it ends. Images must not be called in a transaction.
func (s *Service) Images(ctx context.Context, id string) (map[string]string, error) {
	var tasks []task
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		tasks, err = tasksOf(tx, id)
		return err
	})
	if err != nil {
		return nil, err
	}
	images, digests := map[string]string{}, map[string][]string{}
	for _, t := range tasks {
		if t.state != api.BuildSucceeded {
			return nil, fmt.Errorf("task %s is %s and has no image", t.id, t.state)
		}
		images[t.service] = t.image()
		if !slices.Contains(digests[t.service], t.digest) {
			digests[t.service] = append(digests[t.service], t.digest)
		}
	}
	for service, manifests := range digests {
		if len(manifests) > 1 {
			index, err := s.cfg.Registry.PutIndex(ctx, api.BuildRepository(tasks[0].app), manifests)
			if err != nil {
				return nil, err
			}
			images[service] = index.Image()
		}
	}
	return images, s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		if _, err := s.lock(tx, id); err != nil || len(tasks) == 0 {
			return err
		}
		return tasks[0].retainImages(tx, slices.Collect(maps.Values(images))...)
	})
}

// NonBuilderNode returns the ID of the node that built any of a build's images without being
// enabled as a builder, or "" if there is none. Other nodes must not run those images.
func NonBuilderNode(tx *store.Tx, buildID string) (nodeID string, err error) {
	err = tx.QueryRow(`SELECT COALESCE(MAX(node_id), '') FROM build_tasks WHERE build_id = $1 AND NOT on_builder`,
		buildID).Scan(&nodeID)
	if err != nil {
		return "", fmt.Errorf("find the node of a build: %w", err)
	}
	return nodeID, nil
}

// BaseImages returns the base images in the built-in registry that a build's tasks
// used. If a webhook started the build, it also returns the names of the repositories
// that the build was allowed to read because the previous revision used them (see
// [registry.Access.Allow]). It returns nothing if the build does not exist.
func BaseImages(tx *store.Tx, buildID string) (references []string, err error) {
	found, err := selectRecords(tx, `WHERE id = $1`, buildID)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	bases, err := ResolvedBaseImages(tx, buildID)
	references = found[0].access.Repositories
	for _, base := range bases {
		references = append(references, base.Image)
	}
	return references, err
}

// BaseImage is an image in the built-in registry that a task used.
type BaseImage struct {
	Reference string // as the Dockerfile names it
	Image     string // beckon.internal/REPOSITORY@DIGEST
}

// ResolvedBaseImages returns the base images of a build's tasks. A reference appears
// once for each task that used it.
func ResolvedBaseImages(tx *store.Tx, buildID string) (bases []BaseImage, err error) {
	tasks, err := tasksOf(tx, buildID)
	for _, t := range tasks {
		for reference, image := range t.baseImages {
			bases = append(bases, BaseImage{reference, image})
		}
	}
	return bases, err
}
