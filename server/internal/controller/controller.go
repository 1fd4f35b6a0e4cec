// Package controller reconciles nodes with the desired state of their apps. It has
// two jobs. A rollout deploys a new revision in batches. Convergence then
// adds, updates and removes the app as nodes join, reconnect or change, so that
// they run the stable revision. The stable revision is the revision that the last
// completed rollout deployed.
//
// The controller also advances agent upgrades, which package upgrade carries out.
//
// The controller is level-triggered. It plans from a snapshot of the database and
// applies the plan in small transactions that recheck the plan's assumptions. A
// wakeup only reduces latency, so nothing is lost in a crash.
package controller

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/cluster"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/ingress"
	"github.com/beckon-fleet/beckon/server/internal/mesh"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/upgrade"
)

// DefaultRescheduleAfter is the default of [Config.RescheduleAfter].
const DefaultRescheduleAfter = 5 * time.Minute

// Topic is the [nudge.Hub] topic that is notified whenever a rollout or an app's
// deployments may have changed.
const Topic = rollout.Topic

// Config holds the dependencies and settings of a [Controller].
type Config struct {
	Store    *store.Store
	Hub      *nudge.Hub
	Nodes    *node.Service
	Presence *presence.Tracker
	Commands *command.Service
	Ingress  *ingress.Service
	Mesh     *mesh.Service
	Clusters *cluster.Service
	Upgrades *upgrade.Service
	Audit    *audit.Service
	Log      *slog.Logger

	// RescheduleAfter is how long a node must be offline, counting only server
	// uptime, before its apps move to other nodes. It applies only to stateless apps
	// that run on a fixed number of nodes ([api.Placement.Count]).
	RescheduleAfter time.Duration
	// ReportTimeout applies after the server is restored from a backup. The backup may
	// be out of date, so the controller waits for each node to report which apps it
	// runs. If the backup lists no apps on a node, the controller stops waiting once the
	// node has been connected for ReportTimeout. For other nodes, there is no timeout.
	ReportTimeout time.Duration
}

// Controller runs rollouts and convergence, and implements their endpoints. It is
// safe for concurrent use.
type Controller struct{ cfg Config }

// New returns a Controller. It acts in the background only during [Controller.Run].
func New(cfg Config) *Controller {
	cfg.RescheduleAfter = cmp.Or(cfg.RescheduleAfter, DefaultRescheduleAfter)
	return &Controller{cfg: cfg}
}

// Wake schedules a reconciliation. Call it after a change has been committed.
func (c *Controller) Wake() { c.cfg.Hub.Nudge(Topic) }

// Reconcile converges every app and advances every rollout once, without waiting
// for nodes.
func (c *Controller) Reconcile(ctx context.Context) error {
	_, convergeErr := c.converge(ctx)
	_, err := c.advance(ctx)
	return errors.Join(convergeErr, err)
}

const (
	// coalesceDelay is the minimum time between passes.
	coalesceDelay = 20 * time.Millisecond
	// healthPollInterval is how often a batch is checked during its minimum healthy time.
	healthPollInterval = 500 * time.Millisecond
	// cooldownPerNode is the pause after convergence for each node examined.
	// It limits convergence to a few percent of a core in a fleet of any size.
	cooldownPerNode = 500 * time.Microsecond
	// resyncFactor sets the resync period, after which convergence runs even if no
	// change was detected. The period is this multiple of the interval passed to
	// Run or of the cooldown, whichever is longer.
	resyncFactor = 6
)

// Run reconciles after each wakeup until ctx is done. Once per interval, it also
// checks the event log for changes, such as a node that joined or went offline.
func (c *Controller) Run(ctx context.Context, interval time.Duration) {
	sub := c.cfg.Hub.Subscribe(Topic)
	defer sub.Unsubscribe()
	tick := time.NewTicker(interval)
	defer tick.Stop()
	var (
		dirty               = true // convergence has not seen the latest change
		lastEvent           string
		cooldownEnd, resync time.Time // earliest and latest time of the next convergence
		requeue             = time.After(0)
	)
	for {
		select {
		case <-ctx.Done():
			return
		case <-requeue:
		case <-sub.C():
			dirty = true
		case <-tick.C:
			newest := c.newestEvent(ctx)
			if newest == lastEvent && time.Now().Before(resync) {
				continue
			}
			dirty, lastEvent = true, newest
		}
		if dirty && !time.Now().Before(cooldownEnd) {
			examined, err := c.converge(ctx)
			c.logFailure(ctx, err)
			cooldown := time.Duration(examined) * cooldownPerNode
			dirty, cooldownEnd = false, time.Now().Add(cooldown)
			resync = time.Now().Add(resyncFactor * max(interval, cooldown))
		}
		poll, err := c.advance(ctx)
		c.logFailure(ctx, err)
		if poll || dirty {
			requeue = time.After(min(healthPollInterval, interval))
		}
		select {
		case <-ctx.Done():
		case <-time.After(coalesceDelay):
		}
	}
}

func (c *Controller) newestEvent(ctx context.Context) (id string) {
	c.logFailure(ctx, c.cfg.Store.View(ctx, func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT COALESCE(MAX(id), '') FROM events`).Scan(&id)
	}))
	return id
}

func (c *Controller) logFailure(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		c.cfg.Log.Error("background job failed; will retry", "job", "reconcile apps", "err", err)
	}
}

// advance steps each running rollout as far as it can go. It reports whether the
// health of any rollout's current batch is still unconfirmed and must be polled.
func (c *Controller) advance(ctx context.Context) (poll bool, err error) {
	if err := c.cfg.Presence.Sync(ctx); err != nil {
		return false, err
	}
	var ids []string
	err = c.cfg.Store.View(ctx, func(tx *store.Tx) error {
		open, err := rollout.ListOpen(tx)
		for _, r := range open {
			due, waiting, dueErr := rollout.Due(tx, r)
			if poll, err = poll || waiting, errors.Join(err, dueErr); due {
				ids = append(ids, r.ID)
			}
		}
		return err
	})
	for _, id := range ids {
		err = errors.Join(err, c.advanceRollout(ctx, id))
	}
	return poll, err
}

func (c *Controller) advanceRollout(ctx context.Context, id string) error {
	for {
		changed, err := c.step(ctx, id)
		if err != nil || !changed {
			return err
		}
		fault.CrashPoint("rollout advanced")
		c.Wake()
	}
}

// step takes one step of a rollout. A pause or rollback commits together with an
// audit entry.
func (c *Controller) step(ctx context.Context, id string) (changed bool, err error) {
	var action audit.Action
	err = c.cfg.Store.Mutate(c.cfg.Audit.WithOptionalAction(ctx, &action), func(tx *store.Tx) (err error) {
		action = audit.Action{}
		r, err := rollout.Get(tx, id)
		if err != nil {
			return err
		}
		if changed, err = rollout.Step(tx, id, c.driverFor(r)); err != nil || !changed {
			return err
		}
		r, err = rollout.Get(tx, id)
		switch r.State {
		case api.RolloutPaused:
			action = audit.Action{Operation: "automatic pause", Target: cmp.Or(r.Subject, r.ID)}
		case api.RolloutRolledBack:
			action = audit.Action{Operation: "automatic rollback", Target: r.Subject}
		}
		return err
	})
	return changed, err
}
