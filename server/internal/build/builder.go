package build

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// loadBuilder returns a node's builder settings, with the default concurrency filled
// in, and the slot number of each unfinished build task on the node.
func loadBuilder(tx *store.Tx, nodeID string) (settings api.BuilderSettings, slots []int, err error) {
	err = tx.QueryRow(`SELECT settings FROM builders WHERE node_id = $1`, nodeID).Scan(store.JSON(&settings))
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return settings, nil, fmt.Errorf("read builder settings: %w", err)
	}
	settings.MaxConcurrent = cmp.Or(settings.MaxConcurrent, 1)
	tasks, err := selectTasks(tx, `WHERE t.node_id = $1 AND t.ended_at = 0`, nodeID)
	for _, t := range tasks {
		slots = append(slots, t.slot)
	}
	return settings, slots, err
}

// enabledBuilders returns the IDs of the active nodes that are enabled as builders,
// sorted by name.
func enabledBuilders(tx *store.Tx) ([]string, error) {
	return tx.QueryStrings(`
		SELECT n.id FROM builders b JOIN nodes n ON n.id = b.node_id
		WHERE b.enabled AND n.status = 'active' ORDER BY n.name`)
}

// candidates returns the enabled builders and, if it is active, placementNode: the node
// that the app is pinned to, which may build it without being a builder.
func (s *Service) candidates(tx *store.Tx, placementNode string) (all []candidate, err error) {
	ids, err := enabledBuilders(tx)
	if placementNode != "" && !slices.Contains(ids, placementNode) {
		ids = append(ids, placementNode)
	}
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	nodes, err := s.cfg.Nodes.SchedulerNodes(tx, ids...)
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		c := candidate{Node: n}
		if c.settings, c.slots, err = loadBuilder(tx, n.ID); err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	return all, nil
}

// Check returns an [api.InvalidState] error that suggests a fix if no node could
// build t, even after busy or offline builders become available. It uses only t's
// service, platform, settings and [Task.PlacementNode].
func (s *Service) Check(tx *store.Tx, t Task) error {
	if t.MirrorOf != "" {
		return nil
	}
	candidates, err := s.candidates(tx, t.PlacementNode)
	if err != nil {
		return err
	}
	if c := choose(t.spec(), "", candidates); c.verdict == impossible {
		return api.Errorf(api.InvalidState, "cannot build service %s for %s: %s", t.Service, t.Platform, c.reason)
	}
	return nil
}

func describeBuilder(tx *store.Tx, ref string) (api.Builder, error) {
	n, err := node.Find(tx, ref)
	if err != nil {
		return api.Builder{}, err
	}
	settings, slots, err := loadBuilder(tx, n.ID)
	return api.Builder{NodeID: n.ID, Node: n.Name, BuilderSettings: settings, Running: len(slots)}, err
}

// GetBuilder implements [api.GetNodeBuilder].
func (s *Service) GetBuilder(ctx context.Context, req api.NodeRequest) (b api.Builder, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		b, err = describeBuilder(tx, req.Node)
		return err
	})
	return b, err
}

// ListBuilders implements [api.ListBuilders].
func (s *Service) ListBuilders(
	ctx context.Context, req api.ListBuildersRequest,
) (page api.Page[api.Builder], err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		ids, err := enabledBuilders(tx)
		if err != nil {
			return err
		}
		builders := []api.Builder{}
		for _, id := range ids {
			b, err := describeBuilder(tx, id)
			if err != nil {
				return err
			}
			if b.Node > req.After {
				builders = append(builders, b)
			}
		}
		// The database's collation may differ from the comparison above.
		slices.SortFunc(builders, func(a, b api.Builder) int { return cmp.Compare(a.Node, b.Node) })
		page, err = store.Paginate(builders, req.PageLimit(), func(b api.Builder) string { return b.Node })
		return err
	})
	return page, err
}

// PutBuilder implements [api.PutNodeBuilder].
func (q *Queue) PutBuilder(ctx context.Context, req api.PutNodeBuilderRequest) (b api.Builder, err error) {
	err = idempotency.Mutate(ctx, q.cfg.Store, &b, func(tx *store.Tx) error {
		n, err := node.FindMachine(tx, req.Node)
		if err != nil {
			return err
		}
		message := "disabled"
		if req.Enabled {
			if err := q.commands.CheckNode(n, requirements); err != nil {
				return err
			}
			message = fmt.Sprintf("enabled, %d at a time", cmp.Or(req.MaxConcurrent, 1))
		}
		_, err = tx.Exec(`
			INSERT INTO builders (node_id, enabled, settings) VALUES ($1, $2, $3)
			ON CONFLICT (node_id) DO UPDATE SET enabled = $2, settings = $3`,
			n.ID, req.Enabled, store.JSON(req.BuilderSettings))
		if err != nil {
			return fmt.Errorf("store builder settings: %w", err)
		}
		q.builds.notify(tx, Topic)
		if b, err = describeBuilder(tx, n.ID); err != nil {
			return err
		}
		return event.Record(tx, api.Event{Kind: "builder_configured", NodeID: n.ID, Message: message})
	})
	return b, err
}
