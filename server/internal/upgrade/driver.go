package upgrade

import (
	"errors"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Driver carries out agent rollouts. It implements [rollout.Driver].
type Driver struct{ s *Service }

// Driver returns the driver of agent rollouts.
func (s *Service) Driver() Driver { return Driver{s} }

// Start issues an upgrade request to each node that can upgrade now. It does so even
// if the node seems to run the version already, because only the agent can confirm
// that.
func (d Driver) Start(tx *store.Tx, r rollout.Rollout, nodeIDs []string) (members []rollout.Member, err error) {
	t, err := loadTarget(tx, r)
	if err != nil {
		return nil, err
	}
	for _, id := range nodeIDs {
		n, err := d.s.loadNode(tx, id)
		if err != nil {
			return nil, err
		}
		m := rollout.Member{NodeID: id, State: api.RolloutNodeUpdating, Message: t.skipReason(n)}
		switch {
		case m.Message != "":
			m.State = api.RolloutNodeSkipped
		case n.Presence == api.Offline:
			m.State = api.RolloutNodeOffline
		case n.Presence == api.PresenceUnknown, n.busy():
			// Leave the node pending. Presence is unknown just after a server restart.
			// If such nodes counted as offline, the rollout would complete without
			// them, and their failures could no longer pause it.
			continue
		default:
			if m.TaskID, err = d.s.issue(tx, r, id); err != nil {
				return nil, err
			}
		}
		members = append(members, m)
	}
	return members, nil
}

// CanRollBack returns false: each node rolls itself back.
func (Driver) CanRollBack(*store.Tx, rollout.Rollout) (bool, error) { return false, nil }

// RollBack returns [errors.ErrUnsupported].
func (Driver) RollBack(*store.Tx, rollout.Rollout) (string, error) { return "", errors.ErrUnsupported }

// Resume continues a paused rollout, with new requests for its failed nodes unless
// skipFailed is set. The caller must be an admin.
func (d Driver) Resume(tx *store.Tx, r *rollout.Rollout, skipFailed bool) error {
	if !auth.HasScope(tx.CallerContext(), api.ScopeAdmin) {
		return api.Errorf(api.InsufficientScope, "resuming an agent upgrade requires a token with the admin scope")
	}
	if held, err := r.Held(tx); err != nil {
		return err
	} else if held {
		return api.Errorf(api.Invalid, "the rollout was restored from a backup and may be out of date; "+
			"review `beckon fleet diff` and run `beckon fleet resume`, or start the upgrade again")
	}
	if err := r.Resume(tx, skipFailed); err != nil {
		return err
	}
	_, err := rollout.Step(tx, r.ID, d)
	return err
}

// Cancel deletes the upgrade requests that no agent has fetched.
func (d Driver) Cancel(tx *store.Tx, r rollout.Rollout) error {
	return d.s.skipUndelivered(tx, r, "the upgrade was canceled")
}

// DescribeProgress sets the message of a node that is being upgraded.
func (d Driver) DescribeProgress(tx *store.Tx, item *api.RolloutNode) error {
	n, err := d.s.loadNode(tx, item.NodeID)
	item.Message = string(n.request.state)
	switch {
	case !n.request.delivered:
		item.Message = "waiting for the agent to fetch the request"
	case n.request.message != "":
		item.Message += ": " + n.request.message
	}
	if n.Presence == api.Offline {
		item.Message += "; the node is offline"
	}
	return err
}
