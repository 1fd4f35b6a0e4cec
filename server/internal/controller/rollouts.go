package controller

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// A rolloutDriver carries out one kind of rollout, including operators' requests
// to change it.
type rolloutDriver interface {
	rollout.Driver
	// Resume continues a paused rollout, if the caller may do so.
	Resume(tx *store.Tx, r *rollout.Rollout, skipFailed bool) error
	// Cancel withdraws the tasks of a canceled rollout that have not begun.
	Cancel(tx *store.Tx, r rollout.Rollout) error
	// DescribeProgress completes the description of a node that is being updated.
	DescribeProgress(tx *store.Tx, n *api.RolloutNode) error
}

func (c *Controller) driverFor(r rollout.Rollout) rolloutDriver {
	if r.Kind == api.RolloutOfAgent {
		return c.cfg.Upgrades.Driver()
	}
	return driver{c}
}

// authorizeApp returns the app with the given ID or name, if the caller may use it.
func authorizeApp(tx *store.Tx, ref string) (appRow, error) {
	a, err := findApp(tx, ref)
	err = cmp.Or(err, auth.RequireApp(tx.CallerContext(), cmp.Or(a.name, ref), ref))
	if err == nil && a.id == "" {
		err = api.Errorf(api.NotFound, "app %q not found; see `beckon app list`", ref)
	}
	return a, err
}

// findRollout returns the rollout with the given ID or the latest one of an app,
// if the caller may use it.
func findRollout(tx *store.Tx, ref string) (rollout.Rollout, error) {
	r, err := rollout.Get(tx, ref)
	if err == nil && r.ID == "" {
		var a appRow
		if a, err = findApp(tx, ref); err == nil {
			r, err = rollout.Latest(tx, a.id)
		}
	}
	app := r.Subject // empty for an agent rollout, which app-limited tokens may not use
	if r.ID == "" {
		app = ref
	}
	err = cmp.Or(err, auth.RequireApp(tx.CallerContext(), app, ref))
	if err == nil && r.ID == "" {
		err = api.Errorf(api.NotFound, "no rollout found for %q; see `beckon rollout list`", ref)
	}
	return r, err
}

// Describe returns the API representation of the rollout with the given ID.
func Describe(tx *store.Tx, id string) (api.Rollout, error) {
	r, err := findRollout(tx, id)
	if err != nil {
		return api.Rollout{}, err
	}
	return r.Describe(tx)
}

// ListRollouts implements [api.ListRollouts].
func (c *Controller) ListRollouts(
	ctx context.Context, req api.ListRolloutsRequest,
) (page api.Page[api.Rollout], err error) {
	err = c.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		var filter store.Filter
		filter.In("subject", auth.AllowedApps(ctx))
		filter.Add("state = ?", string(req.State))
		filter.Add("kind = ?", string(req.Kind))
		if req.App != "" {
			a, err := authorizeApp(tx, req.App)
			if err != nil {
				return err
			}
			filter.Add("subject_id = ?", a.id)
		}
		page, err = rollout.List(tx, filter, req.PageRequest)
		return err
	})
	return page, err
}

// GetRollout implements [api.GetRollout].
func (c *Controller) GetRollout(ctx context.Context, req api.RolloutRequest) (res api.Rollout, err error) {
	id, err := c.Await(ctx, req.Rollout, req.Wait.Duration())
	if err != nil {
		return res, err
	}
	err = c.cfg.Store.View(ctx, func(tx *store.Tx) error {
		res, err = Describe(tx, id)
		return err
	})
	return res, err
}

// Await waits until a rollout is no longer running, wait elapses, ctx is done or
// the server shuts down. ref is a rollout ID or an app. It returns the rollout's ID.
func (c *Controller) Await(ctx context.Context, ref string, wait time.Duration) (id string, err error) {
	sub := c.cfg.Hub.Subscribe(Topic)
	defer sub.Unsubscribe()
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		var r rollout.Rollout
		err := c.cfg.Store.View(context.WithoutCancel(ctx), func(tx *store.Tx) (err error) {
			r, err = findRollout(tx, cmp.Or(id, ref))
			return err
		})
		if id = r.ID; err != nil || r.State != api.RolloutRunning {
			return id, err
		}
		admission.ReleaseSlot(ctx)
		select {
		case <-ctx.Done():
			return id, nil
		case _, open := <-sub.C():
			if !open {
				return id, nil
			}
		}
	}
}

// ListRolloutNodes implements [api.ListRolloutNodes].
func (c *Controller) ListRolloutNodes(
	ctx context.Context, req api.ListRolloutNodesRequest,
) (page api.Page[api.RolloutNode], err error) {
	err = c.cfg.Store.View(ctx, func(tx *store.Tx) error {
		r, err := findRollout(tx, req.Rollout)
		if err != nil {
			return err
		}
		items, err := r.Nodes(tx, req.State, req.PageRequest)
		for i, n := range items {
			if err == nil && n.State == api.RolloutNodeUpdating {
				err = c.driverFor(r).DescribeProgress(tx, &items[i])
			}
		}
		if err == nil {
			page, err = store.Paginate(items, req.PageLimit(), func(n api.RolloutNode) string { return n.NodeID })
		}
		return err
	})
	return page, err
}

// DescribeProgress implements [rolloutDriver].
func (c driver) DescribeProgress(tx *store.Tx, n *api.RolloutNode) error {
	d, err := deployment.Get(tx, n.DeploymentID)
	if n.Message = d.Message; err != nil || !d.NodeOffline {
		return err
	}
	presence, err := c.cfg.Nodes.DescribePresence(tx, n.NodeID)
	n.Message = "waiting for " + presence
	return err
}

// transition calls fn to move an unfinished rollout to a state. It does nothing if the
// rollout is already in that state, unless a restore paused it. Otherwise, it
// returns [api.RolloutFinished] for a rollout that has finished.
func (c *Controller) transition(
	ctx context.Context, ref string, to api.RolloutState, fn func(*store.Tx, *rollout.Rollout) error,
) (res api.Rollout, err error) {
	err = idempotency.Mutate(ctx, c.cfg.Store, &res, func(tx *store.Tx) error {
		r, err := findRollout(tx, ref)
		switch {
		case err != nil || r.State == to && !r.PausedByRestore():
		case !r.Open():
			hint := "deploy or roll back"
			if r.Kind == api.RolloutOfAgent {
				hint = "run `beckon node upgrade`"
			}
			err = api.Errorf(api.RolloutFinished,
				"the rollout of %s has already finished (%s); %s to start another", r.Title(), r.State, hint)
		default:
			tx.AfterCommit(c.Wake)
			err = fn(tx, &r)
		}
		if err == nil {
			res, err = Describe(tx, r.ID)
		}
		return err
	})
	return res, err
}

// PauseRollout implements [api.PauseRollout].
func (c *Controller) PauseRollout(ctx context.Context, req api.ChangeRolloutRequest) (api.Rollout, error) {
	return c.transition(ctx, req.Rollout, api.RolloutPaused, func(tx *store.Tx, r *rollout.Rollout) error {
		return r.SetState(tx, api.RolloutPaused, rollout.PausedByOperator)
	})
}

// ResumeRollout implements [api.ResumeRollout].
func (c *Controller) ResumeRollout(ctx context.Context, req api.ResumeRolloutRequest) (api.Rollout, error) {
	return c.transition(ctx, req.Rollout, api.RolloutRunning, func(tx *store.Tx, r *rollout.Rollout) error {
		return c.driverFor(*r).Resume(tx, r, req.SkipFailed)
	})
}

// Resume implements [rolloutDriver].
func (c driver) Resume(tx *store.Tx, r *rollout.Rollout, skipFailed bool) error {
	d, err := loadDesired(tx, r.SubjectID)
	if err != nil {
		return err
	}
	deployedWithHostAccess, err := deployment.AnyHostAccess(tx, d.id)
	switch hostAccess := d.next.revision.HostAccess || deployedWithHostAccess; {
	case err != nil:
		return err
	case hostAccess && !auth.HasScope(tx.CallerContext(), api.ScopeAdmin):
		return api.Errorf(api.InsufficientScope,
			"app %s has host access; use a token with the admin scope", d.name)
	case d.fleetPaused && r.Restored:
		return api.Errorf(api.Invalid, "the rollout was restored from a backup and may be out of date; "+
			"review `beckon fleet diff` and run `beckon fleet resume`, or deploy the app again")
	}
	if err := r.Resume(tx, skipFailed); err != nil {
		return err
	}
	return c.takeFirstStep(tx, *r)
}

// CancelRollout implements [api.CancelRollout].
func (c *Controller) CancelRollout(ctx context.Context, req api.ChangeRolloutRequest) (api.Rollout, error) {
	return c.transition(ctx, req.Rollout, api.RolloutCanceled, func(tx *store.Tx, r *rollout.Rollout) error {
		if err := r.SetState(tx, api.RolloutCanceled, "canceled by an operator"); err != nil {
			return err
		}
		return c.driverFor(*r).Cancel(tx, *r)
	})
}

// Cancel implements [rolloutDriver]. It cancels the unacknowledged deploys of at
// most [rollout.NodesPerStep] nodes. The controller's convergence loop cancels any
// others later.
func (c driver) Cancel(tx *store.Tx, r rollout.Rollout) error {
	updating, err := r.Nodes(tx, api.RolloutNodeUpdating, api.PageRequest{Limit: rollout.NodesPerStep})
	for i := 0; i < len(updating) && err == nil; i++ {
		err = c.cancelUnackedDeploy(tx, updating[i].DeploymentID, api.RolloutNodeSkipped)
	}
	return err
}

// AnnotateStatus updates an app's status to reflect its latest rollout and any
// placement drift, neither of which can be derived from its deployments.
func AnnotateStatus(tx *store.Tx, a *api.App, drift string) error {
	r, err := rollout.Latest(tx, a.ID)
	if r.RollbackOf > 0 && r.RollbackOf == a.Revision && r.State == api.RolloutCompleted {
		// The latest revision was rolled back. If it became unhealthy only after it
		// started, no deployment failed, so FallbackRevision may not be set yet.
		a.Status.FallbackRevision = cmp.Or(a.Status.FallbackRevision, r.Version)
	}
	switch s := &a.Status; {
	case r.State == api.RolloutRunning:
		if s.State != api.AppDeploying {
			s.State, s.Message = api.AppDeploying, cmp.Or(s.Message, r.Message)
		}
	case r.State == api.RolloutPaused:
		name := fmt.Sprintf("rollout of revision %d", r.Version)
		if r.RollbackOf > 0 {
			name = fmt.Sprintf("rollback of revision %d", r.RollbackOf)
		}
		s.Message = fmt.Sprintf("the %s is paused: %s; see `beckon rollout status %s`", name, r.Message, a.Name)
	case r.RollbackOf == a.Revision && r.RollbackOf > 0 && r.State != api.RolloutCompleted:
		unfinished := fmt.Sprintf("the rollback of revision %d did not complete (%s)", r.RollbackOf, r.State)
		s.Message = strings.TrimSuffix(unfinished+"; "+cmp.Or(s.Message, drift), "; ")
	case s.Message != "" || drift != "":
		s.Message = cmp.Or(s.Message, drift)
	case r.RollbackOf == a.Revision && r.RollbackOf > 0:
		s.Message = fmt.Sprintf("revision %d was rolled back to revision %d", r.RollbackOf, r.Version)
	case r.Version == a.Revision && r.State == api.RolloutCanceled:
		s.Message = fmt.Sprintf("the rollout of revision %d was canceled", r.Version)
	}
	return err
}
