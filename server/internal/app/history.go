package app

import (
	"cmp"
	"context"
	"errors"
	"strconv"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/compose"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/plan"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func findWithHistory(tx *store.Tx, ref string) (appRecord, revision.History, error) {
	a, err := findApp(tx, ref)
	if err != nil {
		return a, nil, err
	}
	history, err := revision.List(tx, a.ID)
	return a, history, err
}

func findRevision(a appRecord, history revision.History, number int64) (revision.Revision, error) {
	r, ok := history.Number(number)
	switch {
	case len(history) == 0:
		return r, api.Errorf(api.NotFound, "app %s has no revisions; deploy it first", a.Name)
	case !ok:
		return r, api.Errorf(api.NotFound,
			"revision %d of %s not found; see `beckon app history %[2]s`", number, a.Name)
	}
	return r, nil
}

func (s *Service) snapshot(tx *store.Tx, r revision.Revision) (plan.Snapshot, error) {
	spec, err := s.cfg.Revisions.Spec(tx, r.ID)
	return plan.Snapshot{Spec: spec, Digests: r.Digests, Images: r.Images, Secrets: r.Secrets}, err
}

// ListRevisions implements [api.ListRevisions].
func (s *Service) ListRevisions(
	ctx context.Context, req api.ListRevisionsRequest,
) (page api.Page[api.Revision], err error) {
	after, err := strconv.ParseInt(req.After, 10, 64)
	if req.After != "" && err != nil {
		return page, api.Errorf(api.Invalid, "after must be a revision number, not %q", req.After)
	}
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		_, history, err := findWithHistory(tx, req.App)
		if err != nil {
			return err
		}
		items := []api.Revision{}
		for _, r := range history {
			if req.After != "" && r.Number >= after {
				continue
			}
			item, err := describeRevision(tx, r)
			if err != nil {
				return err
			}
			items = append(items, item)
		}
		page, err = store.Paginate(items, req.PageLimit(), func(r api.Revision) string {
			return strconv.FormatInt(r.Number, 10)
		})
		return err
	})
	return page, err
}

func describeRevision(tx *store.Tx, r revision.Revision) (api.Revision, error) {
	item := api.Revision{
		Number: r.Number, Secrets: r.Secrets, RestoredRevision: r.Restored, Succeeded: r.Succeeded,
		CreatedBy: r.CreatedBy, CreatedAt: r.CreatedAt, BuildID: r.BuildID, Commits: r.Commits,
		Images: map[string]string{}, Deployments: map[string]int{},
	}
	snapshot := plan.Snapshot{Spec: r.Redacted, Digests: r.Digests, Images: r.Images}
	for name := range r.Redacted.Services {
		if image := snapshot.Image(name); image != "" {
			item.Images[name] = image
		}
	}
	counts, err := deployment.CountForRevision(tx, r.ID)
	for state, n := range counts {
		item.Deployments[string(state)] = n
	}
	return item, err
}

// Export implements [api.ExportApp].
func (s *Service) Export(ctx context.Context, req api.ExportAppRequest) (res api.AppExport, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		a, history, err := findWithHistory(tx, req.App)
		if err != nil {
			return err
		}
		specOwnerID := a.ID
		if req.Revision != 0 {
			r, err := findRevision(a, history, req.Revision)
			if err != nil {
				return err
			}
			specOwnerID = r.ID
		}
		spec, err := s.cfg.Revisions.Spec(tx, specOwnerID)
		if err := cmp.Or(err, authorizeChange(tx, a), authorizeSpec(tx, spec)); err != nil {
			return err
		}
		for key := range spec.SecretFiles {
			spec.SecretFiles[key] = api.InlineFile{KeepExisting: true}
		}
		if req.Format != "compose" {
			res = api.AppExport{Spec: &spec, Placement: a.Placement, Rollout: a.Rollout}
			return nil
		}
		document, err := compose.Export(a.Name, spec, a.Placement, a.Rollout)
		res = api.AppExport{Compose: string(document), Placement: a.Placement, Rollout: a.Rollout}
		return err
	})
	return res, err
}

// Diff implements [api.DiffApp]. By default, the oldest retained revision is
// compared with an empty app, which is reported as revision 0.
func (s *Service) Diff(ctx context.Context, req api.DiffAppRequest) (res api.AppDiff, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		a, history, err := findWithHistory(tx, req.App)
		if err != nil {
			return err
		}
		res.To = cmp.Or(req.To, a.Revision)
		previous, _ := history.Newest(func(r revision.Revision) bool { return r.Number < res.To })
		res.From = cmp.Or(req.From, previous.Number)
		scope := api.ScopeDeploy
		var snapshots [2]plan.Snapshot
		for i, number := range []int64{res.From, res.To} {
			if i == 0 && number == 0 {
				continue
			}
			r, err := findRevision(a, history, number)
			if err != nil {
				return err
			}
			if a.HostAccess || r.HostAccess {
				scope = api.ScopeAdmin
			}
			if snapshots[i], err = s.snapshot(tx, r); err != nil {
				return err
			}
		}
		res.Changes = plan.Diff(snapshots[0], snapshots[1], auth.HasScope(ctx, scope))
		return nil
	})
	return res, err
}

func pruneRevisions(tx *store.Tx, appID, appName string) error {
	inUse, err := deployment.RevisionsInUse(tx, appName)
	if err != nil {
		return err
	}
	stable, err := rollout.LastCompleted(tx, appID)
	if err != nil {
		return err
	}
	return revision.Prune(tx, appID, append(inUse, stable.VersionID))
}

// Prune deletes the revisions and specs that are no longer retained, and the
// finished rollouts and deployments that exceed the retention limits.
func (s *Service) Prune(ctx context.Context, retention store.Retention) error {
	var apps []appRecord
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		apps, err = queryAppsWithStatus(tx, `
			WHERE id IN (SELECT app_id FROM revisions GROUP BY app_id HAVING COUNT(*) > $1)`,
			api.RetainedRevisions)
		return err
	})
	for _, a := range apps {
		err = errors.Join(err, s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
			return pruneRevisions(tx, a.ID, a.Name)
		}))
	}
	err = errors.Join(err, s.cfg.Store.Update(ctx, revision.PruneRawSpecs))
	err = errors.Join(err, rollout.Prune(ctx, s.cfg.Store, retention, api.RolloutOfApp,
		`o.version_id IN (SELECT id FROM revisions)`))
	return errors.Join(err, deployment.Prune(ctx, s.cfg.Store, retention))
}
