package app

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/ingress"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/plan"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/source"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Plan implements [api.PlanApp]. It runs the same code as a deploy or rollback,
// but commits nothing.
func (s *Service) Plan(ctx context.Context, req api.PlanAppRequest) (res api.Plan, err error) {
	var prepare drafter
	if req.RollbackTo != nil {
		prepare, err = s.rollbackDrafter(ctx, api.RollbackAppRequest{App: req.App, Revision: *req.RollbackTo})
	} else {
		prepare, err = s.planDrafter(ctx, req)
	}
	if err != nil {
		return res, err
	}
	rel, err := s.dryRun(ctx, prepare, req.ShowValues)
	if err == nil && req.RollbackTo == nil {
		err = s.checkBuilders(ctx, rel.buildTargets())
	}
	return rel.plan, err
}

// planDrafter returns the [drafter] that prepares the revision that a deploy of req
// would create. If the app's Compose project is in a git repository, planDrafter
// fetches it, but builds nothing.
func (s *Service) planDrafter(ctx context.Context, req api.PlanAppRequest) (drafter, error) {
	a, def, err := s.readDefinition(ctx, req.App, req.AppDefinition)
	if err != nil {
		return nil, err
	}
	if def.Git != nil {
		resume := admission.Pause(ctx)
		project, err := s.cfg.Sources.Fetch(ctx, source.Request{App: a.Name, Compose: def.Git, DryRun: true})
		resume()
		if err != nil {
			return nil, err
		}
		def.warnings = append(def.warnings, project.Warnings...)
		if err := def.setProject(a.Name, project); err != nil {
			return nil, err
		}
	}
	images, err := s.resolveImages(ctx, def.redactedSpec(a), nil, callerAccess(ctx))
	return s.definitionDrafter(req.App, def, images), err
}

// buildPlan compares a draft with what the selected nodes run now.
func (s *Service) buildPlan(tx *store.Tx, d draft, selection controller.Selection) (p api.Plan, err error) {
	nodes := selection.Nodes
	active, err := deployment.Active(tx, d.app.Name, "")
	if err != nil {
		return p, err
	}
	// Both maps are keyed by node ID. present holds the deployment that each node has
	// now. unselected holds the names of nodes that have the app but are not selected.
	present, unselected := map[string]deployment.Row{}, map[string]string{}
	for _, row := range active {
		if !selection.Selected[row.NodeID] {
			unselected[row.NodeID] = row.Node
		}
		if row.Present() && !deployment.Live(present[row.NodeID].State) {
			present[row.NodeID] = row
		}
	}
	var names []string
	instances := map[string][]api.Instance{} // by revision ID, or "" for none
	for _, n := range nodes {
		row := present[n.ID]
		instances[row.RevisionID] = append(instances[row.RevisionID], row.Instances...)
		names = append(names, n.Name)
	}
	var current []plan.Current
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(instances))) {
		c := plan.Current{Instances: instances[id]}
		r, err := revision.Get(tx, id)
		if err == nil {
			c.Snapshot, err = s.snapshot(tx, r)
			d.showValues = d.showValues && authorizeSpec(tx, c.Spec) == nil
		}
		if ignoreNotFound(err) != nil {
			return p, err
		}
		current = append(current, c)
	}
	if p, err = plan.Build(current, d.Snapshot, d.showValues); err != nil {
		return p, err
	}
	p.Nodes, p.NodeCount = names[:min(len(names), api.MaxPage)], len(names)
	p.RestoredRevision, p.Rollout = d.restoredRevision, d.app.Rollout.WithDefaults()
	routeWarnings, err := ingress.CheckNodes(tx, d.Spec.Routes(d.app.Name), nodes)
	if err != nil {
		return p, err
	}
	p.Warnings = slices.Concat(d.warnings, p.Warnings, selection.Warnings, routeWarnings)
	if removed := slices.Sorted(maps.Values(unselected)); len(removed) > 0 {
		p.RemovedNodes, p.RemovedCount = removed[:min(len(removed), api.MaxPage)], len(removed)
	}
	if err := warnAboutFailedBase(tx, &p, d); err != nil {
		return p, err
	}
	if err := warnAboutOrphans(tx, &p, d.app.Name, names); err != nil {
		return p, err
	}
	if d.imageRevisionID != "" {
		err = planPinnedImages(tx, &p, d.imageRevisionID, nodes, present)
	}
	return p, err
}

// warnAboutFailedBase adds a warning if a redeploy or an environment change builds
// on a revision that failed.
func warnAboutFailedBase(tx *store.Tx, p *api.Plan, d draft) error {
	switch {
	case d.redeploy:
		a, err := findWithStatus(tx, d.app.ID)
		if fallback := a.Status.FallbackRevision; fallback > 0 {
			p.Warnings = append(p.Warnings, fmt.Sprintf(
				"the stored spec is that of revision %d, which failed; to return to revision %d, "+
					"run `beckon app rollback %s --revision %[2]d`", a.Revision, fallback, a.Name))
		}
		return err
	case d.envBaseRevision > 0:
		counts, err := deployment.CountForRevision(tx, d.imageRevisionID)
		if failed := counts[api.DeploymentFailed]; failed > 0 {
			p.Warnings = append(p.Warnings, fmt.Sprintf(
				"this change is based on revision %d, which failed on %d of its nodes", d.envBaseRevision, failed))
		}
		return err
	}
	return nil
}

// warnAboutOrphans adds a warning if any of the named nodes has an orphan of the app:
// a deployment that the server has no record of. After the server is restored from a
// backup, an orphan is usually newer than the stored spec.
func warnAboutOrphans(tx *store.Tx, p *api.Plan, appName string, nodeNames []string) error {
	orphans, err := queryOrphans(tx, `WHERE o.app = $1 ORDER BY n.name`, appName)
	nodeNames = slices.Sorted(slices.Values(nodeNames))
	var affected []string
	for _, o := range orphans {
		if _, found := slices.BinarySearch(nodeNames, o.Node); found {
			affected = append(affected, o.Node)
		}
	}
	if len(affected) > 0 {
		p.Warnings = append(p.Warnings, fmt.Sprintf(
			"this replaces an orphan of %s on %s, which may be a newer revision and is not "+
				"reflected in the plan; see `beckon orphan list`",
			appName, api.Abbreviate(slices.Compact(affected))))
	}
	return err
}

// planPinnedImages adjusts the plan when each node reuses the images that it ran for
// an earlier revision. present holds each node's current deployment, by node ID.
func planPinnedImages(
	tx *store.Tx, p *api.Plan, revisionID string, nodes []node.Row, present map[string]deployment.Row,
) error {
	unpinned := map[string][]string{} // node names by service
	for _, n := range nodes {
		pins, err := deployment.Images(tx, revisionID, n.ID)
		if err != nil {
			return err
		}
		for i := range p.Services {
			service := &p.Services[i]
			pin, running := pins[service.Name], present[n.ID].Images[service.Name]
			if service.ResolvedOnNode && pin == (api.NodeImage{}) {
				unpinned[service.Name] = append(unpinned[service.Name], n.Name)
			}
			if pin.ID != "" && running.ID != "" && pin.ID != running.ID && service.Action != api.ServiceReplace {
				service.Action, service.Downtime = api.ServiceReplace, !service.Job
			}
		}
	}
	for i, service := range p.Services {
		names := unpinned[service.Name]
		p.Services[i].ResolvedOnNode = len(names) > 0
		if len(names) > 0 {
			p.Warnings = append(p.Warnings, fmt.Sprintf(
				"service %s has no recorded image on %s, so %s will be resolved again",
				service.Name, api.Abbreviate(names), service.Image))
		}
	}
	return nil
}
