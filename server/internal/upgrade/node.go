package upgrade

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/release"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// A nodeInfo describes a node and its upgrade request. Tier is the effective tier.
// Presence is unknown only while nodes reconnect to a restarted server, and Hello is
// nil until the node has reconnected.
type nodeInfo struct {
	api.Node
	request  request // the zero value if there is none
	outdated bool    // the agent is online, but only polls because its protocol is unsupported
}

// busy reports whether the agent is working on a request.
func (n nodeInfo) busy() bool { return n.request.unfinished() && n.request.delivered }

// nextVersion returns the version that the agent is upgrading to, if any.
func (n nodeInfo) nextVersion() string {
	if n.busy() {
		return n.request.version
	}
	return ""
}

// A poll is an HTTP request from an agent whose heartbeats are rejected with 426
// Upgrade Required. It is the only sign that such a node can be upgraded.
type poll struct {
	at      time.Time
	version string
}

// pollTTL is how long a poll shows that a node is online. It allows for one missed
// poll at the slowest interval.
const pollTTL = 11 * time.Minute

// pollTopic is the bus topic of polls. The payload is the node ID, followed by a
// space and the agent's version unless the agent is no longer outdated. A server
// that misses a message catches up at the next poll, as it does after a restart.
const pollTopic = "upgrade-poll"

// recordContact records an agent's HTTP request as a poll on all servers, or clears
// the node's poll if the agent's protocol is supported.
func (s *Service) recordContact(c auth.Caller) {
	message := c.Node
	if c.Protocol < s.cfg.Protocol.Min || c.Protocol > s.cfg.Protocol.Max {
		message += " " + c.Version
	}
	if s.applyPoll(message) {
		s.cfg.Store.Bus().Publish(pollTopic, message)
	}
}

// applyPoll applies a message of [pollTopic] and reports whether it had an effect.
func (s *Service) applyPoll(message string) (changed bool) {
	nodeID, version, outdated := strings.Cut(message, " ")
	s.mu.Lock()
	defer s.mu.Unlock()
	_, known := s.polls[nodeID]
	if outdated {
		s.polls[nodeID] = poll{s.cfg.Clock(), version}
	} else {
		delete(s.polls, nodeID)
	}
	return outdated || known
}

// lastPoll returns a node's latest poll, unless it has expired.
func (s *Service) lastPoll(nodeID string, now time.Time) (poll, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, ok := s.polls[nodeID]
	return p, ok && now.Sub(p.at).Abs() < pollTTL
}

func (s *Service) newNodeInfo(stored api.Node, req request, now time.Time) nodeInfo {
	n := nodeInfo{Node: stored, request: req}
	if stored.Config != nil {
		n.Tier = stored.Config.Settings.EffectiveTier(stored.Tier)
	}
	if stored.Hello != nil {
		n.OS, n.Arch = cmp.Or(stored.Hello.OS, stored.OS), cmp.Or(stored.Hello.Arch, stored.Arch)
	}
	switch p, ok := s.lastPoll(stored.ID, now); {
	case ok && (stored.LastSeenAt == nil || !p.at.Before(*stored.LastSeenAt)):
		n.outdated, n.Presence, n.LastSeenAt, n.Hello = true, api.Online, &p.at, nil
		n.AgentVersion = cmp.Or(p.version, stored.AgentVersion)
	case stored.LastSeenAt == nil:
		n.Presence = api.Offline
	}
	n.AgentVersion = normalize(n.AgentVersion)
	return n
}

func (s *Service) loadNode(tx *store.Tx, nodeID string) (nodeInfo, error) {
	stored, err := s.cfg.Nodes.Load(tx, nodeID)
	if err != nil {
		return nodeInfo{}, err
	}
	req, err := findRequest(tx, nodeID)
	return s.newNodeInfo(stored, req, tx.Now), err
}

// selectNodes returns the nodes that sel names and the active nodes that it matches,
// sorted by name.
func (s *Service) selectNodes(tx *store.Tx, sel api.NodeSelector) (nodes []nodeInfo, err error) {
	if sel, err = node.ResolveSelector(tx, sel); err != nil {
		return nil, err
	}
	all, err := s.cfg.Nodes.ListNotRemoved(tx)
	if err != nil {
		return nil, err
	}
	requests, err := queryRequests(tx, `TRUE`)
	byNode := map[string]request{}
	for _, req := range requests {
		byNode[req.nodeID] = req
	}
	for _, stored := range all {
		row := node.Row{ID: stored.ID, Kind: stored.Kind, Labels: stored.Labels}
		if stored.Status == api.StatusActive && row.Matches(sel) || slices.Contains(sel.Nodes, stored.ID) {
			nodes = append(nodes, s.newNodeInfo(stored, byNode[stored.ID], tx.Now))
		}
	}
	return nodes, err
}

// loadTarget returns the target of a rollout. It has no binaries if the release no
// longer exists.
func loadTarget(tx *store.Tx, r rollout.Rollout) (t target, err error) {
	if err := json.Unmarshal(r.Params, &t.params); err != nil {
		return t, fmt.Errorf("decode settings of rollout %s: %w", r.ID, err)
	}
	t.version = r.VersionID
	if t.binaries, err = release.Binaries(tx, t.version); errors.Is(err, api.NotFound) {
		return t, nil
	}
	return t, err
}
