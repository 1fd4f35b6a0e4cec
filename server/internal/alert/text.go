package alert

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/notify"
)

// withDescription returns r with its kind, nodes and text filled in. They are derived
// from k and from r.members, the targets (such as nodes) that the alert covers.
func (r storedAlert) withDescription(k kind) storedAlert {
	var nodes []string
	var detail string
	resolved := r.State == api.AlertResolved
	for _, m := range r.members {
		if m.Ended && !resolved {
			continue
		}
		if detail = m.Detail; m.Node != "" {
			nodes = append(nodes, m.Node)
		}
	}
	// The detail describes one node's current state, so omit it for a group of nodes
	// and after the alert is resolved.
	if len(nodes) > 1 || len(nodes) == 1 && resolved {
		detail = ""
	}
	slices.Sort(nodes)
	r.Kind = k.defaults().Kind
	r.NodeCount, r.Nodes = len(nodes), nodes[:min(len(nodes), api.MaxAlertNodes)]
	r.Summary, r.Remedy = k.describe(r.Alert, detail)
	return r
}

// describeNodes names an alert's nodes, as in "web-1 (detail)" or "3 nodes".
func describeNodes(a api.Alert, detail string) string {
	switch {
	case a.NodeCount != 1:
		return fmt.Sprintf("%d nodes", a.NodeCount)
	case detail == "":
		return a.Nodes[0]
	}
	return fmt.Sprintf("%s (%s)", a.Nodes[0], detail)
}

// message returns the notification for an alert that has just fired or been
// resolved. Its times are absolute, because delivery may be delayed.
func message(a api.Alert) notify.Message {
	const layout = "2006-01-02 15:04 MST"
	m := notify.Message{Title: a.Summary, Path: "/alerts", Fields: map[string]string{
		"id": a.ID, "kind": string(a.Kind), "state": string(a.State), "app": a.App,
		"node_count": strconv.Itoa(a.NodeCount), "nodes": strings.Join(a.Nodes, ","),
	}}
	if a.App != "" {
		m.Path = "/apps/" + a.App
	} else if a.NodeCount == 1 {
		m.Path = "/nodes/" + a.Nodes[0]
	}
	if a.NodeCount > 1 {
		m.Body = "Nodes: " + api.JoinNames(a.Nodes, a.NodeCount, len(a.Nodes)) + "\n"
	}
	m.Body += "Detected at " + a.StartedAt.Format(layout) + ".\n"
	switch {
	case a.State == api.AlertFiring:
		m.Body += a.Remedy
	case a.Resolution == "":
		m.Title = "Resolved: " + m.Title
		m.Body += "Resolved at " + a.ResolvedAt.Format(layout) + "."
	default:
		m.Title = "Closed: " + m.Title
		m.Body += fmt.Sprintf("Closed at %s because %s.", a.ResolvedAt.Format(layout), a.Resolution)
		m.Path = "/alerts" // the node or app may no longer exist
	}
	return m
}
