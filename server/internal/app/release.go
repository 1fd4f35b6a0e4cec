package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// release is a new revision, the nodes that are able to run it, and its predicted
// effect on them.
//
// Choosing the nodes reads the whole fleet, which must not block other writers. A
// deploy therefore previews the revision, plans on a read-only snapshot, and only
// then commits. The rollout rechecks each node before it updates it.
type release struct {
	draft     draft
	revision  revision.Revision
	selection controller.Selection
	plan      api.Plan
	warnings  []string // set when it is committed
}

// createRelease stores a revision. The release has no selection or plan yet.
func (s *Service) createRelease(tx *store.Tx, prepare drafter) (rel release, err error) {
	if rel.draft, err = prepare(tx); err == nil {
		rel.revision, err = s.createRevision(tx, &rel.draft)
	}
	return rel, err
}

// errDryRun rolls back the transaction of a preview.
var errDryRun = errors.New("dry run")

// previewRelease runs createRelease in a transaction that is never committed.
func (s *Service) previewRelease(ctx context.Context, prepare drafter) (rel release, err error) {
	err = s.cfg.Store.Update(store.WithoutHooks(ctx), func(tx *store.Tx) (err error) {
		rel, err = s.createRelease(tx, prepare)
		return cmp.Or(err, errDryRun)
	})
	if !errors.Is(err, errDryRun) {
		return release{}, err
	}
	return rel, nil
}

// planRelease fills in the selection and the plan. It does not write.
func (s *Service) planRelease(tx *store.Tx, rel *release) (err error) {
	a := rel.draft.app
	if rel.selection, err = s.controller.Select(tx, rel.revision, a.Placement); err != nil {
		return err
	}
	for _, id := range rel.selection.Restricted {
		if err := authorizeVolumesAndOrphans(tx, a.Name, id); err != nil {
			return err
		}
	}
	if err := rel.checkMissingImages(tx); err != nil {
		return err
	}
	rel.plan, err = s.buildPlan(tx, rel.draft, rel.selection)
	return err
}

// dryRun returns the release that prepare describes, with its selection and plan.
func (s *Service) dryRun(ctx context.Context, prepare drafter, showValues bool) (release, error) {
	rel, err := s.previewRelease(ctx, prepare)
	if err == nil {
		rel.draft.showValues = showValues
		err = s.cfg.Store.View(ctx, func(tx *store.Tx) error { return s.planRelease(tx, &rel) })
	}
	return rel, err
}

// matches reports whether the selection and plan of other are also valid for rel.
func (rel release) matches(other release) bool {
	inputs := func(d draft) []any {
		return []any{d.Snapshot, d.imageRevisionID, d.app.Revision, d.app.Placement, d.app.Rollout}
	}
	return reflect.DeepEqual(inputs(rel.draft), inputs(other.draft))
}

// commitRelease atomically creates a revision and begins its rollout. Unless the
// request has an idempotency key, only the ID of res.Rollout is set.
func (s *Service) commitRelease(
	ctx context.Context, opts api.WriteOptions, prepare drafter,
) (res api.DeployAppResponse, err error) {
	preview, err := s.previewRelease(ctx, prepare)
	if err != nil {
		return res, err
	}
	if preview.draft.app.Placement.Count == 0 {
		return s.planAndCommit(ctx, opts, prepare, preview)
	}
	// Deploys to a fixed number of nodes run one at a time across all servers, so that
	// each accounts for the capacity that the previous one reserved.
	err = s.cfg.Store.WithLock(ctx, "scheduling", store.LockExclusive, func(ctx context.Context) (err error) {
		res, err = s.planAndCommit(ctx, opts, prepare, preview)
		return err
	})
	return res, err
}

func (s *Service) planAndCommit(
	ctx context.Context, opts api.WriteOptions, prepare drafter, preview release,
) (res api.DeployAppResponse, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error { return s.planRelease(tx, &preview) })
	if err != nil {
		return res, err
	}
	err = idempotency.Mutate(ctx, s.cfg.Store, &res, func(tx *store.Tx) error {
		rel, err := s.createRelease(tx, prepare)
		if err != nil {
			return err
		}
		// If another request has changed the app, plan again in this transaction, during
		// which no other request can change it.
		if rel.matches(preview) {
			rel.selection, rel.plan = preview.selection, preview.plan
		} else if err := s.planRelease(tx, &rel); err != nil {
			return err
		}
		rolloutID, err := s.beginRelease(tx, &rel)
		res = api.DeployAppResponse{
			Revision: rel.revision.Number, RestoredRevision: rel.revision.Restored,
			Rollout: api.Rollout{ID: rolloutID}, Warnings: rel.warnings, WaitApplied: opts.Wait > 0,
		}
		if err != nil || !idempotency.HasKey(tx) {
			return err
		}
		return s.loadRollout(tx, &res)
	})
	return res, err
}

// beginRelease begins the rollout of a planned release and finishes the app's builds:
// it marks the build that produced the release as succeeded and cancels the others.
func (s *Service) beginRelease(tx *store.Tx, rel *release) (rolloutID string, err error) {
	r := rel.revision
	if err := rel.draft.checkImages(); err != nil {
		return "", err
	}
	if rolloutID, err = s.controller.Begin(tx, r, rel.selection, rel.plan.Rollout); err != nil {
		return "", err
	}
	rel.warnings = slices.Clone(rel.plan.Warnings)
	if rel.plan.RemovedCount > 0 {
		rel.warnings = append(rel.warnings, rel.plan.RemovalWarning())
	}
	if rel.draft.completesBuild {
		if err := s.cfg.Builds.AddWarnings(tx, r.BuildID, rel.warnings...); err != nil {
			return "", err
		}
		if err := s.cfg.Builds.Succeed(tx, r.BuildID, r.Number, rolloutID); err != nil {
			return "", err
		}
	}
	canceled, err := s.cancelBuilds(tx, r.App, fmt.Sprintf("superseded by revision %d", r.Number))
	if err != nil {
		return "", err
	}
	rel.warnings = append(rel.warnings, canceled...)
	return rolloutID, pruneRevisions(tx, r.AppID, r.App)
}
