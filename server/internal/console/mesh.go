package console

import (
	"fmt"
	"strconv"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

type meshPage struct {
	Mesh        api.Mesh
	Nodes       api.Page[api.NodeMesh]
	Unreachable []api.MeshTunnel // the first few
	Pending     []string         // names of the first few nodes that have not confirmed their peers
}

func loadMesh(r *request) meshPage {
	p := meshPage{
		Mesh:  get(r, api.GetMesh, api.MeshRequest{}),
		Nodes: get(r, api.ListMeshNodes, api.ListMeshNodesRequest{PageRequest: r.pageRequest()}),
	}
	firstRows := api.PageRequest{Limit: overviewRows}
	if p.Mesh.UnreachableTunnels > 0 {
		req := api.ListMeshTunnelsRequest{PageRequest: firstRows, State: api.PeerUnreachable}
		p.Unreachable = get(r, api.ListMeshTunnels, req).Items
	}
	if p.Mesh.PendingNodes > 0 {
		req := api.ListMeshNodesRequest{PageRequest: firstRows, Pending: true}
		for _, n := range get(r, api.ListMeshNodes, req).Items {
			p.Pending = append(p.Pending, n.Node)
		}
	}
	return p
}

func loadTunnels(r *request) api.Page[api.MeshTunnel] {
	return getFiltered(r, api.ListMeshTunnels, api.ListMeshTunnelsRequest{
		PageRequest: r.pageRequest(),
		Node:        r.filter("node"),
		State:       api.PeerState(r.FormValue("state")),
	})
}

type nodeMeshPage struct {
	nodeHeader
	Mesh    api.NodeMesh
	Tunnels api.Page[api.MeshTunnel]
}

func loadNodeMesh(r *request) nodeMeshPage {
	h := loadNodeHeader(r)
	tunnels := api.ListMeshTunnelsRequest{PageRequest: r.pageRequest(), Node: h.Node.ID}
	return nodeMeshPage{
		nodeHeader: h,
		Mesh:       get(r, api.GetNodeMesh, api.NodeRequest{Node: h.Node.ID}),
		Tunnels:    get(r, api.ListMeshTunnels, tunnels),
	}
}

func meshStatus(m api.NodeMesh) status {
	switch h := m.Health; {
	case !m.Settings.Enabled && h != nil:
		return status{severityError, "Removal failed"}
	case !m.Settings.Enabled && m.Applied:
		return statusOf("disabled")
	case !m.Settings.Enabled:
		return status{severityPending, "Disabling"}
	case m.Presence == api.Offline:
		return statusOf(m.Presence)
	case h != nil && h.Reason == api.MeshStarting:
		return statusOf("starting")
	case h != nil && !h.Ready:
		return status{severityError, "Not ready"}
	case !m.Applied:
		return status{severityPending, "Waiting for the node"}
	case h == nil:
		return statusOf("unknown")
	}
	return status{severityOK, "Ready"}
}

// Values of the role field in the mesh settings dialog.
const (
	roleDisabled = "disabled"
	roleMember   = "member"
	roleGateway  = "gateway"
)

var meshActions = map[string]anyAction{
	"node/mesh": action[api.PutNodeMeshRequest, api.NodeMesh]{
		endpoint: api.PutNodeMesh, prepare: fillMeshSettings, preview: previewGateway,
		label: "Edit settings", submitLabel: "Save", title: "Mesh settings of $node", message: "Settings saved",
		build: func(v *form.Values) api.PutNodeMeshRequest {
			role := v.String("role")
			s := api.MeshSettings{
				Enabled: role == roleMember || role == roleGateway, Gateway: role == roleGateway,
				Endpoint: v.String("endpoint"), ListenPort: v.Int("port"), MTU: v.Int("mtu"),
			}
			if s.Gateway {
				s.GatewayLabels = v.Labels("labels")
			}
			return api.PutNodeMeshRequest{Node: v.String("node"), MeshSettings: s}
		},
	},
	"mesh/range": action[api.PutMeshRequest, api.Mesh]{
		endpoint: api.PutMesh, preview: previewMeshRange,
		label: "Change range", submitLabel: "Save", title: "Address range of the mesh", message: "Range saved",
		fields: []form.Field{{
			Name: "cidr", Label: "Range", Required: true,
			Help: "A private IPv4 network that none of the nodes' networks use, such as 10.240.0.0/20.",
		}},
		prepare: func(r *request, d *dialog) { d.set("cidr", get(r, api.GetMesh, api.MeshRequest{}).CIDR) },
		build:   func(v *form.Values) api.PutMeshRequest { return api.PutMeshRequest{CIDR: v.String("cidr")} },
	},
}

// previewGateway asks for confirmation before a node starts to serve every mesh node.
func previewGateway(r *request, req api.PutNodeMeshRequest) []string {
	servesAll := func(s api.MeshSettings) bool { return s.Gateway && len(s.GatewayLabels) == 0 }
	if !servesAll(req.MeshSettings) || servesAll(get(r, api.GetNodeMesh, api.NodeRequest{Node: req.Node}).Settings) {
		return nil
	}
	return []string{
		"Publish the routes of every current and future mesh node, because the gateway has no labels",
		"Send the keys of the uploaded certificates that those routes use to this node",
	}
}

func previewMeshRange(r *request, req api.PutMeshRequest) []string {
	mesh := get(r, api.GetMesh, api.MeshRequest{})
	if req.Validate() != nil || mesh.Nodes == 0 || mesh.CIDR == req.CIDR {
		return nil
	}
	return []string{
		fmt.Sprintf("Move %s from %s to %s", count(mesh.Nodes, "node"), mesh.CIDR, req.CIDR),
		"Interrupt traffic over the mesh until the nodes have applied the change",
	}
}

// fillMeshSettings adds a field for every setting, because saving replaces them all.
func fillMeshSettings(r *request, d *dialog) {
	s := get(r, api.GetNodeMesh, api.NodeRequest{Node: r.FormValue("node")}).Settings
	d.Fields = []form.Field{
		{
			Name: "role", Label: "Role", Value: roleDisabled,
			Options: form.Options(roleDisabled, "Not in the mesh", roleMember, "Member", roleGateway, "Gateway"),
			Help:    "A gateway serves the routes of the members. Enable ingress on it first, and open its UDP port.",
		},
		{
			Name: "labels", Label: "Gateway labels", Value: s.GatewayLabels.String(), Placeholder: "All mesh nodes",
			Help: "A gateway serves only the nodes that have all of these labels, such as site=berlin.",
		},
		{
			Name: "endpoint", Label: "Endpoint", Value: s.Endpoint, Placeholder: "Detected for a gateway",
			Help: "HOST or HOST:PORT at which peers reach the node. A node behind NAT needs none.",
		},
		{
			Name: "port", Type: "number", Label: "UDP port", Placeholder: strconv.Itoa(api.DefaultMeshListenPort),
			Help: "By default, a member without an endpoint uses any free port.",
		},
		{Name: "mtu", Type: "number", Label: "MTU", Placeholder: "1280, or less if the network requires it"},
	}
	if s.Gateway {
		d.set("role", roleGateway)
	} else if s.Enabled {
		d.set("role", roleMember)
	}
	for name, value := range map[string]int{"port": s.ListenPort, "mtu": s.MTU} {
		if value != 0 {
			d.set(name, value)
		}
	}
}
