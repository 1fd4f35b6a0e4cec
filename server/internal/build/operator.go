package build

import (
	"context"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// findForOperator is like [Find] but fails if the caller's token is limited to other
// apps.
func findForOperator(tx *store.Tx, id string) (Record, error) {
	r, err := Find(tx, id)
	if err != nil {
		return r, err
	}
	return r, auth.RequireApp(tx.CallerContext(), r.App, id)
}

// Load returns a build for the operator in tx.CallerContext. It includes the builders'
// output and errors only if the operator's token has the deploy scope, because that text
// can reveal build arguments.
func (s *Service) Load(tx *store.Tx, id string) (api.Build, error) {
	r, err := findForOperator(tx, id)
	if err != nil {
		return api.Build{}, err
	}
	return r.toAPI(tx)
}

func (r Record) toAPI(tx *store.Tx) (api.Build, error) {
	mayReadLog := auth.HasScope(tx.CallerContext(), api.GetBuildLog.Scope)
	describe := func(message, detail string) string {
		if mayReadLog && detail != "" {
			return message + ": " + detail
		}
		return message
	}
	b := api.Build{
		ID: r.ID, App: r.App, State: r.State, Message: describe(r.message, r.detail), Commits: r.Commits,
		Revision: r.revision, RolloutID: r.rolloutID, Warnings: r.Warnings,
		CreatedBy: r.CreatedBy, CreatedAt: *store.Time(r.createdAt), EndedAt: store.Time(r.endedAt),
	}
	tasks, err := tasksOf(tx, r.ID)
	if err != nil {
		return b, err
	}
	for _, t := range tasks {
		item := api.BuildTask{
			ID: t.id, Service: t.service, State: t.state, Platform: t.Platform, MirrorOf: t.MirrorOf,
			Strategy: t.strategy, NodeID: t.nodeID, Node: t.node, Reused: t.reused,
			Message: describe(t.message, t.detail), StartedAt: store.Time(t.startedAt), EndedAt: store.Time(t.endedAt),
		}
		if t.reused {
			item.NodeID, item.Node = "", ""
		}
		if t.state == api.BuildSucceeded {
			item.Image = t.image()
		}
		if t.state == api.BuildFailed && mayReadLog {
			if item.FailureLog, err = failureLog(tx, t); err != nil {
				return b, err
			}
		}
		b.Tasks = append(b.Tasks, item)
	}
	return b, nil
}

// Await is like [Service.Load], but first waits up to wait for the build to end.
func (s *Service) Await(ctx context.Context, id string, wait time.Duration) (b api.Build, err error) {
	err = s.cfg.Hub.WaitWhile(ctx, wait, []string{Topic}, func() (bool, error) {
		err := s.cfg.Store.View(context.WithoutCancel(ctx), func(tx *store.Tx) (err error) {
			b, err = s.Load(tx, id)
			return err
		})
		return !b.State.Terminal(), err
	})
	return b, err
}

// Get implements [api.GetBuild].
func (s *Service) Get(ctx context.Context, req api.BuildRequest) (api.Build, error) {
	return s.Await(ctx, req.ID, req.Wait.Duration())
}

// List implements [api.ListBuilds].
func (s *Service) List(ctx context.Context, req api.ListBuildsRequest) (page api.Page[api.Build], err error) {
	if req.App != "" {
		if err := auth.RequireApp(ctx, req.App, req.App); err != nil {
			return page, err
		}
	}
	var filter store.Filter
	filter.Add(`app = ?`, req.App)
	filter.Add(`id < ?`, req.After)
	filter.In(`app`, auth.AllowedApps(ctx))
	clause, args := filter.PageClause(`id DESC`, req.PageLimit())
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		records, err := selectRecords(tx, clause, args...)
		if err != nil {
			return err
		}
		builds := make([]api.Build, len(records))
		for i, r := range records {
			if builds[i], err = r.toAPI(tx); err != nil {
				return err
			}
		}
		page, err = store.Paginate(builds, req.PageLimit(), func(b api.Build) string { return b.ID })
		return err
	})
	return page, err
}

// Cancel implements [api.CancelBuild]. It is idempotent.
func (s *Service) Cancel(ctx context.Context, req api.CancelBuildRequest) (b api.Build, err error) {
	err = idempotency.Mutate(ctx, s.cfg.Store, &b, func(tx *store.Tx) error {
		r, err := findForOperator(tx, req.ID)
		switch {
		case err != nil:
		case !r.State.Terminal():
			err = s.end(tx, r, api.BuildCanceled, "canceled by "+auth.OperatorFrom(ctx).DisplayName())
		case r.State != api.BuildCanceled:
			err = api.Errorf(api.InvalidState, "build %s has already %s", r.ID, r.State)
		}
		if err == nil {
			b, err = s.Load(tx, r.ID)
		}
		return err
	})
	return b, err
}

// CountTasks returns the number of queued and running tasks.
func CountTasks(tx *store.Tx) (map[api.BuildState]int, error) {
	counts := map[api.BuildState]int{api.BuildQueued: 0, api.BuildRunning: 0}
	tasks, err := selectTasks(tx, `WHERE `+isActive+` AND t.ended_at = 0`)
	for _, t := range tasks {
		counts[t.state]++
	}
	return counts, err
}
