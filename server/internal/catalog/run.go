package catalog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backupschedule"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
)

const (
	// scanInterval is how often backup storage is compared with the records.
	scanInterval = time.Hour
	// scanRetryDelay replaces scanInterval after a failure.
	scanRetryDelay = time.Minute
)

// Run does the background work for backups until ctx is done. It calls
// [Service.Reconcile] and [Service.ProcessServerBackups] after each change and at
// least once per interval, and scans backup storage every hour.
func (s *Service) Run(ctx context.Context, interval time.Duration) {
	var wg sync.WaitGroup
	wg.Go(func() { s.loop(ctx, interval, s.Reconcile) })
	wg.Go(func() { s.loop(ctx, interval, s.ProcessServerBackups) })
	wg.Go(func() {
		for delay := time.Duration(0); sleep(ctx, delay); {
			delay = scanInterval
			if err := s.ScanStorage(ctx); err != nil && ctx.Err() == nil {
				s.cfg.Log.Error("failed to scan backup storage; will retry", "err", err)
				delay = scanRetryDelay
			}
		}
	})
	wg.Wait()
}

func (s *Service) loop(ctx context.Context, interval time.Duration, run func(context.Context) error) {
	s.cfg.Hub.RunOnChange(ctx, interval, []string{topic, transfer.StoredTopic}, func() {
		if err := run(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Log.Error("background backup work failed; will retry", "err", err)
		}
	})
}

// sleep waits for d and reports whether it did so before ctx was done.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// A job is one kind of background work.
type job struct {
	name string
	// deletes is set if the job deletes data, so it does not run while the fleet
	// is paused.
	deletes bool
	// list returns the keys of the objects that may need work.
	list func(*store.Tx) ([]string, error)
	// plan returns the work for one object, or nil. It only reads.
	plan func(tx *store.Tx, key string) (*task, error)
}

// A task makes changes in the transaction in which it was planned.
type task struct {
	run func() error
	// fail, if set, records that run returned a permanent API error, for example
	// because the node's tier is too low. The changes of run have been rolled back.
	fail func(reason string) error
}

// Reconcile does all work that is due, except for reading and writing backups of
// the server. Several servers may call it concurrently.
func (s *Service) Reconcile(ctx context.Context) error {
	paused, err := fleetpause.Active(ctx, s.cfg.Store)
	if err != nil {
		return err
	}
	for _, j := range []job{
		{"run schedule", false, dueSchedules, s.planSchedule},
		{"copy backup", false, unfinishedCopies, s.planCopy},
		{"continue operation", false, waitingRestores, s.planRestore},
		{"verify backup", false, dueVerifications, s.planVerification},
		{"apply retention to", true, backupschedule.SubjectsOverLimit, planRetention},
		{"delete copy of backup", true, deletedWithCopies, s.planCopyDeletion},
		{"delete backups on node", true, nodesToPrune, s.planPrune},
		{"remove record of backup", true, oldTombstones, planTombstoneRemoval},
	} {
		if !j.deletes || !paused {
			err = errors.Join(err, s.runJob(ctx, j))
		}
	}
	return err
}

// runJob plans on a read-only snapshot, so that it writes only if there is work.
// One object's failure does not hold up the others.
func (s *Service) runJob(ctx context.Context, j job) error {
	var due []string
	var errs []error
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		due, errs = nil, nil
		keys, err := j.list(tx)
		for _, key := range keys {
			if t, err := j.plan(tx, key); err != nil {
				errs = append(errs, fmt.Errorf("%s %s: %w", j.name, key, err))
			} else if t != nil {
				due = append(due, key)
			}
		}
		return err
	})
	for _, key := range due {
		if err := s.runTask(ctx, j, key); err != nil {
			errs = append(errs, fmt.Errorf("%s %s: %w", j.name, key, err))
		}
	}
	return errors.Join(append(errs, err)...)
}

// runTask runs j's task for one object, and calls the task's fail function in a second
// transaction if it fails permanently. Each transaction plans the task again, because
// the state may have changed.
func (s *Service) runTask(ctx context.Context, j job, key string) error {
	apply := func(fn func(*task) error) error {
		return s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
			t, err := j.plan(tx, key)
			if err != nil || t == nil {
				return err
			}
			return fn(t)
		})
	}
	err := apply(func(t *task) error { return t.run() })
	refusal, ok := errors.AsType[*api.Error](err)
	if !ok || errors.Is(err, api.Unavailable) || errors.Is(err, api.StorageFull) {
		return err
	}
	return apply(func(t *task) error {
		if t.fail == nil {
			return refusal
		}
		return t.fail(refusal.Detail)
	})
}
