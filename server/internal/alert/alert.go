// Package alert detects problems in the fleet, stores them as alerts and queues
// notifications about them.
//
// Alerts are durable. The timers that debounce them are in memory, so that time
// in which the server was not running never counts toward a delay.
package alert

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/mesh"
	"github.com/beckon-fleet/beckon/server/internal/notify"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Interval is how often [Service.Evaluate] should run.
const Interval = 15 * time.Second

// reconnectTime is the longest that an agent waits between connection attempts.
const reconnectTime = 30 * time.Second

// A kind detects and describes one type of problem. Its descriptions are sent to
// external services in notifications, so they must not include free-form messages
// from nodes.
type kind interface {
	// defaults returns the kind's rule with its default settings.
	defaults() api.AlertRule
	// scan returns a finding for every failing target, and may include other targets.
	// It should be cheap if no target is failing.
	scan(tx *store.Tx, rule api.AlertRule) (map[target]finding, error)
	// check returns the finding for a target that has an alert but that scan omitted.
	check(tx *store.Tx, rule api.AlertRule, t target) (finding, error)
	// describe returns an alert's text. detail is empty for a group of nodes.
	describe(a api.Alert, detail string) (summary, remedy string)
}

// Service evaluates alert rules and serves alerts. It is safe for concurrent use.
type Service struct {
	store    *store.Store
	presence *presence.Tracker
	notifier *notify.Service
	kinds    []kind // sorted by name

	mu     sync.Mutex // held during an evaluation
	timers map[api.AlertKind]timers
}

// New returns a Service with the built-in rules.
func New(st *store.Store, tracker *presence.Tracker, meshService *mesh.Service, notifier *notify.Service) *Service {
	return &Service{
		store: st, presence: tracker, notifier: notifier,
		kinds: []kind{
			appUnhealthy{},
			backupFailed{},
			backupOverdue{},
			buildFailed{},
			certificateFailing{},
			databaseDown{},
			databaseReadOnly{},
			diskNearlyFull{tracker},
			ingressDown{},
			inventoryStale{},
			meshDown{meshService},
			nodeOffline{},
			rolloutFailed{},
		},
	}
}

// ResetTimers restarts the debounce timers. A new leader must call it, because it has
// not observed the fleet since it was last the leader.
func (s *Service) ResetTimers() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timers = nil
}

// Evaluate fires, updates and resolves alerts. It writes to the database only if
// an alert changes.
func (s *Service) Evaluate(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.presence.Sync(ctx); err != nil {
		return err
	}
	var changed []storedAlert
	err := s.store.View(ctx, func(tx *store.Tx) (err error) {
		changed, s.timers, err = s.plan(tx)
		return err
	})
	if err != nil || len(changed) == 0 {
		return err
	}
	return s.store.Update(ctx, func(tx *store.Tx) error {
		changed, _, err := s.plan(tx) // the state may have changed in the meantime
		for i := 0; i < len(changed) && err == nil; i++ {
			err = s.save(tx, changed[i])
		}
		return err
	})
}

// plan observes the fleet and evaluates every enabled rule.
func (s *Service) plan(tx *store.Tx) (changed []storedAlert, next map[api.AlertKind]timers, err error) {
	// After a restart, suspension or clock change, the stored state is stale
	// until the agents have had time to reconnect.
	if s.presence.IdleTime(time.Time{}, tx.Now) < s.presence.OfflineAfter()+reconnectTime {
		return nil, nil, nil
	}
	rules, err := s.rules(tx)
	if err != nil {
		return nil, nil, err
	}
	firing, err := loadFiring(tx)
	if err != nil {
		return nil, nil, err
	}
	next = map[api.AlertKind]timers{}
	for i, rule := range rules {
		if !rule.Enabled {
			continue
		}
		observed, err := observe(tx, s.kinds[i], rule, firing[rule.Kind])
		if err != nil {
			return nil, nil, fmt.Errorf("evaluate %s: %w", rule.Kind, err)
		}
		var records []storedAlert
		records, next[rule.Kind] = evaluate(observed, s.timers[rule.Kind])
		for _, r := range records {
			changed = append(changed, r.withDescription(s.kinds[i]))
		}
	}
	return changed, next, nil
}

func observe(tx *store.Tx, k kind, rule api.AlertRule, firing []storedAlert) (s snapshot, err error) {
	s = snapshot{now: tx.Now, delay: time.Duration(rule.DelayS) * time.Second, firing: firing}
	if s.findings, err = k.scan(tx, rule); err != nil {
		return s, err
	}
	for _, r := range firing {
		for _, m := range r.members {
			if _, found := s.findings[m.target]; found || m.Ended {
				continue
			}
			if s.findings[m.target], err = k.check(tx, rule, m.target); err != nil {
				return s, err
			}
		}
	}
	return s, nil
}
