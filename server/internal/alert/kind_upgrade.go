package alert

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// failedUpgrades returns the findings of [rolloutFailed] about agent upgrades: those
// that failures have paused, and the latest one if it failed.
func failedUpgrades(tx *store.Tx) (map[target]finding, error) {
	stopped, err := rollout.Select(tx, api.RolloutOfAgent, `
		state = 'paused' OR state = 'failed' AND id = (SELECT MAX(id) FROM rollouts WHERE kind = 'agent')`)
	if err != nil {
		return nil, err
	}
	found := map[target]finding{}
	for _, r := range stopped {
		f := finding{status: failing, detail: r.Title() + " failed: " + r.Message}
		if r.State == api.RolloutPaused {
			if !r.PausedByFailures() {
				continue
			}
			f.detail = r.Title() + " is paused: " + r.Message
		}
		if held, err := r.Held(tx); err != nil {
			return nil, err
		} else if held { // it may have been fixed since the backup
			f.status = unknown
		}
		found[target{Group: r.ID, ID: r.ID}] = f
	}
	return found, nil
}

// checkUpgrade returns the finding for an upgrade that [failedUpgrades] omitted.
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
