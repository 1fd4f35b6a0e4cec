package app

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// reportStored is where a test kills the server.
const reportStored = "report stored"

// Report implements [api.PostReport]. It updates deployments and orphans to
// match what the calling node observed, and records the node's events. It never
// queues a command.
//
// It returns [api.NotOwner] for a deployment that does not belong to the node.
// See PROTOCOL.md, "Reports".
func (s *Service) Report(ctx context.Context, req api.Report) (res api.ReportResponse, err error) {
	node := auth.CallerFrom(ctx).Node
	found := req.UnexpectedDeployments
	for _, r := range req.Deployments {
		found = append(found, api.UnexpectedDeployment{DeploymentReport: r})
	}
	err = s.store.Update(ctx, func(tx *store.Tx) error {
		overtaken, err := changedSince(tx, node, req.AsOf)
		if err != nil {
			return err
		}
		for _, f := range found {
			if err := s.hear(tx, node, overtaken, f); err != nil {
				return err
			}
		}
		return keepEvents(tx, node, req.Events)
	})
	if err == nil && len(found) > 0 {
		fault.At(reportStored)
	}
	return res, err
}

func keepEvents(tx *store.Tx, node string, events []api.EventReport) error {
	if len(events) == 0 { // as most have none
		return nil
	}
	room, err := event.AgentQuota(tx, node)
	if err != nil {
		return err
	}
	for _, e := range events[:min(room, len(events))] {
		if err := event.Record(tx, api.Event{Kind: "agent_" + e.Kind, NodeID: node, Message: e.Message}); err != nil {
			return err
		}
	}
	return nil
}

// changedSince are the apps of which the node has told a result since it was told
// what is active. A report that was made before that says nothing of them; the next
// one does.
func changedSince(tx *store.Tx, node string, asOf *time.Time) (apps map[string]bool, err error) {
	if asOf == nil {
		return nil, nil
	}
	rows, err := tx.Query(`SELECT DISTINCT app_id FROM commands WHERE ended_at > 0 AND ended_at > $2 AND node_id = $1 AND result <> ''`,
		node, asOf.UnixMilli())
	if err != nil {
		return nil, fmt.Errorf("check for newer results: %w", err)
	}
	apps = map[string]bool{}
	_, err = store.Collect(rows, func(row store.Scanner) (app string, err error) {
		err = row.Scan(&app)
		apps[app] = true
		return app, err
	})
	return apps, err
}

// hear takes in what a node says of one instance: of a deployment here, of an orphan,
// or, where f says of which app, of what is not known to be there.
func (s *Service) hear(tx *store.Tx, node string, overtaken map[string]bool, f api.UnexpectedDeployment) error {
	d, err := deployment(tx, f.DeploymentID)
	if ignoreMissing(err) != nil {
		return err
	}
	o, orphanErr := orphan(tx, f.DeploymentID)
	if ignoreMissing(orphanErr) != nil {
		return orphanErr
	}
	deployed, orphaned := err == nil, orphanErr == nil
	switch {
	case deployed && d.NodeID != node, orphaned && o.NodeID != node, !deployed && !orphaned && f.AppID == "":
		return api.Errorf(api.NotOwner, "deployment %q does not belong to this node", f.DeploymentID)
	case overtaken[cmp.Or(d.AppID, o.AppID, f.AppID)]:
		return nil
	case orphaned:
		return correctOrphan(tx, o, f.DeploymentReport)
	case deployed && (present(d) || !d.State.Settled()):
		return s.correct(tx, d, f.DeploymentReport)
	case f.AppID == "" || f.State == api.DeploymentRemoved: // it is over here, and there
		return nil
	}
	_, err = appByID(tx, cmp.Or(d.AppID, f.AppID))
	switch {
	case ignoreMissing(err) != nil:
		return err
	case err == nil && deployed:
		why := cmp.Or(f.Message,
			fmt.Sprintf("the node still has an instance, although the deployment was marked %s", d.State))
		return write(tx, event.RecordStateChange, d, f.State, why, f.Instance)
	case deployed: // what is known here is not the node's to say
		f.AppID, f.App, f.Revision, f.Spec = d.AppID, d.App, d.Revision, &d.Spec
	}
	return keepFound(tx, node, f)
}

// correct believes the node of what has an instance. A deploy that is still
// under way is its command's to end, and what never ran stays as it is.
func (s *Service) correct(tx *store.Tx, d api.Deployment, r api.DeploymentReport) error {
	if !present(d) {
		return nil
	}
	instance := r.Instance
	if instance == nil && r.State != api.DeploymentRemoved {
		instance = d.Instance
	}
	if r.State == api.DeploymentStopped && d.State == r.State {
		r.Message = cmp.Or(r.Message, d.Message) // who stopped it is known here
	}
	return write(tx, event.RecordStateChange, d, r.State, r.Message, instance)
}
