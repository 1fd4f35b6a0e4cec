// Package app stores apps and their deployments. It queues the commands that
// deploy, restart, stop and remove an app, and updates deployment states from
// command results and agent reports.
package app

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/secret"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Service implements the app, deployment, orphan and report endpoints. Methods
// that take an app accept its ID or name.
type Service struct {
	store    *store.Store
	nodes    *node.Service
	commands *command.Service
	secrets  *secret.Service
}

// New returns a Service. commands must have been created with a
// [CommandObserver], which keeps deployment states up to date.
func New(st *store.Store, nodes *node.Service, commands *command.Service, secrets *secret.Service) *Service {
	return &Service{store: st, nodes: nodes, commands: commands, secrets: secrets}
}

// Consumers finds the apps that use a secret set or a file. It implements
// [secret.Consumers] and [file.Consumers].
type Consumers struct{}

const selectApps = `SELECT id, name, spec, placement, revision, created_at, updated_at FROM apps `

func scanApp(row store.Scanner) (a api.App, err error) {
	var created, updated int64
	err = row.Scan(&a.ID, &a.Name, store.JSON(&a.Spec), store.JSON(&a.Placement), &a.Revision, &created, &updated)
	a.CreatedAt, a.UpdatedAt = time.UnixMilli(created).UTC(), time.UnixMilli(updated).UTC()
	return a, err
}

// find resolves an id or a name.
func find(tx *store.Tx, ref string) (api.App, error) {
	a, err := scanApp(tx.QueryRow(selectApps+`WHERE id = $1 OR name = $1`, ref))
	if errors.Is(err, sql.ErrNoRows) {
		return a, api.Errorf(api.NotFound, "app %q not found; create it with `beckon app put`", ref)
	}
	if err != nil {
		return a, fmt.Errorf("find app: %w", err)
	}
	return a, nil
}

// appByID is find for an id that a node says: it must not be taken for a name.
func appByID(tx *store.Tx, id string) (api.App, error) {
	a, err := scanApp(tx.QueryRow(selectApps+`WHERE id = $1`, id))
	if errors.Is(err, sql.ErrNoRows) {
		return a, api.Errorf(api.NotFound, "app %q not found", id)
	}
	if err != nil {
		return a, fmt.Errorf("find app: %w", err)
	}
	return a, nil
}

// Put implements [api.PutApp]. It creates or updates an app without deploying
// it. If the app was marked for deletion, Put clears the mark.
func (s *Service) Put(ctx context.Context, req api.PutAppRequest) (res api.PutAppResponse, err error) {
	err = s.store.Mutate(ctx, func(tx *store.Tx) error {
		spec, err := resolve(tx, req.AppSpec)
		if err != nil {
			return err
		}
		if req.Placement.Node != "" {
			if _, err := node.Find(tx, req.Placement.Node); err != nil {
				return err
			}
		}
		if err := s.secrets.CheckSets(tx, spec.Secrets); err != nil {
			return err
		}
		id := tx.NewID("app")
		_, err = tx.Exec(`
			INSERT INTO apps (id, name, spec, placement, created_at, updated_at, file_id) VALUES ($1, $2, $3, $4, $5, $5, $6)
			ON CONFLICT (name) DO UPDATE SET spec = $3, placement = $4, updated_at = $5, file_id = $6, removing = FALSE`,
			id, req.App, store.JSON(spec), store.JSON(req.Placement), tx.Now.UnixMilli(), fileOf(spec))
		if err != nil {
			return fmt.Errorf("store app: %w", err)
		}
		if res.App, err = find(tx, req.App); err != nil {
			return err
		}
		res.Created = res.ID == id
		return event.Record(tx, api.Event{Kind: "app_stored", AppID: res.ID, Message: req.App})
	})
	return res, err
}

// Get implements [api.GetApp]. It returns [api.NotFound] for an unknown app.
func (s *Service) Get(ctx context.Context, req api.AppRequest) (a api.App, err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		a, err = find(tx, req.App)
		return err
	})
	return a, err
}

// List implements [api.ListApps]. Apps are sorted by name.
func (s *Service) List(ctx context.Context, req api.ListAppsRequest) (page api.Page[api.App], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(selectApps+`WHERE name > $1 ORDER BY name LIMIT $2`, req.After, req.PageLimit()+1)
		if err != nil {
			return fmt.Errorf("list apps: %w", err)
		}
		page, err = store.Page(rows, req.PageLimit(), scanApp, func(a api.App) string { return a.Name })
		return err
	})
	return page, err
}

// Restart implements [api.RestartApp]. It queues a restart command for every
// active node that may have an instance of the app.
func (s *Service) Restart(ctx context.Context, req api.ChangeAppRequest) (api.AppCommands, error) {
	return act(ctx, s, req, api.Restart, nil, func(a api.App) api.ServicesPayload {
		return api.ServicesPayload{AppID: a.ID, App: a.Name}
	})
}

// Stop implements [api.StopApp]. It queues a stop command for every active node
// that may have an instance of the app.
func (s *Service) Stop(ctx context.Context, req api.ChangeAppRequest) (api.AppCommands, error) {
	return act(ctx, s, req, api.Stop, nil, func(a api.App) api.ServicesPayload {
		return api.ServicesPayload{AppID: a.ID, App: a.Name}
	})
}

// Delete implements [api.DeleteApp]. It queues a remove command for every
// active node that may have an instance. The app is deleted once no such node
// remains, which may be immediately.
func (s *Service) Delete(ctx context.Context, req api.ChangeAppRequest) (api.AppCommands, error) {
	mark := func(tx *store.Tx, a api.App) error {
		if _, err := tx.Exec(`UPDATE apps SET removing = TRUE WHERE id = $1`, a.ID); err != nil {
			return fmt.Errorf("mark app for deletion: %w", err)
		}
		return dropRemoved(tx, a.ID)
	}
	return act(ctx, s, req, api.Remove, mark, func(a api.App) api.RemovePayload {
		return api.RemovePayload{AppID: a.ID, App: a.Name}
	})
}

// Prune deletes finished deployments that exceed the retention limits. It
// retains each app's last [api.RetainedRevisions] revisions for rollbacks.
func (s *Service) Prune(ctx context.Context, h store.Retention) error {
	over := fmt.Sprintf(`FROM deployments d LEFT JOIN apps a ON a.id = d.app_id
		WHERE NOT %s AND (a.id IS NULL OR d.revision <= a.revision - %d)`, mayRun, api.RetainedRevisions)
	return s.store.Prune(ctx, h, `SELECT d.updated_at `+over+` ORDER BY d.updated_at DESC`,
		`DELETE FROM deployments WHERE id IN (SELECT d.id `+over+` AND d.updated_at < $1 ORDER BY d.updated_at LIMIT $2)`)
}
