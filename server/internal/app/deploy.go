package app

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/ingress"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/trace"
)

// A drafter prepares the content of a new revision. It runs in the transaction that
// stores the revision, so it cannot overwrite a concurrent change. It also runs
// earlier, in the dry run that [Service.previewRelease] performs.
type drafter func(*store.Tx) (draft, error)

// Deploy implements [api.DeployApp].
func (s *Service) Deploy(ctx context.Context, req api.DeployAppRequest) (res api.DeployAppResponse, err error) {
	a, def, err := s.readDefinition(ctx, req.App, req.AppDefinition)
	if err != nil {
		return res, err
	}
	def.FileConflicts = req.FileConflicts
	if def.Git != nil || def.redactedSpec(a).NeedsBuild() {
		return s.deployWithBuild(ctx, req.WriteOptions, BuildRequest{
			App: a.Name, Operator: auth.OperatorFrom(ctx), Trace: trace.FromContext(ctx),
			Definition: def, NoCache: req.NoCache,
			ChangesApp: req.HasSpec() || !req.Placement.IsEmpty() || req.Mirror != nil,
		})
	}
	images, err := s.resolveImages(ctx, def.redactedSpec(a), nil, callerAccess(ctx))
	if err != nil {
		return res, err
	}
	return s.deploy(ctx, req.WriteOptions, s.definitionDrafter(req.App, def, images))
}

// readDefinition returns the app that a deploy or plan refers to, which need not
// exist, and the parsed definition.
func (s *Service) readDefinition(
	ctx context.Context, ref string, in api.AppDefinition,
) (a appRecord, def definition, err error) {
	var stored api.AppSpec
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		a, err = findForChange(tx, ref, in.HasSpec())
		if err == nil && !in.HasSpec() && a.Spec.Source != nil {
			stored, err = s.StoredSpec(tx, a.ID)
		}
		return err
	})
	if err == nil {
		def, err = parseDefinition(ctx, a.Name, in)
	}
	if stored.Source != nil {
		def.Git, def.Reload = stored.Source, true
		if a.specChanged {
			def.warnings = append(def.warnings,
				"the spec is loaded from its repository, so changes that were saved but not deployed are discarded")
		}
	}
	return a, def, err
}

// definitionDrafter returns the drafter for a definition. The caller must resolve the
// images beforehand, because that is too slow to do in the drafter's transaction.
func (s *Service) definitionDrafter(ref string, def definition, images resolvedImages) drafter {
	return func(tx *store.Tx) (draft, error) {
		d, err := s.draftDefinition(tx, ref, def)
		d.fileConflicts = def.FileConflicts
		images.applyTo(&d)
		return d, cmp.Or(err, images.checkTrust(d.Spec))
	}
}

// deploy atomically creates a revision and begins its rollout, then waits up to
// opts.Wait for the rollout to finish or pause.
func (s *Service) deploy(
	ctx context.Context, opts api.WriteOptions, prepare drafter,
) (res api.DeployAppResponse, err error) {
	res, err = s.commitRelease(ctx, opts, prepare)
	if err != nil {
		return api.DeployAppResponse{}, err
	}
	fault.CrashPoint("stored")
	err = s.awaitRollout(ctx, &res, time.Now().Add(opts.Wait.Duration()))
	return res, err
}

// awaitRollout waits until res.Rollout finishes or pauses, or the deadline passes, and
// fills in its state.
func (s *Service) awaitRollout(ctx context.Context, res *api.DeployAppResponse, deadline time.Time) (err error) {
	if _, err := s.controller.Await(ctx, res.Rollout.ID, time.Until(deadline)); err != nil {
		return err
	}
	if err := s.describeRollout(ctx, res); err != nil {
		return err
	}
	// If the deploy has only one node, wait for the result of that node's command even
	// if a newer rollout has superseded this one.
	if wait := time.Until(deadline); wait > 0 && !res.Done() && len(res.Items) == 1 {
		if _, err = s.commands.Await(ctx, []string{res.Items[0].CommandID}, wait); err == nil {
			err = s.describeRollout(ctx, res)
		}
	}
	return err
}

// maxDeployItems limits the deployments in the response to a deploy.
const maxDeployItems = 50

// describeRollout fills in the current state of res.Rollout and its deployments. It
// finishes even if the client has disconnected, because the response is stored for
// retries with the same idempotency key.
func (s *Service) describeRollout(ctx context.Context, res *api.DeployAppResponse) error {
	return s.cfg.Store.View(context.WithoutCancel(ctx), func(tx *store.Tx) error { return s.loadRollout(tx, res) })
}

// loadRollout is like [Service.describeRollout], but in a transaction.
func (s *Service) loadRollout(tx *store.Tx, res *api.DeployAppResponse) (err error) {
	if res.Rollout, err = controller.Describe(tx, res.Rollout.ID); err != nil {
		return err
	}
	sample, err := rollout.Sample(tx, res.Rollout.ID, maxDeployItems)
	items := make([]api.Deployment, len(sample))
	for i := 0; i < len(items) && err == nil; i++ {
		items[i], err = s.getDeployment(tx, sample[i].DeploymentID)
	}
	if err != nil {
		return err
	}
	page, err := store.Paginate(items, maxDeployItems, func(d api.Deployment) string { return d.ID })
	res.Items = page.Items
	return err
}

// createRevision makes a draft the app's spec and latest revision.
func (s *Service) createRevision(tx *store.Tx, d *draft) (r revision.Revision, err error) {
	a := &d.app
	a.Revision, a.specChanged = a.Revision+1, false
	if err := s.save(tx, a, d.Spec); err != nil {
		return r, err
	}
	id := tx.NewID("rev")
	if d.Secrets == nil {
		d.Secrets, err = s.cfg.Secrets.Pin(tx, id, a.Name, d.Spec.SecretSets())
	} else {
		err = s.cfg.Secrets.PinVersions(tx, id, a.Name, d.Secrets)
	}
	if err != nil {
		return r, err
	}
	r = revision.Revision{
		ID: id, AppID: a.ID, App: a.Name, Number: a.Revision, Digests: d.Digests, Secrets: d.Secrets,
		ImageRevisionID: d.imageRevisionID, Restored: d.restoredRevision, FileConflicts: d.fileConflicts,
		Images: d.Images, Platforms: d.platforms, BuildID: d.buildID, Commits: d.commits, BuiltOn: d.builtOn,
		CreatedBy: auth.OperatorFrom(tx.CallerContext()).DisplayName(), CreatedAt: tx.Now,
	}
	if err := s.cfg.Revisions.Create(tx, &r, d.Spec); err != nil {
		return r, err
	}
	if err := s.cfg.checkAckSize(tx, r); err != nil {
		return r, err
	}
	if err := s.claimRoutes(tx, d, r); err != nil {
		return r, err
	}
	auditSpec(tx, fmt.Sprintf("revision %d of %s", r.Number, a.Name), d.Spec, r.Secrets)
	if d.restoredRevision > 0 {
		message := fmt.Sprintf("rolled back %s to revision %d", a.Name, d.restoredRevision)
		err = a.recordEvent(tx, "app_rolled_back", message)
	} else if d.updatesApp {
		err = a.recordEvent(tx, "app_stored", a.Name)
	}
	return r, err
}

// claimRoutes reserves the ingress routes of r for its app, and adds any warnings about
// routes or certificates to d. It fails if another app has a conflicting route.
func (s *Service) claimRoutes(tx *store.Tx, d *draft, r revision.Revision) error {
	routeWarnings, err := s.cfg.Ingress.Claim(tx, r)
	if err != nil {
		return err
	}
	certificateWarnings, err := ingress.CheckCertificates(tx, d.Spec.Routes(r.App))
	d.warnings = slices.Concat(d.warnings, routeWarnings, certificateWarnings)
	return err
}

// queueAndWait runs the request's transaction, which returns the IDs of the
// commands that it queued, and waits up to opts.Wait for them to finish.
func (s *Service) queueAndWait(
	ctx context.Context, opts api.WriteOptions, queue func(*store.Tx) ([]string, error),
) (res api.AppCommands, err error) {
	var ids []string
	err = s.cfg.Store.Mutate(ctx, func(tx *store.Tx) (err error) {
		if ids, err = queue(tx); err != nil {
			return err
		}
		return s.commands.StoreResponse(tx, "", ids)
	})
	if err != nil {
		return res, err
	}
	fault.CrashPoint("stored")
	res.WaitApplied = opts.Wait > 0
	res.Items, err = s.commands.Await(ctx, ids, opts.Wait.Duration())
	return res, err
}
