package console

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/compose"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

type editorPage struct {
	App      string // empty for a new app
	Revision int64  // the revision being edited
	Compose  string
	Nodes    []api.Node // suggestions for the placement
}

func loadEditor(r *request) editorPage {
	r.require(api.DeployApp)
	var p editorPage
	if r.PathValue("app") != "" {
		app := loadAppHeader(r).App
		p.App, p.Revision = app.Name, app.Revision
		p.Compose = get(r, api.ExportApp, api.ExportAppRequest{App: p.App, Format: "compose"}).Compose
	}
	if nodes := getOptional(r, api.ListNodes, api.ListNodesRequest{Status: api.StatusActive}); nodes != nil {
		p.Nodes = nodes.Items
	}
	return p
}

// editorActions have no dialog. The editor page submits its form to them.
var editorActions = map[string]anyAction{
	"app/plan": action[api.PlanAppRequest, api.Plan]{
		endpoint: api.PlanApp, resultTemplate: "review",
		build: func(v *form.Values) api.PlanAppRequest {
			return api.PlanAppRequest{App: v.String("app"), AppDefinition: parseDefinition(v), ShowValues: true}
		},
	},
	"app/deploy": action[api.DeployAppRequest, api.DeployAppResponse]{
		endpoint: api.DeployApp, message: "Deploy of $app started", redirect: deployedAppURL,
		build: func(v *form.Values) api.DeployAppRequest {
			return api.DeployAppRequest{App: v.String("app"), AppDefinition: parseDefinition(v)}
		},
	},
}

func parseDefinition(v *form.Values) api.AppDefinition {
	if v.String("app") == "" || v.String("compose") == "" {
		v.Fail("enter an app name and a Compose file")
	}
	variables, err := compose.ParseVariables(v.Text("variables"))
	if err != nil {
		v.Fail("variables: %v", err)
	}
	return api.AppDefinition{
		Compose:          v.Text("compose"),
		Variables:        variables,
		ExpectedRevision: new(int64(v.Int("revision"))),
		Placement:        api.Placement{Node: v.String("node"), Labels: v.Labels("labels"), Count: v.Int("count")},
	}
}
