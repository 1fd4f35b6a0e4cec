// Package scheduler decides which nodes should run an app. It does no I/O, and
// its decisions do not depend on the order of its input.
//
// The scheduler computes only the desired placement. The caller decides when it is
// safe to remove an app from a node that is no longer selected.
package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// App holds the properties of an app revision that affect scheduling.
type App struct {
	Placement          api.Placement
	Spec               api.AppSpec // may be redacted
	Requirements       api.Requirements
	Features           []string // must appear in the node's current health report
	NeedsEncryptionKey bool
	// DatabaseNode is the ID of the node that hosts the app's databases, if any. No
	// other node can run the app.
	DatabaseNode string

	// ImagePlatforms lists the platforms of each service's image, if they are known.
	ImagePlatforms map[string][]string
	// BuiltOn is the ID of the only node that may run the images, because it built
	// them without being enabled as a builder. It is empty if any node may.
	BuiltOn string
}

// Node is an active node. Fields that the node has not reported have their zero
// value and do not make it ineligible, except that required features must appear
// in Health.
type Node struct {
	ID, Name         string
	Labels           api.Labels
	Availability     api.Availability
	OS, Arch         string
	Tier             *int
	CPUCores         int
	MemBytes         int64
	HasEncryptionKey bool
	Hello            *api.Hello
	Health           *api.Health // nil once it has expired
	Online           bool
	LastSeen         time.Time     // time of the last heartbeat
	OfflineFor       time.Duration // time since LastSeen or a later server outage; 0 if online

	HasApp     bool // the app is deployed or being deployed here
	HasVolumes bool // the node has volumes with the app's data
	Lost       bool // the node has been offline long enough to be replaced

	// OldestVolumeID is the lowest of the time-ordered IDs of the app's volumes on
	// the node.
	OldestVolumeID string

	// The number of apps on the node and the sum of their reservations, in cores
	// and bytes. They are ignored if HasApp is set.
	AppCount      int
	ReservedCPU   float64
	ReservedMem   int64
	ReservedPorts []api.Port // see [FixedPorts]
	// SystemPorts are the host ports that ingress and the mesh listen on.
	SystemPorts []api.Port
}

// Decision is the outcome for one node.
type Decision struct {
	NodeID, NodeName string

	Matches  bool // the node has the placement's name or labels
	Selected bool // the node should have the app
	Eligible bool // the node is selected and may be sent a deploy once it is online
	Blocked  bool // the node is draining, but stays selected because the app cannot leave
	Reason   string
}

// candidate is a node that matches the placement.
type candidate struct {
	*Node
	decision         *Decision
	ineligibleReason string // empty if the node can be sent a deploy
}

// Schedule returns one decision for each node, in the same order. It takes
// O(n log n) time. An app stays on a node that merely becomes ineligible.
func Schedule(app App, nodes []Node) []Decision {
	decisions := make([]Decision, len(nodes))
	labelKeys := slices.Sorted(maps.Keys(app.Placement.Labels))
	filter := newFilter(app)
	var candidates []candidate
	lacksDatabases := "does not have " + describeDatabases(app.Spec)
	for i := range nodes {
		n, d := &nodes[i], &decisions[i]
		*d = Decision{NodeID: n.ID, NodeName: n.Name, Reason: mismatchReason(app.Placement, labelKeys, n)}
		if d.Reason == "" && app.DatabaseNode != "" && app.DatabaseNode != n.ID {
			d.Reason = lacksDatabases
		}
		if d.Reason == "" {
			d.Matches, d.Reason = true, filter.ineligibleReason(n)
			candidates = append(candidates, candidate{Node: n, decision: d, ineligibleReason: d.Reason})
		}
	}
	if app.Placement.Count > 0 {
		selectCount(app, candidates)
	} else {
		selectAll(app, candidates)
	}
	return decisions
}

// mismatchReason returns why n does not match p, or "" if it does.
func mismatchReason(p api.Placement, labelKeys []string, n *Node) string {
	switch {
	case p.IsEmpty():
		return "the app has no placement"
	case p.Node != "" && p.Node != n.ID && p.Node != n.Name:
		return "the app is placed on node " + p.Node
	}
	return labelMismatch(p.Labels, labelKeys, n)
}

// labelMismatch describes the first of the labels that n lacks, or returns "".
func labelMismatch(labels api.Labels, sortedKeys []string, n *Node) string {
	for _, key := range sortedKeys {
		if value, ok := n.Labels[key]; !ok || value != labels[key] {
			return fmt.Sprintf("does not have the label %s=%s", key, labels[key])
		}
	}
	return ""
}

// selectAll selects the nodes for an app that runs on one named node or on every
// node that matches its labels.
func selectAll(app App, candidates []candidate) {
	p := app.Placement
	reason := "has the labels " + p.Labels.String()
	blocked := "no other matching node can run the app; add one, or remove the app"
	if p.Node != "" {
		reason = "named in the app's placement"
		blocked = "the app is placed on this node by name; deploy it to another node, or remove it"
	}
	if app.DatabaseNode != "" {
		blocked = "the app must stay with " + describeDatabases(app.Spec)
	}
	hasAlternative := slices.ContainsFunc(candidates, func(c candidate) bool {
		return c.Online && !c.draining() && (c.HasApp || c.ineligibleReason == "")
	})
	for _, c := range candidates {
		switch {
		case c.HasApp && c.draining() && hasAlternative:
			c.decision.Reason = "draining"
		case c.HasApp && c.draining():
			c.blockDrain(blocked)
		case c.HasApp || c.ineligibleReason == "":
			c.choose(reason)
		}
	}
}

func (n *Node) draining() bool { return n.Availability == api.Draining }

// choose selects the node. If it is offline or ineligible, that is appended to the
// reason.
func (c candidate) choose(reason string) {
	if !c.Online {
		reason += "; waiting for the node to come online"
	}
	if c.ineligibleReason != "" {
		reason += "; cannot be deployed to: " + c.ineligibleReason
	}
	c.decision.Selected, c.decision.Eligible, c.decision.Reason = true, c.ineligibleReason == "", reason
}

// blockDrain selects a draining node that the app cannot leave.
func (c candidate) blockDrain(reason string) {
	c.choose("cannot be drained: " + reason)
	c.decision.Blocked = true
}

// Reservation returns the CPU cores and bytes of memory that an app reserves on each
// of its nodes. Each replica reserves its CPU limit and its memory reservation. A
// replica without a memory reservation reserves its memory limit instead. Jobs reserve
// nothing, because they run only briefly.
func Reservation(spec api.AppSpec) (cpuCores float64, memBytes int64) {
	const maxReplicaBytes = 1 << 46 // keeps the sum from overflowing
	for _, name := range spec.ServiceNames() {
		if spec.IsJob(name) {
			continue
		}
		r, replicas := spec.Services[name].Resources, spec.Services[name].ReplicaCount()
		cpuCores += float64(replicas) * r.CPUCores
		memBytes += int64(replicas) * min(cmp.Or(r.MemReservationBytes, r.MemBytes), maxReplicaBytes)
	}
	return cpuCores, memBytes
}
