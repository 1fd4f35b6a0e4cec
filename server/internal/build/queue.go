package build

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/mirror"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	// maxUnavailable is how long a task waits while none of its builders is online and
	// healthy.
	maxUnavailable = 10 * time.Minute
	// maxQueued is how long a task waits while all of its builders are busy.
	maxQueued = api.MaxBuildTimeout
	// maxOffline is how long the node of a running task may send no heartbeats.
	maxOffline = 5 * time.Minute
	// timeoutGrace is how long a task may exceed its timeout before the server ends it.
	// Normally the agent reports the timeout first.
	timeoutGrace = 2 * time.Minute
)

// Queue starts build tasks and fails those that are stuck. A task either builds one
// image on a builder node or mirrors (copies) one into the built-in registry. Queue is
// safe for concurrent use.
type Queue struct {
	cfg      Config
	builds   *Service
	commands *command.Service
	copier   *mirror.Copier

	copying sync.WaitGroup

	mu sync.Mutex // held during Reconcile
	// The timers are in memory, so that time in which the server was not running does
	// not count against a task.
	firstSeen        map[string]time.Time          // by task ID
	unavailableSince map[string]time.Time          // by task ID
	copies           map[string]context.CancelFunc // by task ID
}

// NewQueue returns a Queue for the tasks of builds.
func NewQueue(builds *Service, commands *command.Service, copier *mirror.Copier) *Queue {
	return &Queue{
		cfg: builds.cfg, builds: builds, commands: commands, copier: copier,
		firstSeen: map[string]time.Time{}, unavailableSince: map[string]time.Time{},
		copies: map[string]context.CancelFunc{},
	}
}

// Run calls [Queue.Reconcile] after each change, and at the given interval while there
// are tasks. It returns once ctx is done and all mirroring has stopped, and may then be
// called again.
func (q *Queue) Run(ctx context.Context, interval time.Duration) {
	defer q.reset()
	sub := q.cfg.Hub.Subscribe(Topic)
	defer sub.Unsubscribe()
	for {
		var tick <-chan time.Time
		active, err := q.Reconcile(ctx)
		if err != nil && ctx.Err() == nil {
			q.cfg.Log.Error("background job failed; will retry", "job", "run build tasks", "err", err)
		}
		// With several servers, always poll: another server may crash after it
		// commits a change but before it sends the notification.
		if active > 0 || err != nil || q.cfg.Store.Bus().MultiServer() {
			tick = time.After(interval)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick:
		case _, open := <-sub.C():
			if !open {
				return
			}
		}
	}
}

// reset stops all mirroring and timers.
func (q *Queue) reset() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pruneInactiveTasks(nil)
	q.copying.Wait()
}

// Reconcile takes the next step for each task, oldest first, and returns the number of
// tasks that it examined. Mirroring continues in the background until ctx is done.
func (q *Queue) Reconcile(ctx context.Context) (active int, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	var tasks []task
	var now time.Time
	err = q.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		now = tx.Now
		tasks, err = selectTasks(tx, `WHERE `+isActive+` ORDER BY t.id`)
		return err
	})
	if err != nil {
		return 0, err
	}
	q.pruneInactiveTasks(tasks)
	for _, t := range tasks {
		if _, ok := q.firstSeen[t.id]; !ok {
			q.firstSeen[t.id] = now
		}
		if stepErr := q.step(ctx, t, now); stepErr != nil && !errors.Is(stepErr, ErrEnded) {
			err = errors.Join(err, fmt.Errorf("task %s: %w", t.id, stepErr))
		}
	}
	return len(tasks), err
}

// pruneInactiveTasks stops the mirroring and timers of the tasks that are no longer active.
func (q *Queue) pruneInactiveTasks(active []task) {
	ended := func(id string, _ time.Time) bool {
		return !slices.ContainsFunc(active, func(t task) bool { return t.id == id })
	}
	maps.DeleteFunc(q.firstSeen, ended)
	maps.DeleteFunc(q.unavailableSince, ended)
	for id, cancel := range q.copies {
		if _, ok := q.firstSeen[id]; !ok {
			cancel()
			delete(q.copies, id)
		}
	}
}

func (q *Queue) step(ctx context.Context, t task, now time.Time) error {
	switch {
	case t.state.Terminal():
		return q.releaseCommand(ctx, t)
	case t.nodeID != "":
		return q.supervise(ctx, t, now)
	case t.state == api.BuildQueued:
		if reused, err := q.reuse(ctx, t); err != nil || reused {
			return err
		}
	}
	if t.MirrorOf != "" {
		return q.startCopy(ctx, t)
	}
	return q.assign(ctx, t, now)
}

// modify calls fn in a transaction, unless the task has changed since seen was read.
// In that case, the change has already triggered another call to Reconcile. It
// returns [ErrEnded] if the task has ended.
func (q *Queue) modify(ctx context.Context, seen task, fn func(*store.Tx, task) error) error {
	return q.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		t, err := q.builds.lockTask(tx, seen.id)
		if err != nil || t.state != seen.state || t.commandID != seen.commandID {
			return err
		}
		return fn(tx, t)
	})
}

func (q *Queue) fail(ctx context.Context, t task, message string) error {
	return q.modify(ctx, t, func(tx *store.Tx, t task) error { return q.builds.failTask(tx, t, message, "") })
}

// setWaiting records what a queued task is waiting for.
func (q *Queue) setWaiting(ctx context.Context, t task, message string) error {
	if message = sanitize(message); t.message == message {
		return nil
	}
	return q.modify(ctx, t, func(tx *store.Tx, t task) error {
		t.message = message
		if err := errors.Join(t.save(tx), appendLog(tx, t.buildID, t.id, message)); err != nil {
			return err
		}
		return q.builds.refresh(tx, t.buildID)
	})
}

// releaseCommand detaches the command from a task that ended before its command did.
// If the agent has not acknowledged the command, it is canceled. Otherwise, the server
// tells the agent to stop the build when the agent next uploads build logs.
func (q *Queue) releaseCommand(ctx context.Context, t task) error {
	return q.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		detached, err := tx.ExecAffected(`UPDATE build_tasks SET command_id = '' WHERE id = $1 AND command_id = $2`,
			t.id, t.commandID)
		if err != nil || !detached {
			return err
		}
		statuses, err := q.commands.Statuses(tx, []string{t.commandID})
		if err != nil || statuses[0].State == api.Acked {
			return err
		}
		return q.commands.Withdraw(tx, t.commandID)
	})
}

// supervise handles an assigned task whose node is offline or whose build has timed
// out.
func (q *Queue) supervise(ctx context.Context, t task, now time.Time) error {
	var offline, lost bool
	err := q.cfg.Store.View(ctx, func(tx *store.Tx) error {
		nodes, err := q.cfg.Nodes.SchedulerNodes(tx, t.nodeID)
		if len(nodes) > 0 { // otherwise, the node's removal has ended the command
			offline, lost = !nodes[0].Online, nodes[0].OfflineFor >= maxOffline
		}
		return err
	})
	timeout := time.Duration(t.TimeoutS) * time.Second
	switch {
	case err != nil:
		return err
	case t.state == api.BuildQueued && offline:
		return q.modify(ctx, t, func(tx *store.Tx, t task) error { return q.commands.Withdraw(tx, t.commandID) })
	case t.state == api.BuildQueued:
		return nil // the command expires if the node ignores it
	case lost:
		return q.fail(ctx, t, fmt.Sprintf("the build was interrupted: node %s has been offline for %s; "+
			"check the node and deploy again", t.node, maxOffline))
	case now.Sub(time.UnixMilli(t.startedAt)) >= timeout+timeoutGrace && now.Sub(q.firstSeen[t.id]) >= timeoutGrace:
		return q.fail(ctx, t, fmt.Sprintf("the build timed out after %s on node %s; "+
			"raise the limit with --build-timeout or x-beckon.build.timeout", timeout, t.node))
	}
	return nil
}

// assign sends a task to a builder, or leaves it waiting for one.
func (q *Queue) assign(ctx context.Context, t task, now time.Time) error {
	var c choice
	err := q.cfg.Store.View(ctx, func(tx *store.Tx) error {
		last, err := firstTask(tx, `WHERE b.app = $1 AND t.service = $2 AND t.started_at > 0 AND t.node_id <> ''
			ORDER BY t.id DESC`, t.app, t.service)
		if err != nil {
			return err
		}
		candidates, err := q.builds.candidates(tx, t.PlacementNode)
		c = choose(t.taskSpec, last.nodeID, candidates)
		return err
	})
	if err != nil {
		return err
	}
	if c.verdict != unavailable {
		delete(q.unavailableSince, t.id)
	} else if _, ok := q.unavailableSince[t.id]; !ok {
		q.unavailableSince[t.id] = now
	}
	switch {
	case c.verdict == ready:
		return q.dispatch(ctx, t, c.node)
	case c.verdict == impossible:
		return q.fail(ctx, t, c.reason)
	case c.verdict == unavailable && now.Sub(q.unavailableSince[t.id]) >= maxUnavailable:
		return q.fail(ctx, t, fmt.Sprintf("no builder became available within %s: %s", maxUnavailable, c.reason))
	case now.Sub(q.firstSeen[t.id]) >= maxQueued:
		return q.fail(ctx, t, fmt.Sprintf("all builders were busy for %s: %s", maxQueued, c.reason))
	}
	return q.setWaiting(ctx, t, "waiting for a builder: "+c.reason)
}

// dispatch queues the build command of a task. It does nothing if a previous leader
// has taken the chosen slot in the meantime. Two such transactions cannot both commit, because
// queueing a command updates the node's row.
func (q *Queue) dispatch(ctx context.Context, t task, c candidate) error {
	return q.modify(ctx, t, func(tx *store.Tx, t task) error {
		settings, slots, err := loadBuilder(tx, c.ID)
		if err != nil || settings.Enabled != c.settings.Enabled || slices.Contains(slots, c.freeSlot()) {
			return err
		}
		n, nodeErr := node.Find(tx, c.ID)
		r, buildErr := Find(tx, t.buildID)
		if err := errors.Join(nodeErr, buildErr); err != nil {
			return err
		}
		origin := command.Origin{Operator: r.CreatedBy, Trace: t.Trace}
		t.commandID, err = command.EnqueueFor(tx, q.commands, origin, n, api.BuildImage, api.BuildPayload{
			TaskID: t.id, App: t.app, Service: t.service, Platform: t.Platform, Context: t.Context,
			InputSHA256: t.InputSHA256, Slot: c.freeSlot(), TimeoutS: t.TimeoutS, MemBytes: c.memLimit(),
		})
		if rejection, ok := errors.AsType[*api.Error](err); ok {
			return q.builds.failTask(tx, t, rejection.Detail, "")
		}
		if err != nil {
			return err
		}
		t.nodeID, t.onBuilder, t.slot = c.ID, settings.Enabled, c.freeSlot()
		t.message = fmt.Sprintf("waiting for node %s to accept the build", c.Name)
		if err := t.save(tx); err != nil {
			return err
		}
		return q.builds.refresh(tx, t.buildID)
	})
}

// reuse completes a task without building, by reusing the image of the latest task
// with the same cache key. That image must still exist and its base images must be
// unchanged. reuse reports whether it reused an image.
func (q *Queue) reuse(ctx context.Context, t task) (bool, error) {
	if t.cacheKey == "" || t.Rebuild {
		return false, nil
	}
	var earlier task
	err := q.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		// An image must come from a node that is trusted to build it. The node that an app
		// is placed on (PlacementNode) may build the app's image without being a builder, but
		// such an image must not be deployed to other nodes.
		earlier, err = firstTask(tx, `
			WHERE b.app = $1 AND t.service = $2 AND t.input_key = $3 AND t.state = 'succeeded'
				AND (t.node_id = '' OR n.status = 'active' AND (t.on_builder OR t.node_id = $4))
			ORDER BY t.id DESC`, t.app, t.service, t.cacheKey, t.PlacementNode)
		return err
	})
	if err != nil || earlier.id == "" {
		return false, err
	}
	unchanged := map[string]string{earlier.image(): earlier.image()}
	maps.Copy(unchanged, earlier.baseImages)
	for reference, want := range unchanged {
		// On any error, run the task instead, so that it reports the error. Returning the
		// error would retry with no time limit.
		if image, err := q.builds.resolveForBuild(ctx, t.buildID, reference); err != nil || image != want {
			return false, ctx.Err()
		}
	}
	return true, q.modify(ctx, t, func(tx *store.Tx, t task) error {
		t.reused, t.digest, t.strategy = true, earlier.digest, earlier.strategy
		t.nodeID, t.onBuilder, t.baseImages = earlier.nodeID, earlier.onBuilder, earlier.baseImages
		err := appendLog(tx, t.buildID, t.id, "The input is unchanged; reusing the image of build "+earlier.buildID)
		if err != nil {
			return err
		}
		return q.builds.succeedTask(tx, t)
	})
}
