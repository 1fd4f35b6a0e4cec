package app

import (
	"cmp"
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/volume"
)

// listFilter returns a filter on the columns app and node_id that also applies
// the token's restriction to certain apps. It returns [api.NotFound] for an
// unknown app or node. A removed app is accepted for as long as it has history,
// orphans or volumes.
func listFilter(tx *store.Tx, appRef, nodeRef string) (filter store.Filter, err error) {
	filter.In("app", auth.AllowedApps(tx.CallerContext()))
	if nodeRef != "" {
		if _, err := node.Find(tx, nodeRef); err != nil {
			return filter, err
		}
		filter.Add("node_id IN (SELECT id FROM nodes WHERE id = ? OR name = ?)", nodeRef)
	}
	if appRef == "" {
		return filter, nil
	}
	var name string
	err = tx.QueryRow(`
		SELECT COALESCE(
			(SELECT name FROM apps WHERE id = $1 OR name = $1),
			(SELECT app FROM volumes WHERE app = $1 LIMIT 1),
			(SELECT app FROM deployments WHERE app_id = $1 OR app = $1 LIMIT 1),
			(SELECT app FROM orphans WHERE app_id = $1 OR app = $1 LIMIT 1), '')`, appRef).Scan(&name)
	if err != nil {
		return filter, fmt.Errorf("find app: %w", err)
	}
	if err := auth.RequireApp(tx.CallerContext(), cmp.Or(name, appRef), appRef); err != nil {
		return filter, err
	}
	if name == "" {
		return filter, appNotFound(appRef)
	}
	filter.Add("app = ?", name)
	return filter, nil
}

// GetDeployment implements [api.GetDeployment].
func (s *Service) GetDeployment(ctx context.Context, req api.DeploymentRequest) (d api.Deployment, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		d, err = s.getDeployment(tx, req.ID)
		return err
	})
	return d, err
}

func (s *Service) getDeployment(tx *store.Tx, id string) (api.Deployment, error) {
	row, err := deployment.Get(tx, id)
	if err := cmp.Or(err, auth.RequireApp(tx.CallerContext(), row.App, id)); err != nil {
		return api.Deployment{}, err
	}
	return s.describeDeployment(tx, row)
}

// describeDeployment returns the API representation of a deployment. If the deployment
// is unfinished, the message explains that it is waiting for the node, unless the node
// is online and the deployment is starting or already has a message.
func (s *Service) describeDeployment(tx *store.Tx, row deployment.Row) (api.Deployment, error) {
	d := row.Deployment
	if d.State.Settled() || (d.Message != "" || d.State == api.DeploymentStarting) && !row.NodeOffline {
		return d, nil
	}
	description, err := s.cfg.Nodes.DescribePresence(tx, d.NodeID)
	d.Message = "waiting for " + description
	return d, err
}

// ListDeployments implements [api.ListDeployments].
func (s *Service) ListDeployments(
	ctx context.Context, req api.ListDeploymentsRequest,
) (page api.Page[api.Deployment], err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		filter, err := listFilter(tx, req.App, req.Node)
		if err != nil {
			return err
		}
		filter.Add("state = ?", string(req.State))
		if req.Active {
			filter.Require(deployment.IsActive)
		}
		if !api.ValidName(req.App) {
			filter.Add("app_id = ?", req.App) // exclude earlier apps of the same name
		}
		rows, err := deployment.List(tx, filter, req.PageRequest)
		if err != nil {
			return err
		}
		items := make([]api.Deployment, len(rows))
		for i, row := range rows {
			if items[i], err = s.describeDeployment(tx, row); err != nil {
				return err
			}
		}
		page, err = store.Paginate(items, req.PageLimit(), func(d api.Deployment) string { return d.ID })
		return err
	})
	return page, err
}

// ListVolumes implements [api.ListVolumes].
func (s *Service) ListVolumes(
	ctx context.Context, req api.ListVolumesRequest,
) (page api.Page[api.Volume], err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		filter, err := listFilter(tx, req.App, req.Node)
		if err == nil {
			page, err = volume.List(tx, filter, req.PageRequest)
		}
		return err
	})
	return page, err
}

// ListOrphans implements [api.ListOrphans].
func (s *Service) ListOrphans(
	ctx context.Context, req api.ListOrphansRequest,
) (page api.Page[api.Orphan], err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		filter, err := listFilter(tx, req.App, req.Node)
		if err != nil {
			return err
		}
		filter.Add("o.id < ?", req.After)
		clause, args := filter.PageClause("o.id DESC", req.PageLimit())
		items, err := queryOrphans(tx, clause, args...)
		if err == nil {
			page, err = store.Paginate(items, req.PageLimit(), func(o api.Orphan) string { return o.ID })
		}
		return err
	})
	return page, err
}
