package command

import (
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// CheckNode returns [api.WrongNodeKind], [api.NodeInactive], [api.TierTooLow] or
// [api.CapabilityMissing] if the node cannot accept a command with the given
// requirements. If the node's tier (its permission level) is unknown, the agent checks
// the tier itself. If the node's capabilities are unknown, the server checks them when
// the agent acks the command.
func (s *Service) CheckNode(n node.Row, r api.Requirements) error {
	if err := n.CheckMachine(); err != nil {
		return err
	}
	switch {
	case n.Status == api.StatusAwaitingApproval:
		return api.Errorf(api.NodeInactive,
			"node %s has status %s; only active nodes accept commands, so approve it first", n.Name, n.Status)
	case n.Status != api.StatusActive:
		return api.Errorf(api.NodeInactive,
			"node %s has status %s; only active nodes accept commands", n.Name, n.Status)
	case n.Tier != nil && *n.Tier < int(r.Tier):
		return api.Errorf(api.TierTooLow, "node %s allows tier %d, but this operation requires tier %d (%s)",
			n.Name, *n.Tier, r.Tier, tierPurposes[r.Tier])
	}
	if hello, _ := s.nodes.Hello(n.ID); hello != nil {
		return checkCapabilities(n.Name, r.Capabilities, hello.Capabilities)
	}
	return nil
}

var tierPurposes = map[api.Tier]string{
	api.TierOperate: "start and stop apps",
	api.TierDeploy:  "deploy and remove apps",
	api.TierManage:  "host access",
}

func checkCapabilities(nodeName string, required, declared []string) error {
	if missing := api.MissingCapabilities(required, declared); len(missing) > 0 {
		return api.Errorf(api.CapabilityMissing, "the agent on node %s does not support %s; upgrade the agent",
			nodeName, strings.Join(missing, ", "))
	}
	return nil
}

// unsupportedBy returns a function that reports whether the calling agent is known
// to lack a capability that a command needs. Capabilities reported by an earlier
// agent process are ignored, because the agent may have been upgraded since.
func (s *Service) unsupportedBy(caller auth.Caller) func(Command) bool {
	hello, session := s.nodes.Hello(caller.Node)
	return func(c Command) bool {
		return hello != nil && session == caller.Session &&
			len(api.MissingCapabilities(c.Requires, hello.Capabilities)) > 0
	}
}

// cancelUnsupported cancels the node's unacked commands that are unsupported.
func (s *Service) cancelUnsupported(tx *store.Tx, nodeID string, unsupported func(Command) bool) error {
	return s.forEach(tx, func(tx *store.Tx, c Command) (err error) {
		if unsupported(c) {
			_, err = s.abortUnacked(tx, c, api.Canceled, string(api.CapabilityMissing))
		}
		return err
	}, `WHERE c.node_id = $1 AND `+isUnfinished+` AND c.state <> 'acked' ORDER BY c.seq`, nodeID)
}
