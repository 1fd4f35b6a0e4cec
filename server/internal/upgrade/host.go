package upgrade

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/release"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// A host is what the server knows about a node's agent. Its Tier is the effective
// one. Its Presence is unknown only while nodes reconnect to a restarted server, and
// its Hello is nil until they have.
type host struct {
	api.Node
	request  request // the zero value if there is none
	outdated bool    // it is online, but polls because its protocol is unsupported
}

// busy reports whether the agent is working on a request.
func (h host) busy() bool { return h.request.unfinished() && h.request.delivered }

// nextVersion returns the version that the agent is moving to, if any.
func (h host) nextVersion() string {
	if h.busy() {
		return h.request.version
	}
	return ""
}

// A poll is a request from an agent whose heartbeats are rejected with 426. It is
// the only sign that such a node can be upgraded.
type poll struct {
	at      time.Time
	version string
}

// pollTTL is how long a poll shows that a node is online. It allows for one missed
// poll at the slowest interval.
const pollTTL = 11 * time.Minute

// recordContact notes a request from an agent.
func (s *Service) recordContact(c auth.Caller) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.Protocol >= s.cfg.Protocol.Min && c.Protocol <= s.cfg.Protocol.Max {
		delete(s.polls, c.Node)
	} else {
		s.polls[c.Node] = poll{s.cfg.Clock(), c.Version}
	}
}

// lastPoll returns a node's latest poll, unless it has expired.
func (s *Service) lastPoll(nodeID string, now time.Time) (poll, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, ok := s.polls[nodeID]
	return p, ok && now.Sub(p.at).Abs() < pollTTL
}

func (s *Service) newHost(n api.Node, req request, now time.Time) host {
	h := host{Node: n, request: req}
	if n.Config != nil {
		h.Tier = n.Config.Settings.EffectiveTier(n.Tier)
	}
	if n.Hello != nil {
		h.OS, h.Arch = cmp.Or(n.Hello.OS, n.OS), cmp.Or(n.Hello.Arch, n.Arch)
	}
	switch p, ok := s.lastPoll(n.ID, now); {
	case ok && (n.LastSeenAt == nil || !p.at.Before(*n.LastSeenAt)):
		h.outdated, h.Presence, h.LastSeenAt, h.Hello = true, api.Online, &p.at, nil
		h.AgentVersion = cmp.Or(p.version, n.AgentVersion)
	case n.LastSeenAt == nil:
		h.Presence = api.Offline
	}
	h.AgentVersion = normalize(h.AgentVersion)
	return h
}

func (s *Service) loadHost(tx *store.Tx, nodeID string) (host, error) {
	n, err := s.cfg.Nodes.Load(tx, nodeID)
	if err != nil {
		return host{}, err
	}
	req, err := findRequest(tx, nodeID)
	return s.newHost(n, req, tx.Now), err
}

// selectHosts returns the nodes that sel names and the active nodes that it matches,
// sorted by name.
func (s *Service) selectHosts(tx *store.Tx, sel api.NodeSelector) (hosts []host, err error) {
	if sel, err = node.ResolveSelector(tx, sel); err != nil {
		return nil, err
	}
	nodes, err := s.cfg.Nodes.ListNotRemoved(tx)
	if err != nil {
		return nil, err
	}
	requests, err := queryRequests(tx, `TRUE`)
	byNode := map[string]request{}
	for _, req := range requests {
		byNode[req.nodeID] = req
	}
	for _, n := range nodes {
		matches := n.Status == api.StatusActive && node.Row{ID: n.ID, Labels: n.Labels}.Matches(sel)
		if matches || slices.Contains(sel.Nodes, n.ID) {
			hosts = append(hosts, s.newHost(n, byNode[n.ID], tx.Now))
		}
	}
	return hosts, err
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
