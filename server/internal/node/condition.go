package node

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
)

// conditions are all there are of a node, in the order in which they are shown.
// To add one, write what it is worked out by and add a row here.
var conditions = []struct {
	kind api.ConditionType
	of   func(view) api.Condition
}{
	{api.ConditionConnected, connected},
	{api.ConditionConfig, configInForce},
	{api.ConditionCompatible, compatible},
	{api.ConditionDocker, dockerAvailable},
	{api.ConditionClock, clockRight},
	{api.ConditionDuplicateIdentity, identityForked},
}

// view is what conditions are worked out by.
type view struct {
	api.Node                   // as operators see it
	told     string            // the digest of the config that it should have
	echoes   string            // of the one that it says it has
	refused  *auth.Caller      // its last call, where that was turned away for its protocol
	streams  bool              // its stream is open
	serves   api.ProtocolRange // what this server does
}

// judge works out the conditions of an active node. One that does not say by
// itself since when it holds does so since that was first seen.
func (s *Service) judge(n api.Node, now time.Time) []api.Condition {
	v := view{Node: n, streams: s.Hub.Streams.Open(n.ID), serves: s.Protocol}
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.vitals[n.ID]
	if known != nil {
		v.told, v.echoes, v.refused = known.told, known.echoes, known.refused
	}
	if n.Config != nil {
		v.told = n.Config.Digest
	}
	all := make([]api.Condition, len(conditions))
	for i, condition := range conditions {
		c := condition.of(v)
		c.Type = condition.kind
		if c.Since == nil && known != nil {
			since := known.held[i].as(c, now)
			c.Since = &since
		}
		all[i] = c
	}
	return all
}

func is(status api.ConditionStatus, reason, message string) api.Condition {
	return api.Condition{Status: status, Reason: reason, Message: message}
}

// unheard is a condition on which the node has the only word, and has not said
// it, or not for long.
func unheard(v view) api.Condition {
	if v.Protocol == 0 {
		return is(api.ConditionUnknown, "NotSeenSinceStart", "the server has heard nothing of it since its own start")
	}
	return is(api.ConditionUnknown, "NotReported", "its agent has not said it, or not for a while")
}

func connected(v view) api.Condition {
	rung, why := "", ""
	if v.Wake != nil {
		rung, why = v.Wake.Transport, v.Wake.Reason
	}
	switch {
	case v.streams:
		return is(api.ConditionTrue, "Open", "")
	case v.Presence != api.Online:
		c := is(api.ConditionFalse, "NoStream", "nothing reaches it until it calls again")
		c.Since = v.LastSeenAt
		return c
	case rung == "long_poll":
		return is(api.ConditionTrue, "Polling", why)
	}
	return is(api.ConditionFalse, "NoStream", cmp.Or(why, "it learns of commands with its next heartbeat"))
}

func configInForce(v view) api.Condition {
	switch {
	case v.Presence != api.Online:
		c := is(api.ConditionUnknown, "NotConnected", "it learns what it was told when it calls again")
		c.Since = v.LastSeenAt
		return c
	case v.told == "":
		return is(api.ConditionFalse, "NotEchoed", "it has not been told yet")
	case v.echoes == v.told:
		return is(api.ConditionTrue, "Echoed", "")
	case v.echoes != "", v.Hello != nil && slices.Contains(v.Hello.Capabilities, api.CapabilityConfigDigest):
		return is(api.ConditionFalse, "NotEchoed", "it has not taken what it was told last; where that lasts, its events say why")
	case v.Hello != nil:
		return is(api.ConditionUnknown, "AgentDoesNotEcho", "its agent does not know of this, or does not say what it does: upgrade it")
	}
	return unheard(v)
}

func compatible(v view) api.Condition {
	if v.refused != nil {
		reason, upgrade := "ProtocolTooOld", "agent"
		if v.refused.Protocol > v.serves.Max {
			reason, upgrade = "ProtocolTooNew", "server"
		}
		return is(api.ConditionFalse, reason, fmt.Sprintf("its agent speaks protocol %d, and this server %d to %d: upgrade the %s",
			v.refused.Protocol, v.serves.Min, v.serves.Max, upgrade))
	}
	switch {
	case v.Protocol == 0:
		return unheard(v)
	case v.Protocol < v.serves.Max:
		return is(api.ConditionTrue, "LegacyAgent",
			fmt.Sprintf("its agent speaks protocol %d, and %d is the newest here: upgrade it before the old one goes", v.Protocol, v.serves.Max))
	}
	return is(api.ConditionTrue, "Current", "")
}

// dockerReasons has a word for each that an agent gives.
var dockerReasons = map[string]string{
	"absent": "Absent", "forbidden": "PermissionDenied", "unresponsive": "Unresponsive", "too_old": "TooOld",
}

func dockerAvailable(v view) api.Condition {
	if v.Health == nil {
		return unheard(v)
	}
	docker, said := v.Health.Runtimes[string(api.RuntimeDocker)]
	switch {
	case !said:
		return unheard(v)
	case docker.Available:
		return is(api.ConditionTrue, "Available", "")
	}
	return is(api.ConditionFalse, cmp.Or(dockerReasons[docker.Reason], "Unusable"), docker.Message)
}

func clockRight(v view) api.Condition {
	if v.ClockSkewS == nil {
		return unheard(v)
	}
	const advice = "what it says of times is wrong, all else works: set its clock, or have it follow a time server"
	skew := *v.ClockSkewS
	switch limit := int64(api.MaxSkew / time.Second); {
	case skew > limit:
		return is(api.ConditionFalse, "Ahead", fmt.Sprintf("its clock is %d s ahead of the server's; %s", skew, advice))
	case skew < -limit:
		return is(api.ConditionFalse, "Behind", fmt.Sprintf("its clock is %d s behind the server's; %s", -skew, advice))
	}
	return is(api.ConditionTrue, "Synchronized", "")
}

func identityForked(v view) api.Condition {
	if v.DuplicateAgent == nil {
		return is(api.ConditionFalse, "SingleAgent", "")
	}
	c := is(api.ConditionTrue, "MultipleAgents", "a state folder or a machine was copied, and the copy is refused: "+
		"stop the agent there, remove its state folder and join with a new token; it calls from "+cmp.Or(v.DuplicateAgent.Address, "an unknown address"))
	c.Since = &v.DuplicateAgent.Since
	return c
}
