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

func loadConnect(r *request) dialog {
	r.require(api.CreateJoinToken)
	return connectActions["join-token/create"].dialog(r, "/actions/join-token/create")
}

type connectProgressPage struct {
	Node    *api.Node // nil if the join token expired or was revoked
	Approve dialog
}

func loadConnectProgress(r *request) connectProgressPage {
	r.require(api.GetNode)
	id := r.PathValue("node")
	node := getOptional(r, api.GetNode, api.NodeRequest{Node: id})
	if node != nil {
		id = node.ID // the path may have a name
		if node.Kind == api.NodeKindKubernetes {
			r.err = redirectError("/connect-cluster/" + id)
		}
	}
	return connectProgressPage{
		Node:    node,
		Approve: connectActions["node/approve"].dialog(r, "/actions/node/approve?node="+url.QueryEscape(id)),
	}
}

func loadJoinTokens(r *request) api.Page[api.JoinToken] {
	return get(r, api.ListJoinTokens, api.ListJoinTokensRequest{PageRequest: r.pageRequest()})
}

var connectActions = map[string]anyAction{
	"join-token/create": action[api.CreateJoinTokenRequest, api.CreatedJoinToken]{
		endpoint: api.CreateJoinToken, resultTemplate: "join-command",
		label: "Create command", title: "Connect a machine",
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
		label:    "Approve", title: "Approve $node", message: "Node approved",
		fields: []form.Field{{
			Name: "code", Label: "Approval code", Placeholder: "XXXX-XXXX", Required: true,
			Help: "The agent prints this code when it joins. It proves that the machine is yours.",
		}},
		build: func(v *form.Values) api.ApproveNodeRequest {
			return api.ApproveNodeRequest{Node: v.String("node"), Code: v.String("code")}
		},
	},
}
