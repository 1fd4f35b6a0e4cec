package app

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
	"github.com/beckon-fleet/beckon/server/internal/volume"
)

// Delete implements [api.DeleteApp]. With req.Volumes, it also accepts the name
// of a removed app that still has volumes. It also cancels the first build of an
// app that does not exist yet.
func (s *Service) Delete(ctx context.Context, req api.DeleteAppRequest) (api.AppCommands, error) {
	var warnings []string
	res, err := s.commands.RunOperation(ctx, req.Wait, func(tx *store.Tx) (op command.Operation, err error) {
		a, err := findAppOrPlaceholder(tx, req.App)
		if err := cmp.Or(err, authorizeChange(tx, a)); err != nil {
			return op, err
		}
		nodes, err := removalNodes(tx, a, req.Volumes)
		if err != nil {
			return op, err
		}
		if a.ID == "" && len(nodes) == 0 {
			if builds, err := unfinishedBuilds(tx, a.Name); err != nil || len(builds) == 0 {
				return op, cmp.Or(err, appNotFound(req.App))
			}
		}
		for _, n := range nodes {
			if err := authorizeVolumesAndOrphans(tx, a.Name, n.ID); err != nil {
				return op, err
			}
		}
		// Agents find the app by name, so a removed app gets a placeholder ID.
		p := api.RemovePayload{AppID: cmp.Or(a.ID, tx.NewID("app")), App: a.Name, Volumes: req.Volumes}
		return command.Operation{
			Kind: api.Remove, Payload: p, Nodes: nodes,
			Commit: func(tx *store.Tx) (err error) {
				if warnings, err = s.cancelBuilds(tx, a.Name, "the app was removed"); err != nil {
					return err
				}
				return s.markForRemoval(tx, a, req.Volumes)
			},
		}, nil
	})
	res.Warnings = warnings
	return res, err
}

// markForRemoval records that an app is being removed. It returns [api.Conflict] if
// the app has changed since a was read, because the removal was authorized for that
// state of the app.
func (s *Service) markForRemoval(tx *store.Tx, a appRecord, withVolumes bool) error {
	var changed bool
	err := tx.QueryRow(`
		SELECT COUNT(*) > 0 FROM apps WHERE name = $1 AND (id <> $2 OR revision <> $3 OR updated_at <> $4)`,
		a.Name, a.ID, a.Revision, a.UpdatedAt.UnixMilli()).Scan(&changed)
	if err != nil {
		return fmt.Errorf("check for changes to the app: %w", err)
	}
	if changed {
		return api.Errorf(api.Conflict, "app %s changed while its removal was being prepared; try again", a.Name)
	}
	if withVolumes {
		tx.AddAuditNote("delete all volumes of " + a.Name)
	}
	_, err = tx.Exec(`
		UPDATE apps SET removing = TRUE, remove_volumes = $2, removal_restored = FALSE WHERE id = $1`,
		a.ID, withVolumes)
	if err != nil {
		return fmt.Errorf("mark app for removal: %w", err)
	}
	if err := s.cfg.Builds.DeleteApp(tx, a.Name); err != nil {
		return err
	}
	s.cfg.wakeController(tx)
	if err := controller.Suspend(tx, a.ID, api.RolloutCanceled, "the app was removed"); err != nil {
		return err
	}
	return finishRemoval(tx, a.Name)
}

// removalNodes returns the active nodes that may have something to remove.
func removalNodes(tx *store.Tx, a appRecord, withVolumes bool) ([]node.Row, error) {
	deployed, err := servicesByNode(tx, a.Name)
	if err != nil {
		return nil, err
	}
	ids, minRevision := slices.Collect(maps.Keys(deployed)), a.Revision
	if withVolumes {
		holders, err := volume.Nodes(tx, a.Name)
		if err != nil {
			return nil, err
		}
		// Any past deploy may have created volumes that are not yet reported.
		ids, minRevision = append(ids, holders...), 0
	}
	started, err := deployment.StartedNodes(tx, a.ID, minRevision)
	if err != nil {
		return nil, err
	}
	return loadNodes(tx, append(ids, started...))
}

// setRemovalStatus sets the status of an app that is being removed. If its
// commands have failed or expired, the message states that they will be retried.
func setRemovalStatus(tx *store.Tx, a *api.App) error {
	var inProgress bool
	err := tx.QueryRow(`
		SELECT COUNT(*) > 0 FROM commands
		WHERE app_id = $1 AND state IN ('queued', 'delivered', 'acked')`, a.ID).Scan(&inProgress)
	if err == nil && !inProgress {
		inProgress, err = command.OperationPending(tx, a.Name)
	}
	if err != nil {
		return fmt.Errorf("check for unfinished commands: %w", err)
	}
	a.Status.State = api.AppRemoving
	if !inProgress {
		a.Status.Message = fmt.Sprintf(
			"removal did not finish and will be retried; see `beckon app placement %s`", a.Name)
	}
	return nil
}

// finishRemoval deletes an app that is being removed once no active node has it.
// Its deployments remain as history.
func finishRemoval(tx *store.Tx, appName string) error {
	// Writing the row serializes the results of different nodes. Otherwise the
	// last two nodes to finish could each see the other as unfinished.
	var a appRecord
	err := tx.QueryRow(`UPDATE apps SET removing = TRUE WHERE name = $1 AND removing RETURNING id, name`,
		appName).Scan(&a.ID, &a.Name)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("check app removal: %w", err)
	}
	if deployed, err := deployment.AnyActive(tx, appName); err != nil || deployed {
		return err
	}
	if err := revision.DeleteAll(tx, a.ID); err != nil {
		return err
	}
	// Deleting the app also deletes its webhook's row, but not the webhook's secret.
	if err := vault.Delete(tx, WebhookSecretID(a.ID)); err != nil {
		return err
	}
	tx.MarkChanged(store.Apps, a.ID)
	if _, err := tx.Exec(`DELETE FROM apps WHERE id = $1`, a.ID); err != nil {
		return fmt.Errorf("delete app: %w", err)
	}
	return a.recordEvent(tx, "app_removed", a.Name)
}

// DeleteVolume implements [api.DeleteVolume].
func (s *Service) DeleteVolume(ctx context.Context, req api.DeleteVolumeRequest) (api.AppCommands, error) {
	return s.queueAndWait(ctx, req.WriteOptions, func(tx *store.Tx) ([]string, error) {
		v, err := volume.Get(tx, req.ID)
		if err != nil {
			return nil, err
		}
		if err := auth.RequireApp(ctx, v.App, req.ID); err != nil {
			return nil, err
		}
		_, n, err := findAppAndNodeForChange(tx, v.App, v.NodeID)
		if err != nil {
			return nil, err
		}
		if v.InUse {
			return nil, api.Errorf(api.VolumeInUse,
				"volume %q of %s is in use on %s; remove the app or deploy it without the mount first",
				v.Key, v.App, v.Node)
		}
		tx.AddAuditNote(fmt.Sprintf("delete volume %q of %s on %s", v.Key, v.App, v.Node))
		p := api.RemoveVolumePayload{App: v.App, Key: v.Key}
		id, err := command.Enqueue(tx, s.commands, n, api.RemoveVolume, p)
		return []string{id}, err
	})
}

// findAppAndNodeForChange returns the app and node of a volume or [api.Orphan], after
// checking that the caller may change the app's volumes and orphans on that node.
// The app need not exist.
func findAppAndNodeForChange(tx *store.Tx, appName, nodeID string) (a appRecord, n node.Row, err error) {
	if a, err = findForChange(tx, appName, true); err != nil {
		return a, n, err
	}
	if err := authorizeVolumesAndOrphans(tx, appName, nodeID); err != nil {
		return a, n, err
	}
	n, err = node.Find(tx, nodeID)
	return a, n, err
}
