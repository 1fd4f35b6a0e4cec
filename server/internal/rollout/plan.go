package rollout

import (
	"fmt"

	"github.com/beckon-fleet/beckon/api"
)

// progress summarizes the states of a rollout's nodes for [decide].
type progress struct {
	// Whether any node is in each state.
	pending, updating, succeeded, failed, offline bool
	// Number of failed nodes, not counting those that an operator skipped.
	failures int
	// Set only if no node is updating.
	health
}

// health counts the nodes that were updated since the last batch that passed its
// health check.
type health struct {
	healthy     int // sent a heartbeat after the minimum healthy time
	unconfirmed int // succeeded, but not yet confirmed healthy
	wentOffline int // went offline after they began the update
}

// tooManyWentOffline reports whether the update itself seems to take nodes offline.
func (h health) tooManyWentOffline() bool {
	return h.wentOffline >= 2 && h.wentOffline > h.healthy+h.unconfirmed
}

// decision is the next step of a running rollout.
type decision struct {
	state    api.RolloutState
	message  string
	failed   bool // roll back if the policy requires it, instead of changing to the state above
	newBatch int  // size of the batch to begin, if any
	start    bool // start pending nodes
}

const everyNodeFailed = "the update failed on every node"

// decide plans the next step of a running rollout.
func decide(r Rollout, p progress) decision {
	canary := *r.Policy.Canary > 0 && !r.CanaryPassed
	// Once the rollout completes, offline nodes are updated when they reconnect. So
	// if any node is offline, even the last batch must pass its health check before
	// the rollout completes.
	verified := p.unconfirmed == 0 && (p.healthy > 0 || r.CanaryPassed)
	running := func(format string, args ...any) decision {
		return decision{state: api.RolloutRunning, message: fmt.Sprintf(format, args...)}
	}
	switch {
	case p.failed && !p.pending && !p.updating && !p.succeeded && !p.offline:
		return decision{state: api.RolloutFailed, failed: true, message: everyNodeFailed}
	case p.failures > 0 && canary:
		return decision{state: api.RolloutPaused, failed: true, message: "the canary failed"}
	case p.failures >= r.Policy.MaxFailures:
		message := fmt.Sprintf("the update failed on %d of its nodes (max_failures is %d)",
			p.failures, r.Policy.MaxFailures)
		return decision{state: api.RolloutPaused, failed: true, message: message}
	case p.tooManyWentOffline():
		message := fmt.Sprintf("%d nodes went offline after they began the update", p.wentOffline)
		return decision{state: api.RolloutPaused, message: message}
	case p.updating, p.pending && r.BatchRemaining > 0:
		d := running("updating batch %d", r.Batches)
		d.start = p.pending && r.BatchRemaining > 0
		return d
	case !p.pending && (r.RollbackOf > 0 || p.succeeded && (verified || !p.offline)):
		return decision{state: api.RolloutCompleted}
	case p.unconfirmed > 0:
		return running("waiting for batch %d to stay healthy for %ds", r.Batches, *r.Policy.MinHealthyS)
	case !p.pending:
		return running("waiting for an eligible node to come online")
	}
	d := running("updating batch %d", r.Batches+1)
	d.start, d.newBatch = true, r.MaxParallel()
	if canary && p.healthy == 0 {
		d.newBatch = min(d.newBatch, *r.Policy.Canary)
	}
	return d
}
