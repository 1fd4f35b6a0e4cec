package alert

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

const (
	// groupWait is the longest that an alert is held back so that it can include
	// targets that began to fail slightly later.
	groupWait = 30 * time.Second
	// resolveAfter is how long a target must stay healthy to count as recovered.
	resolveAfter = time.Minute
)

// A target is the subject of an alert, such as a node or an app on a node. Targets
// with the same App and Group, which may be empty, can share an alert.
type target struct {
	App   string `json:"app,omitempty"`
	Group string `json:"group,omitempty"`
	ID    string `json:"id"` // meaning depends on the alert kind; usually a node ID
}

type status int

const (
	unknown status = iota // no current data, so the target neither fires nor recovers
	healthy
	failing
	obsolete // the rule no longer applies, for example to a removed node
)

// A finding is the observed state of a target.
type finding struct {
	status status
	node   string // node name, if the target is on a node
	detail string // how the target is failing, or why it is obsolete
}

// A member is a target in an alert.
type member struct {
	target
	Node   string `json:"node,omitempty"`
	Detail string `json:"detail,omitempty"`
	Ended  bool   `json:"ended,omitempty"`  // it recovered or became obsolete
	Reason string `json:"reason,omitempty"` // why it became obsolete
}

// A storedAlert is an alert with its targets. Its ID is empty until it is saved.
type storedAlert struct {
	api.Alert
	members []member
}

// timers holds the debounce state: when each target without an alert began to
// fail, and when each target with an alert became healthy.
type timers struct{ failing, healthy map[target]time.Time }

// snapshot is the input for evaluating one rule.
type snapshot struct {
	now      time.Time
	delay    time.Duration // how long a target must fail before an alert fires
	firing   []storedAlert
	findings map[target]finding
}

// evaluate returns the alerts that are new or changed, and the timers for the
// next evaluation. It does no I/O and does not modify its arguments.
func evaluate(s snapshot, previous timers) (changed []storedAlert, next timers) {
	next = timers{failing: map[target]time.Time{}, healthy: map[target]time.Time{}}
	alerted := map[target]bool{}
	for _, r := range s.firing {
		members := slices.Clone(r.members)
		for i := range members {
			m := &members[i]
			if m.Ended {
				continue
			}
			alerted[m.target] = true
			switch f := s.findings[m.target]; f.status {
			case failing:
				m.Node = f.node
				if r.NodeCount <= 1 { // alerts for several nodes do not show per-node details
					m.Detail = f.detail
				}
			case healthy:
				next.healthy[m.target] = cmp.Or(previous.healthy[m.target], s.now)
				m.Ended = s.now.Sub(next.healthy[m.target]) >= resolveAfter
			case obsolete:
				m.Ended, m.Reason = true, f.detail
			case unknown:
			}
		}
		if !slices.Equal(members, r.members) {
			r.members = members
			r.resolveIfEnded(s.now)
			changed = append(changed, r)
		}
	}
	pending := map[string][]target{} // by app and group
	for t, f := range s.findings {
		if f.status == failing && !alerted[t] {
			next.failing[t] = cmp.Or(previous.failing[t], s.now)
			key := t.App + "/" + t.Group
			pending[key] = append(pending[key], t)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(pending)) {
		if r, ok := s.fire(pending[key], next.failing); ok {
			changed = append(changed, r)
		}
	}
	return changed, next
}

// fire returns an alert for the targets that have been failing for the rule's
// delay. It reports false if there are none, or if the alert should wait for other
// targets that began to fail within groupWait of the first.
func (s snapshot) fire(targets []target, since map[target]time.Time) (r storedAlert, ok bool) {
	slices.SortFunc(targets, func(a, b target) int {
		return cmp.Or(since[a].Compare(since[b]), cmp.Compare(a.ID, b.ID))
	})
	first := targets[0]
	r.Alert = api.Alert{App: first.App, State: api.AlertFiring, StartedAt: since[first], FiredAt: s.now}
	for _, t := range targets {
		if s.now.Sub(since[t]) < s.delay {
			return r, since[t].Sub(r.StartedAt) > groupWait
		}
		f := s.findings[t]
		r.members = append(r.members, member{target: t, Node: f.node, Detail: f.detail})
	}
	return r, true
}

// resolveIfEnded resolves the alert if none of its members is still affected.
func (r *storedAlert) resolveIfEnded(now time.Time) {
	var reason string
	for _, m := range r.members {
		if !m.Ended {
			return
		}
		reason = cmp.Or(reason, m.Reason)
	}
	r.resolve(now, reason)
}

func (r *storedAlert) resolve(now time.Time, reason string) {
	r.State, r.ResolvedAt, r.Resolution = api.AlertResolved, &now, reason
}
