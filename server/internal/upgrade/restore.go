package upgrade

import (
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// ResetAfterRestore resets the unfinished agent upgrade requests in a restored
// database to pending, so that an operator can cancel any of them. It also makes every
// agent fetch its upgrade request again, so that agents drop requests that the server
// has no record of.
func ResetAfterRestore(tx *store.Tx) error {
	_, err := tx.Exec(`
		UPDATE node_upgrades AS u SET state = 'pending', message = '', delivered = FALSE WHERE ` + isUnfinished)
	if err != nil {
		return fmt.Errorf("reset upgrade requests: %w", err)
	}
	_, err = node.Upgrade.BumpCursorsWhere(tx, `TRUE`)
	return err
}

// FleetResumed is called when an operator runs "beckon fleet resume". It lets the
// requests that were on hold after a restore proceed, and restarts their timeouts.
func (s *Service) FleetResumed(tx *store.Tx) error {
	held := isUnfinished + ` AND u.rollout_id IN (SELECT id FROM rollouts WHERE restored)`
	if _, err := tx.Exec(`UPDATE node_upgrades AS u SET updated_at = $1 WHERE `+held, tx.Now.UnixMilli()); err != nil {
		return fmt.Errorf("resume upgrade requests: %w", err)
	}
	ids, err := node.Upgrade.BumpCursorsWhere(tx, `id IN (SELECT node_id FROM node_upgrades u WHERE `+held+`)`)
	tx.AfterCommit(func() {
		for _, id := range ids {
			s.cfg.Hub.Nudge(id)
		}
	})
	return err
}

// Differences lists the active nodes whose agent does not yet run the version that an
// upgrade rollout is going to install on them.
func (s *Service) Differences(tx *store.Tx) (items []api.Difference, err error) {
	rollouts, err := rollout.Select(tx, api.RolloutOfAgent,
		hasWork+` OR id IN (SELECT rollout_id FROM node_upgrades u WHERE `+isUnfinished+`)`)
	if err != nil || len(rollouts) == 0 {
		return nil, err
	}
	nodes, err := s.selectNodes(tx, api.NodeSelector{AllNodes: true})
	if err != nil {
		return nil, err
	}
	listed := map[string]bool{}
	for _, r := range slices.Backward(rollouts) { // list each node only for its newest rollout
		t, err := loadTarget(tx, r)
		if err != nil {
			return nil, err
		}
		members, err := r.Members(tx)
		if err != nil {
			return nil, err
		}
		for _, n := range nodes {
			m, ok := members[n.ID]
			planned := ok && (r.Open() && mayStillUpgrade(m) ||
				r.State == api.RolloutCompleted && m.State == api.RolloutNodeOffline)
			requested := n.request.unfinished() && n.request.rolloutID == r.ID
			if listed[n.ID] || !planned && !requested {
				continue
			}
			if listed[n.ID] = true; n.AgentVersion != r.VersionID {
				items = append(items, t.difference(r, n))
			}
		}
	}
	return items, nil
}

func (t target) difference(r rollout.Rollout, n nodeInfo) api.Difference {
	d := api.Difference{
		NodeID: n.ID, Node: n.Name, ActualAgentVersion: n.AgentVersion, DesiredAgentVersion: r.VersionID,
		NodeApp: api.NodeApp{Action: api.PlacementUpdate, Reason: "upgrade by rollout " + r.ID},
	}
	if t.isDowngradeFrom(n.AgentVersion) {
		d.Reason = "downgrade by rollout " + r.ID
	}
	if reason := t.skipReason(n); reason != "" {
		d.Action, d.Reason = api.PlacementBlocked, reason
	} else if r.State == api.RolloutPaused && !r.PausedByRestore() {
		d.Reason += ", if it is resumed"
	}
	return d
}
