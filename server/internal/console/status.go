package console

import (
	"cmp"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
)

// A severity selects the icon and color of a status.
type severity string

const (
	severityOK       severity = "ok"
	severityPending  severity = "pending"
	severityWarning  severity = "warning"
	severityError    severity = "error"
	severityInactive severity = "inactive"
	severityUnknown  severity = "unknown"
)

type status struct {
	Severity severity
	Text     string
}

// statusOf classifies a state of any API resource. A state that it does not
// recognize is displayed as unknown, never as healthy.
func statusOf(state any) status {
	s := status{severityUnknown, titleFor(state)}
	switch fmt.Sprint(state) {
	case "ok", "online", "active", "running", "healthy", "completed", "succeeded", "resolved", "verified", "valid",
		"connected", "current", "enabled":
		s.Severity = severityOK
	case "pending", "waiting", "queued", "delivered", "acked",
		"starting", "deploying", "updating", "removing", "unused", "creating", "stopping", "restoring", "importing",
		"draining", "connecting":
		s.Severity = severityPending
	case "warning", "degraded", "paused", "restarting", "awaiting_approval", "rolled_back", "expired", "overdue",
		"stale":
		s.Severity = severityWarning
	case "failure", "failed", "rejected", "unhealthy", "offline", "firing", "denied", "unavailable", "unreachable",
		"failing":
		s.Severity = severityError
	case "stopped", "not_deployed", "canceled", "superseded", "replaced", "removed", "revoked", "left",
		"skipped", "used", "done", "disabled", "closed":
		s.Severity = severityInactive
	}
	return s
}

// progressStatus is statusOf for rollouts, batches, builds and operations, where
// "running" means unfinished rather than healthy.
func progressStatus(state any) status {
	s := statusOf(state)
	if fmt.Sprint(state) == "running" {
		s.Severity = severityPending
	}
	return s
}

func nodeStatus(n api.Node) status {
	if n.Status == api.StatusActive {
		return statusOf(n.Presence)
	}
	return statusOf(n.Status)
}

func instanceStatus(i api.Instance) status {
	if i.State == api.InstanceRunning && i.Health != "" {
		return statusOf(i.Health)
	}
	return statusOf(i.State)
}

// conditionText has the labels of each node condition. An unknown condition is
// labeled with its subject, as in "Clock unknown".
var conditionText = map[api.ConditionType]struct{ healthy, unhealthy, subject string }{
	api.ConditionConnected:         {"Receives commands instantly", "No live connection", "Connection"},
	api.ConditionConfig:            {"Settings applied", "Settings not applied", "Settings"},
	api.ConditionCompatible:        {"Agent compatible", "Agent incompatible", "Compatibility"},
	api.ConditionDocker:            {"Docker available", "Docker unavailable", "Docker"},
	api.ConditionRegistry:          {"Registry reachable", "Registry unreachable", "Registry"},
	api.ConditionClock:             {"Clock synchronized", "Clock not synchronized", "Clock"},
	api.ConditionStateWritable:     {"State directory writable", "State directory not writable", "State directory"},
	api.ConditionIngress:           {"Ingress ready", "Ingress not ready", "Ingress"},
	api.ConditionMesh:              {"Mesh ready", "Mesh not ready", "Mesh"},
	api.ConditionDuplicateIdentity: {"Identity unique", "Duplicate identity", "Identity"},
}

func conditionStatus(c api.Condition) status {
	text, healthy := conditionText[c.Type], api.ConditionTrue
	if c.Type == api.ConditionDuplicateIdentity {
		healthy = api.ConditionFalse
	}
	switch c.Status {
	case api.ConditionUnknown:
		return status{severityUnknown, cmp.Or(text.subject, string(c.Type)) + " unknown"}
	case healthy:
		return status{severityOK, cmp.Or(text.healthy, string(c.Type))}
	}
	return status{severityWarning, cmp.Or(text.unhealthy, "Not "+string(c.Type))}
}

// nodeProblems returns the unhealthy conditions of an online node.
func nodeProblems(n api.Node) (problems []string) {
	for _, c := range n.Conditions {
		if s := conditionStatus(c); s.Severity == severityWarning && n.Presence == api.Online {
			problems = append(problems, s.Text)
		}
	}
	return problems
}

// meter is the utilization of a resource.
type meter struct {
	Name         string
	Percent      int
	Known, Stale bool
}

// nodeUsage returns the CPU, memory and disk meters of a node.
func nodeUsage(n api.Node) []meter {
	var sample api.NodeMetrics
	if n.Metrics != nil && n.Metrics.Node != nil {
		sample = *n.Metrics.Node
	}
	stale := n.Metrics == nil || !n.Metrics.Current || n.Presence != api.Online
	return []meter{
		newMeter("CPU", sample.CPUPct, 100, stale),
		newMeter("Memory", sample.MemUsed, n.MemBytes, stale),
		newMeter("Disk", sample.DiskUsed, n.DiskBytes, stale),
	}
}

func newMeter[T int64 | float64](name string, used *T, capacity T, stale bool) meter {
	if used == nil || capacity <= 0 {
		return meter{Name: name}
	}
	return meter{Name: name, Percent: int(100 * *used / capacity), Known: true, Stale: stale}
}

// segment is a part of a progress bar. Offset and Width are percentages.
type segment struct {
	Status        status
	Count         int
	Offset, Width float64
}

func segments[S ~string](counts map[S]int, total int, order []S) (bar []segment) {
	var offset float64
	for _, state := range order {
		if n := counts[state]; n > 0 {
			width := 100 * float64(n) / float64(max(total, n))
			s := statusOf(state)
			if string(state) == string(api.RolloutNodeOffline) {
				s.Severity = severityUnknown // the node catches up later
			}
			bar = append(bar, segment{s, n, offset, width})
			offset += width
		}
	}
	return bar
}

// rolloutProgress returns a rollout's progress bar. Pending nodes are its
// unfilled part.
func rolloutProgress(r api.Rollout) []segment {
	return segments(r.Counts, r.Nodes, []api.RolloutNodeState{
		api.RolloutNodeSucceeded, api.RolloutNodeFailed, api.RolloutNodeUpdating,
		api.RolloutNodeOffline, api.RolloutNodeSkipped,
	})
}

func batchProgress(b api.Batch) []segment { return segments(b.Commands, b.Nodes, api.States) }
