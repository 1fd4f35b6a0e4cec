package app

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Rollback implements [api.RollbackApp]. It restores the spec of an earlier
// revision and deploys it as a new revision. It returns [api.NoEarlierRevision]
// unless the earlier revision has run.
func (s *Service) Rollback(ctx context.Context, req api.RollbackAppRequest) (api.DeployAppResponse, error) {
	back := func(tx *store.Tx, ref string) (api.App, error) {
		a, err := find(tx, ref)
		if err != nil {
			return a, err
		}
		err = goBack(tx, &a, req.Revision)
		return a, err
	}
	return s.rollOut(ctx, api.ChangeAppRequest{WriteOptions: req.WriteOptions, App: req.App}, back)
}

// goBack makes a what it was in a revision.
func goBack(tx *store.Tx, a *api.App, revision int64) error {
	revision, spec, err := ranAs(tx, *a, revision)
	if err != nil {
		return err
	}
	a.Spec = spec
	_, err = tx.Exec(`UPDATE apps SET spec = $2, file_id = $3, updated_at = $4 WHERE id = $1`,
		a.ID, store.JSON(spec), fileOf(spec), tx.Now.UnixMilli())
	if err != nil {
		return fmt.Errorf("store app: %w", err)
	}
	return event.Record(tx, api.Event{
		Kind: "app_rolled_back", AppID: a.ID,
		Message: fmt.Sprintf("rolled back %s to revision %d", a.Name, revision),
	})
}

// ranAs finds a revision that has run: the one asked for, or the newest before
// that of the app. Where a number was given twice, as after a restore, it is what was
// deployed from here, and not what was adopted from a node.
func ranAs(tx *store.Tx, a api.App, asked int64) (revision int64, spec api.AppSpec, err error) {
	err = tx.QueryRow(`
		SELECT revision, spec FROM deployments
		WHERE app_id = $1 AND ran AND (revision = $2 OR $2 = 0 AND revision < $3) ORDER BY revision DESC, command_id = '' LIMIT 1`, a.ID, asked, a.Revision).
		Scan(&revision, store.JSON(&spec))
	switch {
	case errors.Is(err, sql.ErrNoRows) && asked > 0:
		return 0, spec, api.Errorf(api.NoEarlierRevision,
			"revision %d of %s has never run; see `beckon app history %[2]s`", asked, a.Name)
	case errors.Is(err, sql.ErrNoRows):
		return 0, spec, api.Errorf(api.NoEarlierRevision, "no revision of %s before %d has ever run", a.Name, a.Revision)
	case err != nil:
		return 0, spec, fmt.Errorf("find revision: %w", err)
	}
	return revision, spec, nil
}
