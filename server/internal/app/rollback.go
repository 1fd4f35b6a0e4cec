package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Rollback implements [api.RollbackApp].
func (s *Service) Rollback(ctx context.Context, req api.RollbackAppRequest) (api.DeployAppResponse, error) {
	prepare, err := s.rollbackDrafter(ctx, req)
	if err != nil {
		return api.DeployAppResponse{}, err
	}
	return s.deploy(ctx, req.WriteOptions, prepare)
}

// rollbackDrafter returns the function that prepares a rollback's new revision. It must
// not be called in a transaction, because it reads the registry.
func (s *Service) rollbackDrafter(ctx context.Context, req api.RollbackAppRequest) (drafter, error) {
	missing, err := s.findMissingImages(ctx, req)
	if err != nil {
		return nil, err
	}
	return func(tx *store.Tx) (draft, error) {
		a, history, err := findWithHistory(tx, req.App)
		if err != nil {
			return draft{}, err
		}
		target, err := rollbackTarget(a, history, req.Revision)
		if err != nil {
			return draft{}, err
		}
		d, err := s.draftRevision(tx, a, target)
		d.restoredRevision, d.fileConflicts = target.Number, req.FileConflicts
		d.setMissingImages(missing)
		if req.Revision == 0 && !history[0].Completed() {
			d.warnings = append(d.warnings, fmt.Sprintf(
				"revision %d has not succeeded; restoring revision %d, the last one that did",
				history[0].Number, target.Number))
		}
		if a.specChanged {
			d.warnings = append(d.warnings, "changes that were saved but not deployed are discarded")
		}
		d.warnings = append(d.warnings, "a rollback does not restore volume data")
		return d, err
	}, nil
}

// findMissingImages returns the images of a rollback's target that the built-in registry
// no longer has, which is the case after a restore onto a new machine.
func (s *Service) findMissingImages(ctx context.Context, req api.RollbackAppRequest) (missing []string, err error) {
	var target revision.Revision
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		a, history, err := findWithHistory(tx, req.App)
		if err == nil {
			target, err = rollbackTarget(a, history, req.Revision)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, image := range target.Images {
		// A registry that fails in another way must not block a rollback.
		if _, err := s.cfg.Registry.Resolve(ctx, image, registry.Access{}); errors.Is(err, api.NotFound) {
			missing = append(missing, image)
		}
	}
	return missing, nil
}

// setMissingImages records which of the draft's services have one of the given images,
// and warns about them.
func (d *draft) setMissingImages(missing []string) {
	for _, name := range d.Spec.ServiceNames() {
		if slices.Contains(missing, d.Images[name]) {
			d.missingImages = append(d.missingImages, name)
			d.warnings = append(d.warnings, d.describeMissingImage(name, "only nodes that still have it can roll back"))
		}
	}
}

func (d draft) describeMissingImage(service, consequence string) string {
	remedy := "push the image again"
	if d.Spec.ProducesImage(service) {
		remedy = "deploy that version again to build or mirror it"
	}
	return fmt.Sprintf("service %s: image %s is no longer in the built-in registry, and %s; "+
		"restore the registry directory, which server backups do not include, or %s",
		service, d.Images[service], consequence, remedy)
}

// checkMissingImages returns [api.NotFound] if an image is missing from the registry and
// none of the selected nodes can have it in its cache.
func (rel release) checkMissingImages(tx *store.Tx) error {
	d := rel.draft
	for _, service := range d.missingImages {
		ids, err := tx.QueryStrings(`
			SELECT DISTINCT d.node_id FROM deployments d JOIN revisions r ON r.id = d.revision_id
			WHERE r.app_id = $1 AND r.images LIKE $2`, d.app.ID, "%"+d.Digests[service]+"%")
		if err != nil {
			return fmt.Errorf("find the nodes of an image: %w", err)
		}
		if !slices.ContainsFunc(rel.selection.Nodes, func(n node.Row) bool { return slices.Contains(ids, n.ID) }) {
			return api.Errorf(api.NotFound, "%s", d.describeMissingImage(service, "no selected node has run it"))
		}
	}
	return nil
}

func rollbackTarget(a appRecord, history revision.History, number int64) (revision.Revision, error) {
	if number == 0 {
		r, ok := history.Previous()
		if !ok {
			return r, api.Errorf(api.NoEarlierRevision,
				"app %s has no earlier revision to restore; see `beckon app history %[1]s`", a.Name)
		}
		return r, nil
	}
	r, ok := history.Number(number)
	if r.Succeeded {
		return r, nil
	}
	reason := "has never run"
	if !ok && number < a.Revision {
		reason = "is no longer retained"
	}
	return r, api.Errorf(api.NoEarlierRevision,
		"revision %d of %s %s; see `beckon app history %[2]s`", number, a.Name, reason)
}

// draftRevision returns a draft with the exact spec, images, files and secret
// versions of an existing revision.
func (s *Service) draftRevision(tx *store.Tx, a appRecord, r revision.Revision) (d draft, err error) {
	d = draft{
		app: a, imageRevisionID: r.ID,
		platforms: r.Platforms, buildID: r.BuildID, commits: r.Commits, builtOn: r.BuiltOn,
	}
	if d.Snapshot, err = s.snapshot(tx, r); err != nil {
		return d, err
	}
	if err := cmp.Or(authorizeChange(tx, a), authorizeSpec(tx, d.Spec)); err != nil {
		return d, err
	}
	if err := d.placeWithDatabases(tx, api.Placement{}); err != nil {
		return d, err
	}
	// An admin may have removed a secret set from the app since this revision.
	if err := s.cfg.Secrets.CheckSets(tx, a.Name, d.Spec.SecretSets()); err != nil {
		return d, err
	}
	for _, name := range d.Spec.SecretSets() {
		if _, pinned := r.Secrets[name]; !pinned {
			return d, secretValuesLost(a.Name, name)
		}
	}
	if d.app.sourceByAdmin { // a non-admin may have chosen this revision's source
		stored, err := s.StoredSpec(tx, a.ID)
		if err != nil {
			return d, err
		}
		d.app.sourceByAdmin = sameSource(stored.Source, d.Spec.Source)
	}
	err = reacquireFiles(tx, a.Name, d.Spec)
	if errors.Is(err, api.FileMissing) { // retry without build contexts, because nothing is rebuilt
		err = reacquireFiles(tx, a.Name, r.ForNodes(d.Spec))
	}
	return d, err
}
