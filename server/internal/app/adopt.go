package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Adopt implements [api.AdoptOrphan]. It turns an orphan into a deployment and
// creates its app if necessary.
//
// It returns [api.SpecUnknown] if the node reported no usable spec, and
// [api.NameTaken] if another app has the name. See PROTOCOL.md, "Orphans".
func (s *Service) Adopt(ctx context.Context, req api.AdoptOrphanRequest) (d api.Deployment, err error) {
	err = s.store.Mutate(ctx, func(tx *store.Tx) error {
		o, err := orphan(tx, req.ID)
		if err != nil {
			return err
		}
		if o.Spec == nil {
			return api.Errorf(api.SpecUnknown, "node %s did not report a spec for %s; "+
				"remove the orphan, then create and deploy the app again", o.Node, o.App)
		}
		if err := ownArchive(tx, o.Spec.Archive); err != nil {
			return err
		}
		a, err := parent(tx, o, req.Name)
		if err != nil {
			return err
		}
		if err := takeOver(tx, a, o); err != nil {
			return err
		}
		d, err = deployment(tx, o.ID)
		return err
	})
	return d, err
}

// ownArchive gives an archive that a node names the id that its content has here. So
// no node gets the file of somebody else by naming it.
func ownArchive(tx *store.Tx, a *api.Archive) error {
	if a == nil {
		return nil
	}
	f, err := file.AcquireByDigest(tx, a.SHA256)
	if err == nil {
		a.FileID, a.SizeBytes = f.ID, f.SizeBytes
		return nil
	}
	if !errors.Is(err, api.NotFound) {
		return err
	}
	_, err = file.Acquire(tx, a.FileID)
	if err == nil {
		return api.Errorf(api.SpecUnknown,
			"file %s does not match the checksum that the node reported; remove the orphan", a.FileID)
	}
	return ignoreMissing(err) // what runs needs it no more, and the next deploy says that it is missing
}

// parent is the app of an orphan: the one with its id, or else a new one.
func parent(tx *store.Tx, o api.Orphan, name string) (a api.App, err error) {
	if a, err = appByID(tx, o.AppID); err == nil {
		if name != "" && name != a.Name {
			return a, api.Errorf(api.Invalid, "name: the orphan belongs to the existing app %s; omit the name", a.Name)
		}
		_, err = tx.Exec(`UPDATE apps SET removing = FALSE, revision = CASE WHEN revision < $2 THEN $2 ELSE revision END WHERE id = $1`, a.ID, o.Revision)
		return a, err
	}
	if !errors.Is(err, api.NotFound) {
		return a, err
	}
	a = api.App{ID: o.AppID, Name: cmp.Or(name, o.App)}
	made, err := tx.ExecAffected(`
		INSERT INTO apps (id, name, spec, placement, revision, created_at, updated_at, file_id) VALUES ($1, $2, $3, $4, $5, $6, $6, $7)
		ON CONFLICT (name) DO NOTHING`,
		a.ID, a.Name, store.JSON(o.Spec), store.JSON(api.Placement{Node: o.Node}),
		o.Revision, tx.Now.UnixMilli(), fileOf(*o.Spec))
	if err != nil {
		return a, fmt.Errorf("store app: %w", err)
	}
	if !made {
		return a, api.Errorf(api.NameTaken,
			"an app named %s already exists; adopt the orphan under a different name", a.Name)
	}
	return a, event.Record(tx, api.Event{Kind: "app_stored", AppID: a.ID, Message: a.Name})
}

// takeOver makes a deployment of an orphan. There may be one already, which was over
// when its app was removed.
func takeOver(tx *store.Tx, a api.App, o api.Orphan) error {
	_, err := tx.Exec(`
		INSERT INTO deployments (id, app_id, app, node_id, revision, spec, state, ran, message, command_id, instance, created_at, updated_at, file_id)
		VALUES ($1, $2, $3, $4, $5, $6, $7, TRUE, $8, '', $9, $10, $10, $11)
		ON CONFLICT (id) DO UPDATE SET app = $3, state = $7, ran = TRUE, message = $8, instance = $9, updated_at = $10`,
		o.ID, a.ID, a.Name, o.NodeID, o.Revision, store.JSON(o.Spec), o.State,
		o.Message, store.JSON(o.Instance), tx.Now.UnixMilli(), fileOf(*o.Spec))
	if err != nil {
		return fmt.Errorf("store deployment: %w", err)
	}
	if _, err := tx.Exec(`DELETE FROM orphans WHERE id = $1`, o.ID); err != nil {
		return fmt.Errorf("delete orphan: %w", err)
	}
	return event.Record(tx, api.Event{
		Kind:    "orphan_adopted",
		NodeID:  o.NodeID,
		AppID:   a.ID,
		Subject: o.ID,
		Message: fmt.Sprintf("adopted as revision %d of %s", o.Revision, a.Name),
	})
}
