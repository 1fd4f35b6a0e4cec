package console

import (
	"net/url"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

const nameHelp = "Lowercase letters, digits and hyphens."

var allowSignedField = form.Field{
	Name: "signed", Type: "checkbox", Label: "Allow a proxy that intercepts TLS",
	Help: "The agent signs its requests if the proxy drops its client certificate.",
}

// loadConnect loads the "Connect a machine" page, whose form creates a join token.
func loadConnect(r *request) dialog {
	r.require(api.CreateJoinToken)
	return connectActions["join-token/create"].dialog(r, "/actions/join-token/create")
}

type connectProgressPage struct {
	Node    *api.Node    // nil if the join token expired or was revoked
	Cluster *api.Cluster // nil unless the node is a cluster
	Approve dialog
}

func loadConnectProgress(r *request) (p connectProgressPage) {
	r.require(api.CreateJoinToken)
	p.Node = getOptional(r, api.GetNode, api.NodeRequest{Node: r.PathValue("node")})
	if p.Node == nil {
		return p
	}
	if p.Node.Kind == api.NodeKindKubernetes {
		p.Cluster = new(get(r, api.GetCluster, api.ClusterRequest{Cluster: p.Node.ID}))
	}
	target := url.Values{"node": {p.Node.ID}, "node_name": {p.Node.Name}}
	p.Approve = connectActions["node/approve"].dialog(r, "/actions/node/approve?"+target.Encode())
	return p
}

// section returns the URL of the sidebar link to highlight.
func (p connectProgressPage) section() string {
	if p.Cluster != nil {
		return "/clusters"
	}
	return "/nodes"
}

func loadJoinTokens(r *request) api.Page[api.JoinToken] {
	return get(r, api.ListJoinTokens, api.ListJoinTokensRequest{PageRequest: r.pageRequest()})
}

var connectActions = map[string]anyAction{
	"join-token/create": action[api.CreateJoinTokenRequest, api.CreatedJoinToken]{
		endpoint: api.CreateJoinToken, resultTemplate: "join-command",
		label: "Create command", title: "Connect a machine",
		help: "Run one command on the machine, then approve it here. It needs only outbound HTTPS.",
		fields: []form.Field{
			{Name: "name", Label: "Name", Help: nameHelp + " Default: the machine's hostname."},
			{
				Name: "labels", Label: "Labels", Placeholder: "site=berlin, role=web",
				Help: "Apps can select nodes by label.",
			},
			allowSignedField,
			{
				Name: "reuse", Type: "checkbox", Label: "Allow a second agent on a connected machine",
				Help: "Add --state with a new directory to the join command.",
			},
		},
		build: func(v *form.Values) api.CreateJoinTokenRequest {
			return api.CreateJoinTokenRequest{
				Name: v.String("name"), Labels: v.Labels("labels"),
				AllowSigned: v.Bool("signed"), AllowMachineReuse: v.Bool("reuse"),
			}
		},
	},
	"join-token/revoke": action[api.RevokeJoinTokenRequest, api.JoinToken]{
		endpoint: api.RevokeJoinToken, destructive: true,
		label: "Revoke", title: "Revoke the join token for $name?", message: "Join token revoked",
		help: "Its install and join commands stop working.",
		build: func(v *form.Values) api.RevokeJoinTokenRequest {
			return api.RevokeJoinTokenRequest{ID: v.String("id")}
		},
	},
	"node/approve": action[api.ApproveNodeRequest, api.Node]{
		endpoint: api.ApproveNode,
		label:    "Approve", title: "Approve $node", message: "Approved $node",
		fields: []form.Field{{
			Name: "code", Label: "Approval code", Placeholder: "XXXX-XXXX", Required: true,
			Help: "The agent prints and logs this code when it joins. It proves that the node is yours.",
		}},
		build: func(v *form.Values) api.ApproveNodeRequest {
			return api.ApproveNodeRequest{Node: v.String("node"), Code: v.String("code")}
		},
	},
}
