package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
	"github.com/beckon-fleet/beckon/server/internal/volume"
)

// Report implements [api.PostReport]. It records what the calling node observed
// and never queues a command. It returns [api.NotOwner] for a deployment that
// does not belong to the node. See PROTOCOL.md, "Reports".
func (s *Service) Report(ctx context.Context, req api.Report) (res api.ReportResponse, err error) {
	// Apply removed deployments first. Otherwise a running deployment of the same app
	// would cause them to be marked as replaced instead of removed.
	var removed, others []api.UnexpectedDeployment
	for _, r := range req.Deployments {
		if r.State == api.DeploymentRemoved {
			removed = append(removed, api.UnexpectedDeployment{DeploymentReport: r})
		} else {
			others = append(others, api.UnexpectedDeployment{DeploymentReport: r})
		}
	}
	items := slices.Concat(removed, others, req.UnexpectedDeployments)
	err = s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		r := nodeReport{tx: tx, revisions: s.cfg.Revisions, nodeID: auth.CallerFrom(ctx).Node}
		if err := r.findStaleApps(req.AsOf); err != nil {
			return err
		}
		for _, item := range items {
			if err := r.apply(item); err != nil {
				return err
			}
		}
		if slices.ContainsFunc(items, func(d api.UnexpectedDeployment) bool { return d.State.Settled() }) {
			s.cfg.wakeController(tx)
			if err := s.cfg.Ingress.DeploymentsChanged(tx, r.nodeID); err != nil {
				return err
			}
			if err := controller.NodeReported(tx, r.nodeID, *cmp.Or(req.AsOf, &tx.Now)); err != nil {
				return err
			}
		}
		if err := r.storeVolumes(req.Volumes); err != nil {
			return err
		}
		return r.storeEvents(req.Events)
	})
	if err == nil && len(items) > 0 {
		fault.CrashPoint("report stored")
	}
	return res, err
}

// nodeReport applies one report.
type nodeReport struct {
	tx              *store.Tx
	revisions       *revision.Store
	nodeID          string
	staleApps       map[string]bool // apps with a command result newer than the report
	staleVolumeApps map[string]bool // apps with a removal result newer than the report
}

// findStaleApps sets r.staleApps and r.staleVolumeApps from the command results that
// arrived after asOf, the time of the report. The report may be out of date for
// those apps.
func (r *nodeReport) findStaleApps(asOf *time.Time) error {
	if asOf == nil {
		return nil
	}
	rows, err := r.tx.Query(`
		SELECT kind, app FROM commands
		WHERE ended_at > 0 AND ended_at > $2 AND node_id = $1 AND result <> ''`,
		r.nodeID, asOf.UnixMilli())
	if err != nil {
		return fmt.Errorf("check for newer results: %w", err)
	}
	r.staleApps, r.staleVolumeApps = map[string]bool{}, map[string]bool{}
	_, err = store.Collect(rows, func(row store.Scanner) (kind string, err error) {
		var name string
		err = row.Scan(&kind, &name)
		r.staleApps[name] = true
		if kind == api.Remove.Name() || kind == api.RemoveVolume.Name() {
			r.staleVolumeApps[name] = true
		}
		return kind, err
	})
	return err
}

// apply handles one deployment. item.App is set only if the node reported the
// deployment as unexpected, meaning that the server did not list it as active on
// that node.
func (r *nodeReport) apply(item api.UnexpectedDeployment) error {
	d, err := deployment.Get(r.tx, item.DeploymentID)
	if ignoreNotFound(err) != nil {
		return err
	}
	o, err := getOrphan(r.tx, item.DeploymentID)
	if ignoreNotFound(err) != nil {
		return err
	}
	switch {
	case d.NodeID == r.nodeID && (d.Present() || !d.State.Settled()):
		return r.updateDeployment(d, item)
	case item.State == api.DeploymentStarting && cmp.Or(d.NodeID, r.nodeID) == r.nodeID:
		return nil // ignore progress for a finished or unknown deploy
	case o.NodeID == r.nodeID:
		if r.staleApps[o.App] {
			return nil
		}
		return updateOrphan(r.tx, o, item.DeploymentReport)
	case item.App != "":
		return r.applyUnexpected(d, o, item)
	case d.NodeID == r.nodeID:
		return nil // the deployment ended after the node last received its list of active deployments
	}
	return notOwner(item.DeploymentID)
}

func notOwner(id string) error {
	return api.Errorf(api.NotOwner, "deployment %q does not belong to this node", id)
}

func (r *nodeReport) updateDeployment(d deployment.Row, item api.UnexpectedDeployment) error {
	change := deployment.Change{
		State: item.State, Message: item.Message, Instances: item.Instances, Images: item.Images,
		Reported: true,
	}
	switch {
	case d.State == api.DeploymentStarting && item.State == api.DeploymentStarting:
		return deployment.Update(r.tx, d, change)
	case !d.State.Settled() || !item.State.Settled() || r.staleApps[d.App]:
		return nil // the report is stale, or the deploy command determines the state
	case item.State != api.DeploymentRemoved:
		return deployment.Update(r.tx, d, change)
	}
	// A deploy that has replaced d may not have delivered its result yet.
	active, err := deployment.Active(r.tx, d.App, d.NodeID)
	starting := func(other deployment.Row) bool { return other.State == api.DeploymentStarting }
	if err != nil || slices.ContainsFunc(active, starting) {
		return err
	}
	if err := deployment.Update(r.tx, d, change); err != nil {
		return err
	}
	return finishRemoval(r.tx, d.App)
}

// applyUnexpected handles a deployment that is not active on the node according
// to the server. d and o are the deployment and orphan records that have the
// reported ID. Each is the zero value if there is no such record.
func (r *nodeReport) applyUnexpected(d deployment.Row, o api.Orphan, item api.UnexpectedDeployment) error {
	var spec *api.AppSpec
	if recovery, err := r.revisions.OpenRecovery(r.tx, item.DeploymentID, item.RecoveryData); err == nil {
		rev := recovery.Revision
		spec, item.AppID, item.App, item.Revision = &recovery.Spec, rev.AppID, rev.App, rev.Number
	} else if !errors.Is(err, vault.ErrDecrypt) {
		return err
	} else if d.ID != "" {
		item.AppID, item.App, item.Revision = d.AppID, d.App, d.Revision
	}
	owner := o.NodeID
	if d.NodeActive {
		owner = d.NodeID
	}
	if spec == nil && owner != "" && owner != r.nodeID {
		if err := r.requireSameMachine(owner, item.DeploymentID); err != nil {
			return err
		}
	}
	switch {
	case o.ID != "" || r.staleApps[item.App] || !deployment.Live(item.State):
		return nil
	case d.NodeID != r.nodeID:
		return createOrphan(r.tx, r.nodeID, item, spec)
	}
	if _, err := revision.Get(r.tx, d.RevisionID); errors.Is(err, api.NotFound) {
		return createOrphan(r.tx, r.nodeID, item, spec)
	} else if err != nil {
		return err
	}
	item.Message = cmp.Or(item.Message,
		fmt.Sprintf("the node still has this deployment, although it was marked %s", d.State))
	return r.updateDeployment(d, item)
}

// requireSameMachine returns [api.NotOwner] unless the reporting node claims to
// be on the same machine as the node that owns the deployment. A machine that
// rejoins as a new node still has its old instances. They become orphans, which
// has no effect on the old node's records.
func (r *nodeReport) requireSameMachine(owner, deploymentID string) error {
	var same bool
	err := r.tx.QueryRow(`
		SELECT a.machine_id <> '' AND a.machine_id = b.machine_id FROM nodes a, nodes b
		WHERE a.id = $1 AND b.id = $2`, owner, r.nodeID).Scan(&same)
	if err == nil && !same {
		err = notOwner(deploymentID)
	}
	return err
}

func (r *nodeReport) storeVolumes(volumes []api.VolumeStatus) error {
	if volumes == nil {
		return nil
	}
	hostAccess, err := deployment.HostAccessApps(r.tx, r.nodeID)
	if err != nil {
		return err
	}
	err = volume.Replace(r.tx, volume.Inventory{
		NodeID: r.nodeID, Volumes: volumes, Stale: r.staleVolumeApps, HostAccess: hostAccess,
	})
	if err != nil {
		return err
	}
	_, err = r.tx.Exec(`
		UPDATE volumes SET host_access = TRUE
		WHERE node_id = $1 AND app IN (SELECT app FROM orphans WHERE node_id = $1 AND host_access)`,
		r.nodeID)
	return err
}

func (r *nodeReport) storeEvents(events []api.EventReport) error {
	if len(events) == 0 {
		return nil
	}
	quota, err := event.AgentQuota(r.tx, r.nodeID)
	if err != nil {
		return err
	}
	for _, e := range events[:min(quota, len(events))] {
		err := event.Record(r.tx, api.Event{Kind: "agent_" + e.Kind, NodeID: r.nodeID, Message: e.Message})
		if err != nil {
			return err
		}
	}
	return nil
}
