// Package database implements the lifecycle of managed PostgreSQL databases:
// choosing a node for them, the API endpoints that change them, and the status
// reports and logs from their nodes. Backups and restores are in package catalog.
//
// A database has at most one unfinished provision, stop, remove or purge command.
// Its record changes when that command finishes; see [Observer].
package database

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/image"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/operation"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// DefaultImage is the default of [Config.Image].
const DefaultImage = "postgres:{version}"

// Config holds the dependencies of a [Service] and an [Observer].
type Config struct {
	Store      *store.Store
	Hub        *nudge.Hub
	Vault      *vault.Vault
	Nodes      *node.Service
	Images     *image.Service
	Operations *operation.Service
	Log        *slog.Logger
	// Image is the image of new databases, in which {version} stands for the
	// PostgreSQL major version.
	Image string
}

// wake schedules [Service.Reconcile] once tx commits.
func (c Config) wake(tx *store.Tx) { tx.AfterCommit(func() { c.Hub.Nudge(controller.Topic) }) }

// Service implements the database endpoints. It is safe for concurrent use.
type Service struct {
	cfg        Config
	commands   *command.Service
	controller *controller.Controller
}

// New returns a Service. commands must have been created with an [Observer].
func New(cfg Config, commands *command.Service, c *controller.Controller) *Service {
	return &Service{cfg: cfg, commands: commands, controller: c}
}

// Get implements [api.GetDatabase].
func (s *Service) Get(ctx context.Context, req api.DatabaseRequest) (res api.Database, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		r, err := dbrecord.Find(tx, req.Database)
		if err == nil {
			res, err = s.describe(tx, r)
		}
		return err
	})
	return res, err
}

// List implements [api.ListDatabases].
func (s *Service) List(
	ctx context.Context, req api.ListDatabasesRequest,
) (page api.Page[api.Database], err error) {
	// Removed databases can share a name, so the page key includes the ID.
	const key = `d.name || ' ' || d.id`
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		var filter store.Filter
		if req.Node != "" {
			n, err := node.Find(tx, req.Node)
			if err != nil {
				return err
			}
			filter.Add("d.node_id = ?", n.ID)
		}
		if !req.All {
			filter.Require("d.removed_at = 0")
		}
		filter.Add(key+" > ?", req.After)
		clause, args := filter.PageClause(key, req.PageLimit())
		records, err := dbrecord.Select(tx, clause, args...)
		items := make([]api.Database, len(records))
		for i := 0; err == nil && i < len(records); i++ {
			items[i], err = s.describe(tx, records[i])
		}
		if err == nil {
			page, err = store.Paginate(items, req.PageLimit(), func(d api.Database) string {
				return d.Name + " " + d.ID
			})
		}
		return err
	})
	return page, err
}

func (s *Service) describe(tx *store.Tx, r dbrecord.Record) (d api.Database, err error) {
	d = api.Database{
		ID: r.ID, DatabaseSpec: r.DatabaseSpec, NodeID: r.NodeID, Node: r.Node, State: r.State,
		Message: r.Message, DatabaseUsage: r.Usage, Host: api.DatabaseHost(r.Name),
		AllowedApps: sortedSet(r.AllowedApps), LinkedApps: []string{},
		CreatedAt: time.UnixMilli(r.CreatedAt).UTC(), ReportedAt: store.Time(r.ReportedAt),
	}
	if d.Backups, err = backuprecord.Summary(tx, r.Subject()); err != nil {
		return d, err
	}
	if d.NodeOnline, err = s.nodeOnline(tx, r.NodeID); err != nil {
		return d, err
	}
	if r.RemovedAt != 0 {
		d.PurgeAt = new(r.PurgeTime())
		return d, nil
	}
	links, err := loadLinks(tx, r)
	d.LinkedApps, d.Warnings = appNames(links), warnings(r, d, links, tx.Now)
	return d, err
}

// reportTimeout is how long a connected node may omit a database from its reports
// before the database gets a warning.
const reportTimeout = 10 * api.DatabaseReportInterval

func warnings(r dbrecord.Record, d api.Database, links []link, now time.Time) (list []string) {
	add := func(condition bool, format string, args ...any) {
		if condition {
			list = append(list, fmt.Sprintf(format, args...))
		}
	}
	// List views truncate the warnings, so the most important one is first.
	add(r.State == api.DatabaseLost, "%s", api.AsError(r.RequireState()).Detail)
	add(d.Backups.Error != "", "%s", d.Backups.Error)
	if r.State == api.DatabaseLost {
		return list
	}
	idle := r.State == api.DatabaseRunning || r.State == api.DatabaseStopped
	add(idle && r.AwaitingRestore,
		"the backup was not restored, so apps cannot link to the database; run `beckon db restore %s BACKUP`",
		r.Name)
	add(idle && d.NodeOnline && now.Sub(time.UnixMilli(r.ReportedAt)) > reportTimeout,
		"node %s has stopped reporting the database, so its state may be out of date", r.Node)
	add(r.PasswordStale && r.CommandID == "",
		"the node does not have the current password yet; "+
			"`beckon db start %s` applies it and redeploys linked apps", r.Name)
	add(r.NameConflictNode != "", "node %s has another database with this name, which was created after the "+
		"server's backup; remove this one so that the server can adopt the other", r.NameConflictNode)
	for _, l := range links {
		if blocker := l.rotationBlocker(r); blocker != "" {
			list = append(list, blocker)
		} else {
			add(!r.Redeploying && l.hasOldPassword(r),
				"app %s has an old password; run `beckon deploy %[1]s`", l.app)
		}
	}
	return list
}

func (s *Service) nodeOnline(tx *store.Tx, id string) (bool, error) {
	nodes, err := s.cfg.Nodes.SchedulerNodes(tx, id)
	return len(nodes) > 0 && nodes[0].Online, err
}

// sortedSet returns the distinct names in order. The result is never nil.
func sortedSet(names []string) []string {
	return append([]string{}, slices.Compact(slices.Sorted(slices.Values(names)))...)
}

func newEvent(r dbrecord.Record, kind, detail string) api.Event {
	e := api.Event{Kind: kind, NodeID: r.NodeID, Subject: r.ID, Message: r.Name}
	if detail != "" {
		e.Message += ": " + detail
	}
	return e
}

// NodeRemoved records that the databases of a node that left or was revoked are
// lost. Their records and off-node backups remain until an operator removes them.
func NodeRemoved(tx *store.Tx, nodeID string) error {
	// The column duplicate_node is [dbrecord.Record.NameConflictNode].
	_, err := tx.Exec(`
		UPDATE databases SET duplicate_node = '' WHERE duplicate_node = (SELECT name FROM nodes WHERE id = $1)`, nodeID)
	if err != nil {
		return fmt.Errorf("clear name conflicts of databases: %w", err)
	}
	records, err := dbrecord.OnNode(tx, nodeID)
	if err != nil {
		return err
	}
	for _, r := range records {
		r.Running, r.Usage = false, api.DatabaseUsage{}
		if err := dbrecord.Save(tx, r); err != nil {
			return err
		}
		if err := event.Record(tx, newEvent(r, "database_lost", "node "+r.Node+" was removed")); err != nil {
			return err
		}
	}
	return nil
}
