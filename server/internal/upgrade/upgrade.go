// Package upgrade moves nodes to another version of the agent.
//
// An upgrade is a rollout of a release, which is one agent version and its binaries.
// The rollout gives each node a request to run that version. The agent fetches the
// request in a signed upgrade document and then reports its progress. A node has at
// most one request, which the server can withdraw (cancel) until the agent has
// fetched it. See PROTOCOL.md, "Agent upgrades".
package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/bus"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/release"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Config holds the dependencies of a [Service]. All fields are required.
type Config struct {
	Store     *store.Store
	Hub       *nudge.Hub
	Authority *pki.Authority
	Nodes     *node.Service
	Presence  *presence.Tracker
	Clock     func() time.Time
	Protocol  api.ProtocolRange // versions that the server supports
}

// Service implements the upgrade endpoints and drives agent rollouts. It is safe for
// concurrent use.
type Service struct {
	cfg Config

	mu            sync.Mutex
	upgradeChecks map[string]upgradeCheck // by node ID; see [upgradeCheck]
}

// New returns a Service.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, upgradeChecks: map[string]upgradeCheck{}}
	cfg.Store.Bus().Subscribe(checkTopic, bus.Handler{Receive: func(message string) { s.applyCheck(message) }})
	return s
}

// wake notifies the rollout controller and waiting operators once tx commits.
func (s *Service) wake(tx *store.Tx) { tx.AfterCommit(func() { s.cfg.Hub.Nudge(rollout.Topic) }) }

// Upgrade implements [api.UpgradeAgents].
func (s *Service) Upgrade(
	ctx context.Context, req api.UpgradeAgentsRequest,
) (res api.UpgradeAgentsResponse, err error) {
	// Reading every node takes too long for a write transaction.
	var snapshot plan
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		snapshot, err = s.plan(tx, req)
		return err
	})
	if err != nil || req.DryRun {
		return snapshot.summary(), err
	}
	err = idempotency.Mutate(ctx, s.cfg.Store, &res, func(tx *store.Tx) error {
		p, err := s.refreshPlan(tx, snapshot)
		if err != nil {
			return err
		}
		res = p.summary()
		s.wake(tx)
		if err := s.takeOver(tx, p); err != nil || res.Upgrading == 0 {
			return err
		}
		started, err := s.startRollout(tx, p, req.Rollout)
		res.Rollout = &started
		return err
	})
	return res, err
}

// plan decides what an upgrade does with each selected node.
func (s *Service) plan(tx *store.Tx, req api.UpgradeAgentsRequest) (p plan, err error) {
	version, err := api.ParseVersion(req.Version)
	if err != nil {
		return p, err
	}
	binaries, err := release.Binaries(tx, version)
	if err != nil {
		return p, err
	}
	nodes, err := s.selectNodes(tx, req.NodeSelector)
	if err != nil {
		return p, err
	}
	if len(nodes) == 0 {
		return p, api.Errorf(api.NoNodeMatches, "no active machine matches; see `beckon node list`")
	}
	p = newPlan(target{version: version, binaries: binaries}, nodes)
	if len(p.skipped) == len(nodes) {
		return p, api.Errorf(api.NoEligibleNode, "no selected node can be upgraded: %s", p.describeSkipped())
	}
	return p, nil
}

// refreshPlan updates a plan that was computed in an earlier transaction. It reloads
// only the nodes whose upgrade requests have changed since then. The rollout rechecks
// everything else when it starts to upgrade a node.
func (s *Service) refreshPlan(tx *store.Tx, p plan) (plan, error) {
	// Acquire keeps the release from being deleted before the rollout exists.
	binaries, err := release.Acquire(tx, p.version)
	if err != nil {
		return p, err
	}
	requests, err := queryRequests(tx, `TRUE`)
	if err != nil {
		return p, err
	}
	current := make(map[string]request, len(requests))
	for _, req := range requests {
		current[req.nodeID] = req
	}
	changed := false
	selected := slices.Clone(p.selected)
	for i := range selected {
		if n := &selected[i]; n.request != current[n.ID] {
			if *n, err = s.loadNode(tx, n.ID); err != nil {
				return p, err
			}
			changed = true
		}
	}
	if !changed {
		return p, nil
	}
	return newPlan(target{version: p.version, binaries: binaries}, selected), nil
}

// takeOver removes the selected nodes from earlier upgrades, so that each node
// belongs to the newest one. A request that an agent has already fetched is left to
// finish. If a node is up to date, its failed request is deleted, because no new
// request will replace it.
func (s *Service) takeOver(tx *store.Tx, p plan) error {
	earlier, err := rollout.Select(tx, api.RolloutOfAgent, hasWork)
	if err != nil {
		return err
	}
	reason := "replaced by the upgrade to " + p.version
	for _, n := range p.selected {
		failed := n.request.state == api.UpgradeFailed || n.request.state == api.UpgradeRolledBack
		if n.request.unfinished() && !n.request.delivered || failed && p.upToDate(n) {
			if _, err := s.withdraw(tx, n.request, reason); err != nil {
				return err
			}
		}
	}
	for _, r := range earlier {
		members, err := r.Members(tx)
		if err != nil {
			return err
		}
		var taken []string
		for _, n := range p.selected {
			// A finished rollout keeps its failures as a record.
			if m, ok := members[n.ID]; ok && mayStillUpgrade(m) && (r.Open() || m.State != api.RolloutNodeFailed) {
				taken = append(taken, n.ID)
				delete(members, n.ID)
			}
		}
		if err := r.Skip(tx, reason, taken...); err != nil {
			return err
		}
		if r.Open() && len(taken) > 0 && !slices.ContainsFunc(slices.Collect(maps.Values(members)), mayStillUpgrade) {
			if err := r.SetState(tx, api.RolloutSuperseded, reason); err != nil {
				return err
			}
		}
	}
	return nil
}

// mayStillUpgrade reports whether a rollout may still upgrade a node.
func mayStillUpgrade(m rollout.Member) bool {
	return m.State != api.RolloutNodeSucceeded && m.State != api.RolloutNodeSkipped
}

// startRollout creates the rollout for a plan and starts its first batch.
func (s *Service) startRollout(tx *store.Tx, p plan, policy api.RolloutPolicy) (res api.Rollout, err error) {
	r := rollout.Rollout{
		Kind: api.RolloutOfAgent, VersionID: p.version, Policy: policy,
		Size: len(p.first) + len(p.last) + len(p.offline),
	}
	if r.Params, err = json.Marshal(p.params); err != nil {
		return res, fmt.Errorf("encode upgrade settings: %w", err)
	}
	if err := rollout.Create(tx, &r); err != nil {
		return res, err
	}
	if err := r.Add(tx, api.RolloutNodePending, 0, p.first...); err != nil {
		return res, err
	}
	if err := r.Add(tx, api.RolloutNodePending, 1, p.last...); err != nil {
		return res, err
	}
	if err := r.Add(tx, api.RolloutNodeOffline, 1, p.offline...); err != nil {
		return res, err
	}
	byReason := map[string][]string{}
	for _, n := range p.skipped {
		byReason[n.Message] = append(byReason[n.Message], n.NodeID)
	}
	for reason, ids := range byReason {
		if err := r.Add(tx, api.RolloutNodeSkipped, 0, ids...); err != nil {
			return res, err
		}
		if err := r.Skip(tx, reason, ids...); err != nil {
			return res, err
		}
	}
	if _, err := rollout.Step(tx, r.ID, Driver{s}); err != nil {
		return res, err
	}
	if r, err = rollout.Get(tx, r.ID); err != nil {
		return res, err
	}
	return r.Describe(tx)
}

// hasWork is an SQL condition for the rollouts that may still change nodes: running
// or paused ones, and completed ones with nodes that were offline.
const hasWork = `(ended_at = 0 OR state = 'completed' AND EXISTS (
	SELECT 1 FROM rollout_nodes m WHERE m.rollout_id = rollouts.id AND m.state = 'offline'))`

// Consumers implements [release.Consumer]. It prevents the deletion of a release
// that an upgrade still needs.
type Consumers struct{}

// NeedsRelease reports whether a node has yet to upgrade to a version.
func (Consumers) NeedsRelease(tx *store.Tx, version string) (inUse bool, err error) {
	err = tx.QueryRow(`
		SELECT EXISTS (SELECT 1 FROM rollouts WHERE kind = 'agent' AND version_id = $1 AND `+hasWork+`)
			OR EXISTS (SELECT 1 FROM node_upgrades u WHERE u.version = $1 AND `+isUnfinished+`)`,
		version).Scan(&inUse)
	if err != nil {
		return false, fmt.Errorf("check for upgrades to %s: %w", version, err)
	}
	return inUse, nil
}

// Prune deletes the finished upgrades that exceed the retention limits. It keeps an
// upgrade that issued a node's latest request or is waiting for an offline node.
func (s *Service) Prune(ctx context.Context, retention store.Retention) error {
	return rollout.Prune(ctx, s.cfg.Store, retention, api.RolloutOfAgent, `
		EXISTS (SELECT 1 FROM node_upgrades u WHERE u.rollout_id = o.id)
		OR o.id IN (SELECT id FROM rollouts WHERE kind = 'agent' AND `+hasWork+`)`)
}

// PurgeNode deletes a node's upgrade request and reports whether it had one.
func PurgeNode(tx *store.Tx, nodeID string) (bool, error) {
	return tx.ExecAffected(`DELETE FROM node_upgrades WHERE node_id = $1`, nodeID)
}
