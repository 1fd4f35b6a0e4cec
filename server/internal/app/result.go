package app

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/volume"
)

// CommandHooks connects apps to the command queue. It implements
// [command.Observer], [command.SecretSealer] and [command.Authorizer].
type CommandHooks struct{ cfg Config }

// NewCommandHooks returns the hooks to pass to [command.New].
func NewCommandHooks(cfg Config) *CommandHooks { return &CommandHooks{cfg: cfg} }

// Kinds implements [command.Observer].
func (*CommandHooks) Kinds() []api.AnyKind {
	return []api.AnyKind{api.Deploy, api.Start, api.Stop, api.Restart, api.Remove, api.RemoveVolume}
}

func decodePayload[P any](payload string) (p P, err error) {
	if err := api.Unmarshal([]byte(payload), &p); err != nil {
		return p, fmt.Errorf("decode command payload: %w", err)
	}
	return p, nil
}

// CommandChanged implements [command.Observer]. A result only ever affects the
// node that ran the command.
func (h *CommandHooks) CommandChanged(tx *store.Tx, c command.Command, to api.State, result *api.Result) error {
	if err := applyCommandState(tx, c, to, result); err != nil || !to.Terminal() {
		return err
	}
	h.cfg.wakeController(tx)
	return h.cfg.Ingress.DeploymentsChanged(tx, c.NodeID)
}

func applyCommandState(tx *store.Tx, c command.Command, to api.State, result *api.Result) error {
	switch {
	case to == api.Delivered:
		return nil
	case c.Kind == api.Deploy.Name():
		return deployChanged(tx, c, to, result)
	case to != api.Succeeded:
		return nil
	case c.Kind == api.Remove.Name():
		return removeSucceeded(tx, c)
	case c.Kind == api.RemoveVolume.Name():
		p, err := decodePayload[api.RemoveVolumePayload](c.Payload)
		if err != nil {
			return err
		}
		return volumesRemoved(tx, c, p.App, p.Key)
	}
	return servicesChanged(tx, c, result)
}

// commandDeployment returns the deployment that c was queued for. It returns
// [api.NotFound] for a raw command (one that an operator sent directly to a node),
// even if its payload names an existing deployment.
func commandDeployment(tx *store.Tx, c command.Command, id string) (deployment.Row, error) {
	d, err := deployment.Get(tx, id)
	if err == nil && d.CommandID != c.ID {
		err = api.Errorf(api.NotFound, "command %s has no deployment", c.ID)
	}
	return d, err
}

func deployChanged(tx *store.Tx, c command.Command, to api.State, result *api.Result) error {
	p, err := decodePayload[api.DeployPayload](c.Payload)
	if err != nil {
		return err
	}
	d, err := commandDeployment(tx, c, p.DeploymentID)
	if err == nil && to == api.Expired {
		err = controller.DeployExpired(tx, d, *store.Time(c.ExpiresAt))
	}
	switch {
	case err != nil:
		return ignoreNotFound(err)
	case to == api.Acked:
		return deployment.Update(tx, d, deployment.Change{State: api.DeploymentStarting})
	case c.State.Terminal() && d.State != api.DeploymentUnknown:
		return nil // a late result, and the outcome is already known
	case to == api.Succeeded:
		err = deploySucceeded(tx, d, result)
	case to == api.Superseded:
		err = deploySuperseded(tx, d)
	default:
		state, message := unsuccessfulOutcome(c, to)
		if result != nil {
			message = cmp.Or(result.Error, message)
		}
		err = deployment.Update(tx, d, deployment.Change{State: state, Message: message})
	}
	if err != nil {
		return err
	}
	return finishRemoval(tx, d.App)
}

// unsuccessfulOutcome returns the state and message of a deployment whose command
// finished in a state other than succeeded or superseded.
func unsuccessfulOutcome(c command.Command, to api.State) (api.DeploymentState, string) {
	const unchanged = "; nothing was changed"
	switch to {
	case api.Lost:
		return api.DeploymentUnknown, "the deploy command was lost: " + c.Reason
	case api.Abandoned:
		return api.DeploymentUnknown, "an operator abandoned the deploy command: " + c.Reason
	case api.Expired:
		if c.DeliveredAt == 0 {
			return api.DeploymentFailed, "not delivered: the command expired before the node fetched it" + unchanged
		}
		return api.DeploymentFailed, "delivered, but the command expired before the node acknowledged it" + unchanged
	case api.Canceled:
		if c.Reason == command.ReasonWithdrawn {
			return api.DeploymentReplaced,
				"withdrawn because the node is offline or the rollout was canceled" + unchanged
		}
		if reason := api.Code(c.Reason).Description(); reason != "" {
			return api.DeploymentFailed, "not started" + unchanged + ": " + reason
		}
		return api.DeploymentFailed, "canceled before the node acknowledged it" + unchanged
	}
	return api.DeploymentFailed, "the node reported no error message"
}

func deploySuperseded(tx *store.Tx, d deployment.Row) error {
	active, err := deployment.Active(tx, d.App, d.NodeID)
	if err != nil {
		return err
	}
	successor := "a newer revision or command"
	for _, other := range active {
		if other.Revision > d.Revision {
			successor = fmt.Sprint("revision ", other.Revision)
		}
	}
	return deployment.Update(tx, d, deployment.Change{
		State: api.DeploymentReplaced, Message: "superseded by " + successor + " before it finished",
	})
}

func deploySucceeded(tx *store.Tx, d deployment.Row, result *api.Result) error {
	var out api.DeployResult
	if api.Unmarshal(result.Output, &out) != nil || len(out.Instances) == 0 && d.Desired > 0 {
		const message = "the node reported success but no instances"
		return deployment.Update(tx, d, deployment.Change{State: api.DeploymentUnknown, Message: message})
	}
	others, err := deployment.Active(tx, d.App, d.NodeID)
	if err != nil {
		return err
	}
	for _, other := range others {
		// Results are sent independently, so a newer one can arrive first.
		if deployment.Live(other.State) && other.Seq > d.Seq {
			if err := revision.MarkSucceeded(tx, d.RevisionID); err != nil {
				return err
			}
			change := deployment.ReplacedBy(other)
			change.Images = out.Images
			return deployment.Update(tx, d, change)
		}
	}
	change := deployment.Change{
		State: api.DeploymentRunning, Instances: out.Instances, Images: out.Images, Warnings: out.Warnings,
	}
	stopped := func(i api.Instance) bool { return i.State == api.InstanceStopped }
	if deployment.Problem(out.Instances) != "" {
		change.State = api.DeploymentDegraded
	} else if slices.ContainsFunc(out.Instances, stopped) && !slices.ContainsFunc(out.Instances, api.Instance.Ready) {
		change.State = api.DeploymentStopped
	}
	if err := deployment.Update(tx, d, change); err != nil {
		return err
	}
	return deleteOrphans(tx, d.NodeID, d.App, "", deployment.ReplacedBy(d).Message)
}

// servicesChanged applies the result of a start, stop or restart. A result that is
// malformed or out of date is ignored, and the node's next status report updates
// the deployment instead.
func servicesChanged(tx *store.Tx, c command.Command, result *api.Result) error {
	var r api.DeploymentReport
	if api.Unmarshal(result.Output, &r) != nil || r.Validate() != nil || !deployment.Live(r.State) {
		return nil
	}
	d, err := deployment.Get(tx, r.DeploymentID)
	if err != nil || d.NodeID != c.NodeID || d.AppID != c.AppID || !d.Present() || d.Seq > c.Seq {
		return ignoreNotFound(err)
	}
	return deployment.Update(tx, d, deployment.Change{
		State: r.State, Message: r.Message, Instances: r.Instances, Seq: c.Seq,
	})
}

func removeSucceeded(tx *store.Tx, c command.Command) error {
	p, err := decodePayload[api.RemovePayload](c.Payload)
	if err != nil {
		return err
	}
	active, err := deployment.Active(tx, p.App, c.NodeID)
	if err != nil {
		return err
	}
	stillDeployed := false
	for _, d := range active {
		switch {
		case !d.Present():
		case d.Seq > c.Seq || p.DeploymentID != "" && p.DeploymentID != d.ID:
			stillDeployed = true
		default:
			if err := deployment.Update(tx, d, deployment.Change{State: api.DeploymentRemoved}); err != nil {
				return err
			}
		}
	}
	err = deleteOrphans(tx, c.NodeID, p.App, p.DeploymentID, "removed by an operator")
	if err != nil || stillDeployed {
		return err
	}
	if p.Volumes {
		err = volumesRemoved(tx, c, p.App, "")
	} else {
		err = volume.MarkUnused(tx, c.NodeID, p.App)
	}
	if err != nil {
		return err
	}
	return finishRemoval(tx, p.App)
}

// volumesRemoved records that c deleted a volume, or all of an app's volumes on
// the node if key is empty.
func volumesRemoved(tx *store.Tx, c command.Command, appName, key string) error {
	if err := volume.Delete(tx, c.NodeID, appName, key); err != nil {
		return err
	}
	return event.Record(tx, api.Event{
		Kind: "volume_removed", NodeID: c.NodeID, AppID: c.AppID, App: appName,
		Message: cmp.Or(key, "all volumes"),
	})
}
