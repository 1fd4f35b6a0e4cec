// Package app implements the API for apps, deployments, volumes and orphans. It
// turns app definitions into revisions, hands them to package controller, and
// applies the results and reports that nodes send back. It also handles raw
// commands, which an operator sends directly (as with "beckon command send") and
// which have no revision or deployment. An orphan is a deployment that a node runs
// but that the server has no record of, usually after a restore from a backup.
package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/build"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/image"
	"github.com/beckon-fleet/beckon/server/internal/ingress"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/plan"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/secret"
	"github.com/beckon-fleet/beckon/server/internal/source"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// Config holds the dependencies of a [Service] and a [CommandHooks].
type Config struct {
	Store     *store.Store
	Hub       *nudge.Hub
	Nodes     *node.Service
	Revisions *revision.Store
	Secrets   *secret.Service
	Files     *file.Service
	Images    *image.Service
	Ingress   *ingress.Service
	Vault     *vault.Vault
	Registry  *registry.Service
	Builds    *build.Service
	Sources   *source.Service
	PublicURL string // where operators reach the server; may be empty
}

// wakeController notifies the controller and waiting requests once tx commits.
func (c Config) wakeController(tx *store.Tx) {
	tx.AfterCommit(func() { c.Hub.Nudge(controller.Topic) })
}

// Service implements the endpoints. Requests refer to apps by ID or name. They fail
// with [api.InsufficientScope] if the token is limited to other apps, or if they
// change an app with host access (root-equivalent settings such as privileged) and
// the token is not an admin's.
type Service struct {
	cfg        Config
	commands   *command.Service
	controller *controller.Controller
}

// New returns a Service. commands must have been created with [CommandHooks].
func New(cfg Config, commands *command.Service, c *controller.Controller) *Service {
	return &Service{cfg: cfg, commands: commands, controller: c}
}

// appRecord is a stored app. Its ID is empty if the app does not exist yet.
type appRecord struct {
	api.App
	removing    bool
	stopped     bool   // an operator stopped it on all nodes
	specChanged bool   // the spec has changed since the latest revision
	drift       string // how the nodes running the app differ from its placement

	sourceByAdmin bool // an admin chose the repository in Spec.Source
}

// queryAppRecords returns the rows of the apps table that clause selects.
func queryAppRecords(tx *store.Tx, clause string, args ...any) ([]appRecord, error) {
	rows, err := tx.Query(`
		SELECT id, name, spec, placement, revision, host_access, removing, undeployed,
			created_at, updated_at, rollout_policy, placement_drift, stopped, source_by_admin
		FROM apps `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("list apps: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (a appRecord, err error) {
		var created, updated int64
		err = row.Scan(&a.ID, &a.Name, store.JSON(&a.Spec), store.JSON(&a.Placement), &a.Revision,
			&a.HostAccess, &a.removing, &a.specChanged, &created, &updated, store.JSON(&a.Rollout),
			&a.drift, &a.stopped, &a.sourceByAdmin)
		a.CreatedAt, a.UpdatedAt = time.UnixMilli(created).UTC(), time.UnixMilli(updated).UTC()
		return a, err
	})
}

// queryAppsWithStatus returns the apps that clause selects, with their status. It reads all
// their active deployments.
func queryAppsWithStatus(tx *store.Tx, clause string, args ...any) ([]appRecord, error) {
	apps, err := queryAppRecords(tx, clause, args...)
	if err != nil || len(apps) == 0 {
		return nil, err
	}
	var names []string
	if clause != "" {
		for _, a := range apps {
			names = append(names, a.Name)
		}
	}
	summaries, err := deployment.Summaries(tx, names)
	if err != nil {
		return nil, err
	}
	for i := range apps {
		a, summary := &apps[i], summaries[apps[i].Name]
		a.Status, a.HostAccess = summary.Status, a.HostAccess || summary.HostAccess
		a.Status.State = cmp.Or(a.Status.State, api.AppNotDeployed)
		if a.Status.State == api.AppNotDeployed {
			if a.Status.Message, err = orphanHint(tx, a.Name); err != nil {
				return nil, err
			}
		}
		if a.removing {
			err = setRemovalStatus(tx, &a.App)
		} else {
			err = controller.AnnotateStatus(tx, &a.App, a.drift)
		}
		if err != nil {
			return nil, err
		}
	}
	return apps, nil
}

// findAppOrPlaceholder returns the app with the given ID or name, if the caller may use it.
// For an unknown app, it returns a record that has only a name. It omits the
// status, so its cost does not depend on the number of nodes.
func findAppOrPlaceholder(tx *store.Tx, ref string) (appRecord, error) {
	found, err := queryAppRecords(tx, `WHERE id = $1 OR name = $1`, ref)
	if err != nil {
		return appRecord{}, err
	}
	a := appRecord{App: api.App{Name: ref}}
	if len(found) > 0 {
		a = found[0]
	}
	if a.ID != "" && !a.HostAccess {
		if a.HostAccess, err = deployment.AnyHostAccess(tx, a.ID); err != nil {
			return appRecord{}, err
		}
	}
	return a, auth.RequireApp(tx.CallerContext(), a.Name, ref)
}

// findApp is like findAppOrPlaceholder, but returns [api.NotFound] for an unknown app.
func findApp(tx *store.Tx, ref string) (appRecord, error) {
	a, err := findAppOrPlaceholder(tx, ref)
	if err == nil && a.ID == "" {
		err = appNotFound(ref)
	}
	return a, err
}

// Name returns the name of the app with the given ID or name. It returns
// [api.InsufficientScope] if the caller may not use the app, or [api.NotFound].
func Name(tx *store.Tx, ref string) (name string, err error) {
	err = tx.QueryRow(`SELECT COALESCE(MAX(name), '') FROM apps WHERE id = $1 OR name = $1`, ref).Scan(&name)
	if err != nil {
		return "", fmt.Errorf("find app: %w", err)
	}
	if err = auth.RequireApp(tx.CallerContext(), cmp.Or(name, ref), ref); err == nil && name == "" {
		err = appNotFound(ref)
	}
	return name, err
}

// findWithStatus is like findApp, and includes the status.
func findWithStatus(tx *store.Tx, ref string) (appRecord, error) {
	a, err := findApp(tx, ref)
	if err != nil {
		return a, err
	}
	found, err := queryAppsWithStatus(tx, `WHERE id = $1`, a.ID)
	if err != nil {
		return a, err
	}
	return found[0], nil
}

func appNotFound(ref string) error {
	return api.Errorf(api.NotFound, "app %q not found; see `beckon app list`", ref)
}

func ignoreNotFound(err error) error {
	if errors.Is(err, api.NotFound) {
		return nil
	}
	return err
}

// save creates or updates an app with the given spec and cancels its removal.
func (s *Service) save(tx *store.Tx, a *appRecord, spec api.AppSpec) error {
	a.ID = cmp.Or(a.ID, tx.NewID("app"))
	tx.MarkChanged(store.Apps, a.ID)
	_, err := tx.Exec(`
		INSERT INTO apps (id, name, spec, placement, revision, host_access, undeployed,
			created_at, updated_at, rollout_policy, source_by_admin)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $8, $9, $10)
		ON CONFLICT (name) DO UPDATE SET spec = $3, placement = $4, revision = $5, host_access = $6,
			undeployed = $7, updated_at = $8, rollout_policy = $9, source_by_admin = $10, removing = FALSE`,
		a.ID, a.Name, store.JSON(spec.Redact()), store.JSON(a.Placement), a.Revision,
		len(spec.HostAccess()) > 0, a.specChanged, tx.Now.UnixMilli(), store.JSON(a.Rollout), a.sourceByAdmin)
	if err != nil {
		return fmt.Errorf("store app: %w", err)
	}
	_, err = s.cfg.Revisions.PutSpec(tx, a.ID, a.Name, spec)
	return err
}

// StoredSpec returns the complete spec of the app with the given ID, which must exist.
func (s *Service) StoredSpec(tx *store.Tx, appID string) (api.AppSpec, error) {
	return s.cfg.Revisions.Spec(tx, appID)
}

func (a appRecord) recordEvent(tx *store.Tx, kind, message string) error {
	return event.Record(tx, api.Event{Kind: kind, AppID: a.ID, App: a.Name, Message: message})
}

// Put implements [api.PutApp]. If the app was being removed, it is retained.
func (s *Service) Put(ctx context.Context, req api.PutAppRequest) (res api.PutAppResponse, err error) {
	def, err := parseDefinition(ctx, req.App, req.AppDefinition)
	if err != nil {
		return res, err
	}
	err = idempotency.Mutate(ctx, s.cfg.Store, &res, func(tx *store.Tx) error {
		d, err := s.draftDefinition(tx, req.App, def)
		if err != nil {
			return err
		}
		canceled, err := s.cancelBuilds(tx, d.app.Name, "the app's spec was replaced")
		if err != nil {
			return err
		}
		res.Created, res.Warnings = d.app.ID == "", append(d.warnings, canceled...)
		if d.app.specChanged, err = s.differsFromLatest(tx, d.app, d.Spec); err != nil {
			return err
		}
		if err := s.save(tx, &d.app, d.Spec); err != nil {
			return err
		}
		auditSpec(tx, "spec of "+d.app.Name, d.Spec, nil)
		stored, err := findWithStatus(tx, d.app.ID)
		if err != nil {
			return err
		}
		res.App = stored.App
		return stored.recordEvent(tx, "app_stored", stored.Name)
	})
	return res, err
}

func (s *Service) differsFromLatest(tx *store.Tx, a appRecord, spec api.AppSpec) (bool, error) {
	history, err := revision.List(tx, a.ID)
	if err != nil || len(history) == 0 {
		return true, err
	}
	latest, err := s.cfg.Revisions.Spec(tx, history[0].ID)
	return len(plan.Diff(plan.Snapshot{Spec: latest}, plan.Snapshot{Spec: spec}, false)) > 0, err
}

// Get implements [api.GetApp].
func (s *Service) Get(ctx context.Context, req api.AppRequest) (res api.App, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		a, err := findWithStatus(tx, req.App)
		res = a.App
		return err
	})
	return res, err
}

// List implements [api.ListApps].
func (s *Service) List(ctx context.Context, req api.ListAppsRequest) (page api.Page[api.App], err error) {
	var filter store.Filter
	filter.Add("name > ?", req.After)
	filter.In("name", auth.AllowedApps(ctx))
	clause, args := filter.PageClause("name", req.PageLimit())
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		records, err := queryAppsWithStatus(tx, clause, args...)
		if err != nil {
			return err
		}
		apps := make([]api.App, len(records))
		for i, a := range records {
			apps[i] = a.App
		}
		page, err = store.Paginate(apps, req.PageLimit(), func(a api.App) string { return a.Name })
		return err
	})
	return page, err
}

// States returns the state of every app by name.
func States(tx *store.Tx) (map[string]api.AppState, error) {
	apps, err := queryAppsWithStatus(tx, "")
	states := map[string]api.AppState{}
	for _, a := range apps {
		states[a.Name] = a.Status.State
	}
	return states, err
}
