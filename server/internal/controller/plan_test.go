package controller

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/scheduler"
)

func TestPlan(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	siteA, siteB := api.Labels{"site": "a"}, api.Labels{"site": "b"}
	rolloutOf := func(number int64, state api.RolloutState, labels api.Labels) target {
		return target{
			Rollout:      rollout.Rollout{ID: "rol", Version: number, State: state},
			params:       params{Placement: api.Placement{Labels: labels}},
			requirements: api.Requirements{Tier: api.TierDeploy},
		}
	}
	type edit func(*desired, *appNode)
	next := func(state api.RolloutState, labels api.Labels) edit {
		return func(d *desired, _ *appNode) { d.next = rolloutOf(3, state, labels) }
	}
	failed := func(times int, ago time.Duration) edit {
		return func(_ *desired, n *appNode) { n.failures, n.failedAt = times, now.Add(-ago) }
	}
	// Each case plans for one node, after revision 2 has been rolled out to site a.
	for _, tt := range []struct {
		name     string
		labels   api.Labels // the node's labels
		revision int64      // revision on the node, or 0 if the node does not have the app
		edit     edit
		want     string // the action, followed by "now" if it is ready to execute
	}{
		{"up to date", siteA, 2, nil, "keep"},
		{"unrelated", siteB, 0, nil, ""},
		{"late joiner", siteA, 0, nil, "add now"},
		{"behind", siteA, 1, nil, "update now"},
		{"relabeled", siteB, 2, nil, "remove now"},
		{"offline", siteA, 1, func(_ *desired, n *appNode) { n.Online = false }, "update"},
		{"ineligible", siteA, 2, func(_ *desired, n *appNode) { n.Tier = new(0) }, "keep"},
		{"ineligible and behind", siteA, 1, func(_ *desired, n *appNode) { n.Tier = new(0) }, "update"},
		{"removal not permitted", siteB, 2, func(_ *desired, n *appNode) { n.Tier = new(0) }, "blocked"},
		{"cordoned", siteA, 1, func(_ *desired, n *appNode) { n.Availability = api.Cordoned }, "update now"},
		{"last copy drained", siteA, 2, func(_ *desired, n *appNode) { n.Availability = api.Draining }, "blocked"},
		{"stopped on the node", siteA, 1, func(_ *desired, n *appNode) { n.stopped = true }, "update"},
		{"state unknown", siteA, 1, func(_ *desired, n *appNode) { n.state = api.DeploymentUnknown }, "update"},
		{"command in progress", siteB, 2, func(_ *desired, n *appNode) { n.commandPending = true }, "remove"},
		{"operation being queued", siteA, 1, func(d *desired, _ *appNode) { d.operationPending = true }, "update"},
		{"orphan", siteA, 0, func(_ *desired, n *appNode) { n.orphan = true }, "blocked"},
		{"adopted elsewhere", siteB, 2, func(_ *desired, n *appNode) { n.adoptedAfterStable = true }, "blocked"},
		{"backing off", siteA, 1, failed(3, 19*time.Minute), "update"},
		{"backoff over", siteA, 1, failed(3, 20*time.Minute), "update now"},
		{"backoff is capped", siteA, 1, failed(99, maxRetryDelay), "update now"},
		{"rollout running", siteA, 0, next(api.RolloutRunning, siteA), "add"},
		{"rollout paused", siteA, 0, next(api.RolloutPaused, siteA), "add now"},
		{"updated before a cancel", siteA, 3, next(api.RolloutCanceled, siteA), "keep"},
		{"rolled back", siteA, 3, func(d *desired, _ *appNode) { d.stable.RollbackOf = 3 }, "update now"},
		{"old site during a move", siteA, 2, next(api.RolloutRunning, siteB), "keep"},
		{"new site after a cancel", siteB, 3, next(api.RolloutCanceled, siteB), "keep"},
		{"new site after a failure", siteB, 0, next(api.RolloutFailed, siteB), ""},
		{"no rollout on record", siteB, 2, func(d *desired, _ *appNode) { d.stable = target{} }, "keep"},
	} {
		d := desired{stable: rolloutOf(2, api.RolloutCompleted, siteA), now: now}
		n := appNode{Node: scheduler.Node{ID: "n", Labels: tt.labels, Online: true}}
		if tt.revision > 0 {
			n.observed = observed{deploymentID: "dep", revision: tt.revision, state: api.DeploymentRunning}
		}
		if tt.edit != nil {
			tt.edit(&d, &n)
		}
		c := newPlanner(d, []appNode{n}).plan()[0]
		got := string(c.action)
		if c.ready {
			got += " now"
		}
		if got != tt.want || c.reason == "" {
			t.Errorf("%s: plan() = %q (%s), want %q with a reason", tt.name, got, c.reason, tt.want)
		}
	}
}

func TestMarkLost(t *testing.T) {
	for _, tt := range []struct {
		name           string
		offlineMinutes []time.Duration // by node; 0 means online
		want           bool            // whether the first node is marked as lost
	}{
		{"not offline long enough", []time.Duration{4, 0}, false},
		{"one of two", []time.Duration{5, 0}, true},
		{"minority", []time.Duration{5, 5, 0, 0, 0}, true},
		{"half went offline together", []time.Duration{5, 4, 0, 0}, false},
		{"others went offline much earlier", []time.Duration{5, 900, 900, 0}, true},
	} {
		var nodes []scheduler.Node
		for _, minutes := range tt.offlineMinutes {
			d := minutes * time.Minute
			nodes = append(nodes, scheduler.Node{Online: d == 0, OfflineFor: d, LastSeen: time.Unix(0, 0).Add(-d)})
		}
		if markLost(nodes, DefaultRescheduleAfter); nodes[0].Lost != tt.want {
			t.Errorf("%s: Lost = %v, want %v", tt.name, nodes[0].Lost, tt.want)
		}
	}
}
