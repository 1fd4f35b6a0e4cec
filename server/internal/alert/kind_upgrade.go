package alert

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// hasLateFailure matches a rollout whose upgrade failed on a node after the rollout
// ended. It stops matching once that node gets another upgrade request, is upgraded
// manually or is removed.
const hasLateFailure = `EXISTS (
	SELECT 1 FROM node_upgrades u JOIN nodes n ON n.id = u.node_id
	WHERE u.rollout_id = rollouts.id AND u.state IN ('failed', 'rolled_back') AND u.updated_at > rollouts.ended_at
		AND n.status = 'active' AND n.agent_version NOT IN (u.version, 'v' || u.version))`

// failedUpgrades returns the findings of [rolloutFailed] about agent upgrades. It
// covers rollouts that are paused because of failures, the latest rollout if it
// failed, and completed rollouts that have since failed on a node.
func failedUpgrades(tx *store.Tx) (map[target]finding, error) {
	stopped, err := rollout.Select(tx, api.RolloutOfAgent, `
		state = 'paused' OR state = 'failed' AND id = (SELECT MAX(id) FROM rollouts WHERE kind = 'agent')
		OR state = 'completed' AND `+hasLateFailure)
	if err != nil {
		return nil, err
	}
	found := map[target]finding{}
	for _, r := range stopped {
		f := finding{status: failing, detail: r.Title() + " failed: " + r.Message}
		if r.State == api.RolloutCompleted {
			f.detail = r.Title() + " completed, but has since failed on at least one node"
		}
		if r.State == api.RolloutPaused {
			if !r.PausedByFailures() {
				continue
			}
			f.detail = r.Title() + " is paused: " + r.Message
		}
		if held, err := r.Held(tx); err != nil {
			return nil, err
		} else if held {
			// The rollout was restored from a backup, and the failure may have been
			// fixed since that backup was taken.
			f.status = unknown
		}
		found[target{Group: r.ID, ID: r.ID}] = f
	}
	return found, nil
}

// checkUpgrade returns the current status of an agent rollout that [failedUpgrades]
// does not report as failing.
func checkUpgrade(tx *store.Tx, id string) (finding, error) {
	r, err := rollout.Get(tx, id)
	switch r.State {
	case api.RolloutRunning, api.RolloutPaused:
		return finding{}, err // another attempt is in progress
	case api.RolloutCompleted:
		return finding{status: healthy}, err
	case api.RolloutCanceled:
		return finding{status: obsolete, detail: "the rollout was canceled"}, err
	}
	return finding{status: obsolete, detail: "a newer upgrade replaces it"}, err
}
