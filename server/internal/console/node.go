package console

import (
	"fmt"
	"net/url"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/chart"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

func loadNodes(r *request) api.Page[api.Node] {
	req := api.ListNodesRequest{
		PageRequest: r.pageRequest(),
		Search:      r.filter("q"),
		Label:       r.filter("label"),
	}
	switch state := r.FormValue("status"); api.Presence(state) {
	case "":
		req.Joined = true
	case api.Online, api.Offline, api.PresenceUnknown:
		req.Status, req.Presence = api.StatusActive, api.Presence(state)
	default:
		req.Status = api.NodeStatus(state)
	}
	return get(r, api.ListNodes, req)
}

// nodeHeader is the data that all tabs of a node share.
type nodeHeader struct{ Node api.Node }

func loadNodeHeader(r *request) nodeHeader {
	n := get(r, api.GetNode, api.NodeRequest{Node: r.PathValue("node")})
	if n.Kind == api.NodeKindKubernetes { // a cluster has its own pages
		r.err = redirectError("/clusters/" + url.PathEscape(r.PathValue("node")))
	}
	return nodeHeader{n}
}

type nodePage struct {
	nodeHeader
	Charts      []chart.Chart
	Deployments api.Page[api.Deployment]
	Drain       []api.NodeApp // apps that remain on a draining node
	Databases   []api.Database
}

func loadNode(r *request) nodePage {
	p := nodePage{nodeHeader: loadNodeHeader(r)}
	p.Charts = nodeCharts(r, p.Node)
	p.Deployments = loadDeployments(r, api.ListDeploymentsRequest{Node: p.Node.ID})
	p.Databases = currentDatabases(r, p.Node.ID)
	if p.Node.Availability == api.Draining {
		p.Drain = get(r, api.ListNodeApps, api.ListNodeAppsRequest{Node: p.Node.ID}).Items
	}
	return p
}

type nodeSettingsPage struct {
	nodeHeader
	Builder api.Builder
}

func loadNodeSettings(r *request) nodeSettingsPage {
	h := loadNodeHeader(r)
	return nodeSettingsPage{h, get(r, api.GetNodeBuilder, api.NodeRequest{Node: h.Node.ID})}
}

type nodeCommandsPage struct {
	nodeHeader
	Commands api.Page[api.CommandStatus]
}

func loadNodeCommands(r *request) nodeCommandsPage {
	h := loadNodeHeader(r)
	req := api.ListCommandsRequest{PageRequest: r.pageRequest(), Node: h.Node.ID}
	return nodeCommandsPage{h, get(r, api.ListCommands, req)}
}

type nodeDiagnosticsPage struct {
	nodeHeader
	Diagnosis *api.Diagnosis
	Pending   []api.CommandStatus
}

func loadNodeDiagnostics(r *request) nodeDiagnosticsPage {
	p := loadNodeCommands(r)
	return nodeDiagnosticsPage{
		nodeHeader: p.nodeHeader,
		Diagnosis:  getOptional(r, api.GetDiagnosis, api.NodeRequest{Node: p.Node.ID}),
		Pending: slices.DeleteFunc(p.Commands.Items, func(c api.CommandStatus) bool {
			return c.Kind != api.Diagnostics.Name() || c.State.Terminal()
		}),
	}
}

type updateNodeAction = action[api.UpdateNodeRequest, api.NodeUpdate]

var nodeActions = map[string]anyAction{
	"node/label": updateNodeAction{
		endpoint: adminOnly(api.UpdateNode), bulkParam: "node", preview: previewNodeUpdate,
		label: "Edit labels", submitLabel: "Save", title: "Edit labels of $node", message: "Labels saved",
		help: "Labels determine which apps, secrets and SSH grants a machine receives.",
		fields: []form.Field{
			{Name: "set", Label: "Add or change", Placeholder: "site=berlin, role=web"},
			{Name: "unset", Label: "Remove", Help: "Label keys, separated by commas."},
		},
		build: func(v *form.Values) api.UpdateNodeRequest {
			return api.UpdateNodeRequest{
				Node: v.String("node"), SetLabels: v.Labels("set"), UnsetLabels: v.List("unset"),
			}
		},
	},
	"node/rename": updateNodeAction{
		endpoint: adminOnly(api.UpdateNode), preview: previewNodeUpdate,
		label: "Rename", title: "Rename $node", message: "Renamed $node to $name",
		fields: []form.Field{{Name: "name", Label: "New name", Help: nameHelp, Required: true}},
		build: func(v *form.Values) api.UpdateNodeRequest {
			return api.UpdateNodeRequest{Node: v.String("node"), Name: v.String("name")}
		},
		redirect: func(res api.NodeUpdate) string { return "/nodes/" + res.Node.Name },
	},
	"node/cordon": availabilityAction(api.Cordoned, "Cordon", "Cordoned $node",
		"A cordoned node keeps and updates its apps, but receives no new ones."),
	"node/uncordon": availabilityAction(api.Schedulable, "Uncordon", "Uncordoned $node",
		"An uncordoned node receives apps again."),
	"node/drain": availabilityAction(api.Draining, "Drain", "Draining $node",
		"Apps are moved to other nodes or removed. Their volumes are kept."),
	"node/diagnose": action[api.SendCommandRequest, api.SendCommandResponse]{
		endpoint: api.SendCommand, bulkParam: "node",
		label: "Run diagnostics", title: "Run diagnostics on $node?", message: "Diagnostics queued",
		help: "The agent tests its network path to the server. This takes about half a minute.",
		build: func(v *form.Values) api.SendCommandRequest {
			return api.SendCommandRequest{Node: v.String("node"), Kind: api.Diagnostics.Name(), Payload: []byte("{}")}
		},
	},
	"node/settings": action[api.PutNodeSettingsRequest, api.Node]{
		endpoint: api.PutNodeSettings, fields: settingsFields,
		label: "Edit settings", submitLabel: "Save", title: "Agent settings of $node", message: "Settings saved",
		help:    "Empty fields use the fleet's settings.",
		prepare: fillNodeSettings,
		build: func(v *form.Values) api.PutNodeSettingsRequest {
			return api.PutNodeSettingsRequest{Node: v.String("node"), Settings: parseSettings(v)}
		},
	},
	"node/signed": action[api.AllowSignedRequest, api.Node]{
		endpoint: api.AllowSigned, fields: []form.Field{allowSignedField},
		label: "Change", submitLabel: "Save", title: "Authentication of $node", message: "Authentication saved",
		prepare: func(r *request, d *dialog) { d.set("signed", targetNode(r).AllowSigned) },
		build: func(v *form.Values) api.AllowSignedRequest {
			return api.AllowSignedRequest{Node: v.String("node"), Allow: v.Bool("signed")}
		},
	},
	"node/revoke": action[api.RevokeNodeRequest, api.Node]{
		endpoint: api.RevokeNode, bulkParam: "node", destructive: true,
		label: "Revoke", title: "Revoke $node?", message: "Revoked $node",
		help: "A revoked machine loses access immediately and needs a new token to join again. " +
			"Beckon can no longer manage its apps.",
		prepare: func(r *request, d *dialog) {
			if targetsCluster(r) {
				d.Help = "The agent loses access immediately and needs a new token to join again. " +
					"It stays in the cluster until you run helm uninstall."
			}
		},
		build: func(v *form.Values) api.RevokeNodeRequest { return api.RevokeNodeRequest{Node: v.String("node")} },
	},
	"node/remove": action[api.DeleteNodeRequest, api.Node]{
		endpoint: api.DeleteNode, destructive: true,
		label: "Remove", title: "Remove $node?", message: "Removed $node",
		help: "This revokes the node and deletes its record. It cannot be undone.",
		fields: []form.Field{{
			Name: "force", Type: "checkbox", Label: "Remove even if it has apps", Help: "They keep running, unmanaged.",
		}},
		prepare: func(r *request, d *dialog) {
			if targetsCluster(r) {
				d.Fields = nil
				d.Help = "This revokes the agent and removes the cluster and its inventory from Beckon. " +
					"Nothing in the cluster is deleted."
			}
		},
		build: func(v *form.Values) api.DeleteNodeRequest {
			return api.DeleteNodeRequest{Node: v.String("node"), Force: v.Bool("force")}
		},
		redirect: nodeListURL,
	},
}

func fillNodeSettings(r *request, d *dialog) {
	n := targetNode(r)
	fillSettings(d, n.Settings)
	if n.Kind == api.NodeKindKubernetes {
		d.Fields = slices.DeleteFunc(d.Fields, func(f form.Field) bool {
			return f.Name == "tier" || f.Name == "interval"
		})
	}
}

func targetNode(r *request) api.Node {
	return get(r, api.GetNode, api.NodeRequest{Node: r.FormValue("node")})
}

// targetsCluster reports whether an action is for a cluster. Clusters cannot be
// selected for bulk actions.
func targetsCluster(r *request) bool {
	return len(r.Form["node"]) == 1 && targetNode(r).Kind == api.NodeKindKubernetes
}

// nodeListURL returns the page that lists nodes of n's kind.
func nodeListURL(n api.Node) string {
	if n.Kind == api.NodeKindKubernetes {
		return "/clusters"
	}
	return "/nodes"
}

func availabilityAction(to api.Availability, label, message, help string) updateNodeAction {
	return updateNodeAction{
		endpoint: api.UpdateNode, bulkParam: "node", preview: previewNodeUpdate, destructive: to == api.Draining,
		label: label, title: label + " $node?", message: message, help: help,
		build: func(v *form.Values) api.UpdateNodeRequest {
			return api.UpdateNodeRequest{Node: v.String("node"), Availability: to}
		},
	}
}

// previewNodeUpdate lists what a change would do to the node's apps.
func previewNodeUpdate(r *request, req api.UpdateNodeRequest) (effects []string) {
	req.DryRun = true
	update := get(r, api.UpdateNode, req)
	for _, a := range update.Apps {
		if a.Action != api.PlacementKeep {
			effects = append(effects,
				fmt.Sprintf("%s: %s on %s (%s)", titleFor(a.Action), a.Name(), update.Node.Name, a.Reason))
		}
	}
	return effects
}
