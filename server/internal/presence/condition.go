package presence

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
)

// conditions lists all node conditions in display order. To add one, write its
// eval function and add it here. The function returns the zero value if the
// condition does not apply to the node. See PROTOCOL.md, "Conditions".
var conditions = []struct {
	kind api.ConditionType
	eval func(*conditionInput) api.Condition
}{
	{api.ConditionConnected, connected},
	{api.ConditionConfig, configApplied},
	{api.ConditionCompatible, compatible},
	{api.ConditionDocker, dockerAvailable},
	{api.ConditionRegistry, registryReachable},
	{api.ConditionClock, clockSynchronized},
	{api.ConditionStateWritable, stateWritable},
	{api.ConditionDuplicateIdentity, duplicateIdentity},
	{api.ConditionIngress, ingressReady},
	{api.ConditionMesh, meshReady},
}

// conditionInput is the data that conditions are computed from.
type conditionInput struct {
	api.Node
	desiredDigest  string       // of the config the agent should have
	reportedDigest string       // of the config the agent has applied
	incompatible   *auth.Caller // set if the last request used an unsupported protocol
	streamOpen     bool
	supported      api.ProtocolRange
}

// transition records the last change of a condition.
type transition struct {
	status api.ConditionStatus
	reason string
	at     time.Time
}

// update records c if its status or reason has changed, or if the clock was set
// back by more than skew.
func (t *transition) update(c api.Condition, now time.Time, skew time.Duration) {
	if t.status != c.Status || t.reason != c.Reason || t.at.Sub(now) > skew {
		*t = transition{c.Status, c.Reason, now.UTC()}
	}
}

// RefreshConditions evaluates the conditions of a node that has just sent a
// request, so that transition times do not depend on when the node is next read.
func (t *Tracker) RefreshConditions(nodeID string) {
	now, streamOpen := t.clock(), t.streams.Open(nodeID)
	t.mu.Lock()
	defer t.mu.Unlock()
	in := &t.refreshInput
	*in = conditionInput{streamOpen: streamOpen}
	in.ID, in.Status, in.Presence = nodeID, api.StatusActive, api.Online
	t.applyLiveStateLocked(&in.Node, now)
	t.evalConditionsLocked(in, now, func(api.Condition, *transition) {})
}

// evalConditions computes the conditions of a joined node. Unless an eval
// function sets Since, it is the time when the current value was first observed.
func (t *Tracker) evalConditions(n api.Node, now time.Time) []api.Condition {
	in := &conditionInput{Node: n, streamOpen: t.streams.Open(n.ID)}
	result := make([]api.Condition, 0, len(conditions))
	t.mu.Lock()
	defer t.mu.Unlock()
	t.evalConditionsLocked(in, now, func(c api.Condition, last *transition) {
		if last != nil {
			c.Since = new(last.at)
		}
		if c.Status != "" && appliesTo(c.Type, &n) {
			result = append(result, c)
		}
	})
	return result
}

// appliesTo reports whether a node has the feature that a condition describes.
func appliesTo(kind api.ConditionType, n *api.Node) bool {
	switch kind {
	case api.ConditionIngress:
		return n.Ingress
	case api.ConditionMesh:
		return n.Mesh
	case api.ConditionDocker, api.ConditionStateWritable:
		return n.Kind != api.NodeKindKubernetes
	}
	return true
}

// evalConditionsLocked adds the tracker's data about the node to the input, evaluates
// each condition and calls visit with the condition and its updated transition. The
// transition is nil if the condition sets its own Since, or if the tracker has no
// health record for the node.
func (t *Tracker) evalConditionsLocked(in *conditionInput, now time.Time, visit func(api.Condition, *transition)) {
	in.supported = t.protocol
	in.streamOpen = in.streamOpen || t.streamLoggedLocked(in.ID, now)
	h := t.health[in.ID]
	if h != nil {
		in.desiredDigest, in.reportedDigest, in.incompatible = h.desiredDigest, h.reportedDigest, h.incompatible
	}
	if in.Config != nil {
		in.desiredDigest = in.Config.Digest
	}
	for i, def := range conditions {
		c := def.eval(in)
		c.Type = def.kind
		var last *transition
		if c.Since == nil && h != nil {
			last = &h.transitions[i]
			last.update(c, now, t.ClockSkew())
		}
		visit(c, last)
	}
}

func condition(status api.ConditionStatus, reason, message string) api.Condition {
	return api.Condition{Status: status, Reason: reason, Message: message}
}

// notReported is the value of a condition whose input is missing or stale.
func notReported(in *conditionInput) api.Condition {
	if in.Protocol == 0 {
		return condition(api.ConditionUnknown, "NotSeenSinceStart", "no heartbeat since the server started")
	}
	return condition(api.ConditionUnknown, "NotReported", "the agent has not reported this recently")
}

func connected(in *conditionInput) api.Condition {
	transport := cmp.Or(in.TransportStatus, &api.TransportStatus{})
	switch {
	case in.streamOpen:
		return condition(api.ConditionTrue, "Open", "")
	case in.Presence != api.Online:
		c := condition(api.ConditionFalse, "NoStream", "the node is unreachable until its agent reconnects")
		c.Since = in.LastSeenAt
		return c
	case transport.Transport == "long_poll":
		return condition(api.ConditionTrue, "Polling", transport.Reason)
	}
	return condition(api.ConditionFalse, "NoStream",
		cmp.Or(transport.Reason, "changes are delayed until the next heartbeat"))
}

func configApplied(in *conditionInput) api.Condition {
	switch {
	case in.Presence != api.Online:
		c := condition(api.ConditionUnknown, "NotConnected", "the agent will fetch its config when it reconnects")
		c.Since = in.LastSeenAt
		return c
	case in.desiredDigest == "":
		return condition(api.ConditionFalse, "NotApplied", "the config has not been sent to the agent yet")
	case in.reportedDigest == in.desiredDigest:
		return condition(api.ConditionTrue, "Applied", "")
	case in.reportedDigest != "",
		in.Hello != nil && slices.Contains(in.Hello.Capabilities, api.CapabilityConfigDigest):
		return condition(api.ConditionFalse, "NotApplied",
			"the agent has not applied the latest config; if this persists, check the node's events")
	case in.Hello != nil:
		return condition(api.ConditionUnknown, "NotReported",
			"the agent does not report which config it has applied; upgrade the agent")
	}
	return notReported(in)
}

func compatible(in *conditionInput) api.Condition {
	if in.incompatible != nil {
		reason, outdated := "ProtocolTooOld", "agent"
		if in.incompatible.Protocol > in.supported.Max {
			reason, outdated = "ProtocolTooNew", "server"
		}
		return condition(api.ConditionFalse, reason, fmt.Sprintf(
			"the agent uses protocol %d, but this server supports %d to %d; upgrade the %s",
			in.incompatible.Protocol, in.supported.Min, in.supported.Max, outdated))
	}
	switch {
	case in.Protocol == 0:
		return notReported(in)
	case in.Protocol < in.supported.Max:
		return condition(api.ConditionTrue, "LegacyAgent", fmt.Sprintf(
			"the agent uses protocol %d, but the latest is %d; upgrade the agent before support ends",
			in.Protocol, in.supported.Max))
	}
	return condition(api.ConditionTrue, "Current", "")
}

// dockerReasons maps the reasons in [api.RuntimeHealth] to condition reasons.
var dockerReasons = map[string]string{
	"absent":       "Absent",
	"forbidden":    "PermissionDenied",
	"unresponsive": "Unresponsive",
	"too_old":      "TooOld",
}

func dockerAvailable(in *conditionInput) api.Condition {
	if in.Health == nil {
		return notReported(in)
	}
	docker, ok := in.Health.Runtimes[string(api.RuntimeDocker)]
	switch {
	case !ok:
		return notReported(in)
	case docker.Available:
		return condition(api.ConditionTrue, "Available", "")
	}
	return condition(api.ConditionFalse, cmp.Or(dockerReasons[docker.Reason], "Unusable"), docker.Message)
}

func registryReachable(in *conditionInput) api.Condition {
	switch {
	case in.Health == nil || in.Health.Registry == nil || !in.Health.Registry.Configured:
		return api.Condition{}
	case in.Health.Registry.Reachable:
		return condition(api.ConditionTrue, "Reachable", "")
	}
	return condition(api.ConditionFalse, "Unreachable",
		"the node gets no new instances until it can use the built-in registry: "+in.Health.Registry.Error)
}

func clockSynchronized(in *conditionInput) api.Condition {
	if in.ClockSkewS == nil {
		return notReported(in)
	}
	const format = "the node's clock is %d s %s the server's, which affects only the timestamps " +
		"it reports; set the clock or enable NTP"
	skew := *in.ClockSkewS
	switch limit := int64(api.MaxSkew / time.Second); {
	case skew > limit:
		return condition(api.ConditionFalse, "Ahead", fmt.Sprintf(format, skew, "ahead of"))
	case skew < -limit:
		return condition(api.ConditionFalse, "Behind", fmt.Sprintf(format, -skew, "behind"))
	}
	return condition(api.ConditionTrue, "Synchronized", "")
}

func stateWritable(in *conditionInput) api.Condition {
	switch {
	case in.Health == nil || in.Health.State == nil:
		return notReported(in)
	case in.Health.State.Writable:
		return condition(api.ConditionTrue, "Writable", "")
	}
	return condition(api.ConditionFalse, "WriteFailed", fmt.Sprintf(
		"the agent cannot write to its state directory, so commands may stall (%s); "+
			"free disk space on the node or make the directory writable", in.Health.State.Message))
}

func ingressReady(in *conditionInput) api.Condition {
	if in.Health == nil || in.Health.Ingress == nil {
		return notReported(in)
	}
	h := in.Health.Ingress
	if h.Ready {
		return condition(api.ConditionTrue, string(api.IngressServing), "")
	}
	reason := cmp.Or(api.Printable(string(h.Reason)), string(api.IngressCaddyUnavailable))
	return condition(api.ConditionFalse, reason, h.Message)
}

func meshReady(in *conditionInput) api.Condition {
	if in.Health == nil || in.Health.Mesh == nil {
		return notReported(in)
	}
	h := in.Health.Mesh
	if h.Ready {
		return condition(api.ConditionTrue, string(api.MeshConfigured), "")
	}
	reason := cmp.Or(api.Printable(string(h.Reason)), string(api.MeshUnavailable))
	return condition(api.ConditionFalse, reason, h.Message)
}

// DuplicateIdentityHint explains the cause of a duplicate identity and its fix.
const DuplicateIdentityHint = "a state directory or a machine was copied. " +
	"On the copy, stop the agent, remove its state directory and join with a new token"

func duplicateIdentity(in *conditionInput) api.Condition {
	if in.DuplicateAgent == nil {
		return condition(api.ConditionFalse, "SingleAgent", "")
	}
	c := condition(api.ConditionTrue, "MultipleAgents", fmt.Sprintf("a second agent at %s is being rejected: %s",
		cmp.Or(in.DuplicateAgent.Address, "an unknown address"), DuplicateIdentityHint))
	c.Since = &in.DuplicateAgent.Since
	return c
}
