package app

import (
	"context"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/redact"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// queryTimeout bounds a read-only request to a runtime.
	queryTimeout = 20 * time.Second
	// bestEffortTimeout bounds a request whose response is not essential.
	bestEffortTimeout = 5 * time.Second
	// cleanupRetryDelay is the time between attempts to clean up after a deploy or
	// removal.
	cleanupRetryDelay = 10 * time.Second
)

// A worker owns the desired state and the instances of one app.
type worker struct {
	m      *Manager
	name   string
	log    *slog.Logger
	wakeup loop.Signal // restarts the background loop after a command

	// lock is held while either a command or the background loop reconciles the
	// app. It guards observer and suspended.
	lock      chan struct{}
	observer  observer
	suspended []string // names of the replicas that Manager.Suspend stopped

	routing routing

	interruptMu sync.Mutex
	commands    int                // number of commands that hold or are waiting for w.lock
	interrupt   context.CancelFunc // makes the background loop release w.lock

	writeMu sync.Mutex // serializes changes to w.desired
	unsaved bool       // w.desired has changes that are not in the store

	desired    atomic.Pointer[desired.App]
	masker     atomic.Pointer[redact.Masker]
	preparing  atomic.Bool // a deploy is downloading files, which must not be pruned
	snapshot   atomic.Pointer[snapshot]
	progress   atomic.Pointer[api.DeploymentReport] // nil unless deploying
	generation atomic.Int64                         // Manager.generation after the last operation
}

func newWorker(m *Manager, name string, state desired.App) *worker {
	w := &worker{
		m: m, name: name, log: m.cfg.Log.With("app", name), wakeup: loop.NewSignal(),
		lock: make(chan struct{}, 1), observer: newObserver(m.cfg), interrupt: func() {},
	}
	w.desired.Store(&state)
	w.snapshot.Store(&snapshot{})
	w.updateMasker()
	w.routing.endpoints = map[endpointKey]upstream.Endpoint{}
	m.cfg.Ingress.SetRoutes(name, w.currentRoutes(), w.aliasBackends()...)
	return w
}

// run reconciles the app between commands until ctx is done.
func (w *worker) run(ctx context.Context) {
	for ; ctx.Err() == nil; w.wakeup.Wait(ctx, forever) {
		runCtx, cancel := context.WithCancel(ctx)
		w.interruptMu.Lock()
		idle := w.commands == 0
		w.interrupt = cancel
		w.interruptMu.Unlock()
		if idle {
			w.lock <- struct{}{}
			w.reconcile(runCtx)
			<-w.lock
		}
		cancel()
	}
	select {
	case w.lock <- struct{}{}:
		w.observer.reset()
		<-w.lock
	case <-time.After(bestEffortTimeout): // a stuck command must not block shutdown
	}
}

// reconcile finishes any interrupted operation and then repairs drift. It
// returns when ctx is done or there is nothing left to manage.
func (w *worker) reconcile(ctx context.Context) {
	for ctx.Err() == nil && w.state().Managed() {
		if rev := w.state().Pending; rev != nil {
			w.log.Info("resuming interrupted deploy", "revision", rev.Number)
			_ = w.rollOut(ctx) // the outcome is logged and stored
			continue
		}
		err := w.watch(ctx)
		if err == nil {
			err = w.cleanUp(ctx)
		}
		if err != nil && ctx.Err() == nil {
			w.log.Error("failed to clean up; will retry", "err", w.sanitize(err.Error()))
			retry.Sleep(ctx, cleanupRetryDelay)
		}
	}
}

// acquire interrupts the background loop and gives a command exclusive control
// of the app until it calls release.
func (w *worker) acquire(ctx context.Context) (release func(), err error) {
	addCommands := func(n int) {
		w.interruptMu.Lock()
		defer w.interruptMu.Unlock()
		w.commands += n
		w.interrupt()
		w.wakeup.Notify()
	}
	addCommands(1)
	select {
	case w.lock <- struct{}{}:
	case <-ctx.Done():
		addCommands(-1)
		return nil, ctx.Err()
	}
	w.observer.resetReadinessTimeouts()
	return func() {
		w.rescan()
		<-w.lock
		addCommands(-1)
	}, nil
}

// rescan marks the cached lists of the app's instances and volumes as stale and
// triggers a new scan of each runtime.
func (w *worker) rescan() {
	w.generation.Store(w.m.generation.Add(1))
	for _, scanner := range w.m.scanners {
		scanner.wakeup.Notify()
	}
}

// state returns the desired state, which must not be modified.
func (w *worker) state() desired.App { return *w.desired.Load() }

// commit durably changes the desired state. On failure nothing changes.
func (w *worker) commit(change func(*desired.App)) error {
	w.writeMu.Lock()
	defer w.writeMu.Unlock()
	next := w.state().Clone()
	change(&next)
	if err := w.m.cfg.Store.Put(w.name, next); err != nil {
		return err
	}
	w.unsaved = false
	w.desired.Store(&next)
	return nil
}

// commitBestEffort is like commit, but applies the change even if it cannot be
// saved, so that a full disk does not prevent a repair. Later calls retry the
// write.
func (w *worker) commitBestEffort(change func(*desired.App)) (saved bool) {
	w.writeMu.Lock()
	defer w.writeMu.Unlock()
	next := w.state().Clone()
	change(&next)
	if !w.unsaved && reflect.DeepEqual(next, w.state()) {
		return true
	}
	err := w.m.cfg.Store.Put(w.name, next)
	if err != nil && !w.unsaved {
		w.log.Error("failed to save app state; will retry", "err", err)
	}
	w.unsaved = err != nil
	w.desired.Store(&next)
	return err == nil
}

// deleteState deletes the desired state and its secrets.
func (w *worker) deleteState() error {
	w.writeMu.Lock()
	defer w.writeMu.Unlock()
	if err := w.m.cfg.Store.Delete(w.name); err != nil {
		return err
	}
	w.unsaved = false
	w.desired.Store(&desired.App{})
	return nil
}

func (w *worker) updateMasker() { w.masker.Store(newMasker(w.state().Revisions()...)) }

func newMasker(revisions ...*desired.Revision) *redact.Masker {
	var values []string
	for _, rev := range revisions {
		values = append(values, rev.SecretValues()...)
	}
	return redact.New(values...)
}

func (w *worker) runtime(name api.Runtime) workload.Runtime { return w.m.cfg.Runtimes[name] }

// list returns the app's instances. wanted is the runtime of a revision that is
// about to be deployed, if any.
func (w *worker) list(ctx context.Context, wanted api.Runtime) (all []workload.Instance, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	state := w.state()
	if !state.Managed() {
		return w.discover(ctx, wanted)
	}
	for _, name := range state.Runtimes {
		instances, err := w.runtime(name).List(ctx, w.name)
		if err != nil {
			return nil, err
		}
		all = append(all, instances...)
	}
	return all, nil
}

// discover searches every runtime for instances of an app for which the agent has no
// desired state. A broken Docker engine is not an error for an app that runs as
// processes.
func (w *worker) discover(ctx context.Context, wanted api.Runtime) ([]workload.Instance, error) {
	processes, err := w.runtime(api.RuntimeProcess).List(ctx, w.name)
	if err != nil {
		return nil, err
	}
	optional := wanted == api.RuntimeProcess || len(processes) > 0
	if optional {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, bestEffortTimeout)
		defer cancel()
	}
	containers, err := w.runtime(api.RuntimeDocker).List(ctx, w.name)
	if err = w.m.ignoreUnusedDocker(err); err != nil && optional {
		w.log.Warn("failed to check whether the app also has containers", "err", err)
		return processes, nil
	}
	return append(processes, containers...), err
}

// addRuntimes returns names plus the runtimes of instances, without duplicates.
func addRuntimes(names []api.Runtime, instances []workload.Instance) []api.Runtime {
	names = slices.Clone(names)
	for _, inst := range instances {
		names = append(names, inst.Runtime)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// reportWarning logs a warning and sends it to the server as an event.
func (w *worker) reportWarning(kind, message string) {
	message = w.sanitize(message)
	w.log.Warn(message, "event", kind)
	w.m.cfg.Events.Record(kind, "app "+w.name+": "+message)
}
