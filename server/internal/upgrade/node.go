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

// A nodeInfo describes a node and its upgrade request. In the embedded Node:
//   - Tier is the privilege level in effect, after any limit set on the server.
//   - Presence is unknown only while nodes reconnect to a restarted server.
//   - Hello, the system information that the agent reports, is nil until the node
//     has reconnected.
type nodeInfo struct {
	api.Node
	request  request // the zero value if there is none
	outdated bool    // the agent is online, but its protocol version is unsupported; see upgradeCheck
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

// An upgradeCheck is a call to an upgrade endpoint by an outdated agent, meaning an
// agent whose protocol version is unsupported. The server rejects its heartbeats
// with 426 Upgrade Required, so these calls are the only sign that it is online.
type upgradeCheck struct {
	at      time.Time
	version string
}

// checkTTL is how long a node counts as online after an [upgradeCheck]. It allows for
// one missed check at the longest interval between checks.
const checkTTL = 11 * time.Minute

// checkTopic is the bus topic on which servers share upgrade checks. The payload is
// "NODE_ID VERSION" for an outdated agent, or "NODE_ID" if the agent is no longer
// outdated. A server that misses a message or restarts catches up at the next check.
const checkTopic = "upgrade-poll"

// recordContact records an agent's call as an [upgradeCheck] on all servers. If the
// agent's protocol is supported, it deletes the node's last check instead.
func (s *Service) recordContact(c auth.Caller) {
	message := c.Node
	if c.Protocol < s.cfg.Protocol.Min || c.Protocol > s.cfg.Protocol.Max {
		message += " " + c.Version
	}
	if s.applyCheck(message) {
		s.cfg.Store.Bus().Publish(checkTopic, message)
	}
}

// applyCheck applies a message of [checkTopic] and reports whether it had an effect.
func (s *Service) applyCheck(message string) (changed bool) {
	nodeID, version, outdated := strings.Cut(message, " ")
	s.mu.Lock()
	defer s.mu.Unlock()
	_, known := s.upgradeChecks[nodeID]
	if outdated {
		s.upgradeChecks[nodeID] = upgradeCheck{s.cfg.Clock(), version}
	} else {
		delete(s.upgradeChecks, nodeID)
	}
	return outdated || known
}

// lastCheck returns a node's latest upgrade check, unless it has expired.
func (s *Service) lastCheck(nodeID string, now time.Time) (upgradeCheck, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	check, ok := s.upgradeChecks[nodeID]
	return check, ok && now.Sub(check.at).Abs() < checkTTL
}

func (s *Service) newNodeInfo(stored api.Node, req request, now time.Time) nodeInfo {
	n := nodeInfo{Node: stored, request: req}
	if stored.Config != nil {
		n.Tier = stored.Config.Settings.EffectiveTier(stored.Tier)
	}
	if stored.Hello != nil {
		n.OS, n.Arch = cmp.Or(stored.Hello.OS, stored.OS), cmp.Or(stored.Hello.Arch, stored.Arch)
	}
	switch check, ok := s.lastCheck(stored.ID, now); {
	case ok && (stored.LastSeenAt == nil || !check.at.Before(*stored.LastSeenAt)):
		n.outdated, n.Presence, n.LastSeenAt, n.Hello = true, api.Online, &check.at, nil
		n.AgentVersion = cmp.Or(check.version, stored.AgentVersion)
	case stored.LastSeenAt == nil:
		n.Presence = api.Offline
	}
	n.AgentVersion = normalizeVersion(n.AgentVersion)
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

// selectNodes returns the nodes that sel lists explicitly, whatever their status, and
// the active nodes that it matches, sorted by name.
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

// loadTarget returns the agent version that a rollout installs. The result has no
// binaries if that version is no longer on the server.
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
