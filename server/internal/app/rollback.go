package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Rollback implements [api.RollbackApp].
func (s *Service) Rollback(ctx context.Context, req api.RollbackAppRequest) (api.DeployAppResponse, error) {
	return s.deploy(ctx, req.WriteOptions, s.rollbackDrafter(req))
}

func (s *Service) rollbackDrafter(req api.RollbackAppRequest) drafter {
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
	}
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
	if d.app.sourceByAdmin { // it may have been someone else who chose the revision's source
		stored, err := s.StoredSpec(tx, a.ID)
		if err != nil {
			return d, err
		}
		d.app.sourceByAdmin = sameSource(stored.Source, d.Spec.Source)
	}
	err = reacquireFiles(tx, a.Name, d.Spec)
	if errors.Is(err, api.FileMissing) { // nothing is built, so a build context may be missing
		err = reacquireFiles(tx, a.Name, r.ForNodes(d.Spec))
	}
	return d, err
}
