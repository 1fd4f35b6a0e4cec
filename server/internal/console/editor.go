package console

import (
	"cmp"
	"path"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/compose"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

// Values of the source field on the pages that deploy from git.
const (
	sourceProject = "project" // a Compose project
	sourceService = "service" // one service to build
)

// editorPage is the data of the page that creates or edits an app.
type editorPage struct {
	Source     string             // sourceProject, sourceService, or empty for a pasted Compose file
	Repository *api.ComposeSource // where the edited app's Compose file is, if in git
	App        string             // empty for a new app
	Revision   int64              // the revision being edited
	Compose    string
	Nodes      []api.Node // suggestions for the placement
}

func loadEditor(r *request) editorPage {
	r.require(api.DeployApp)
	var p editorPage
	if r.PathValue("app") != "" {
		app := loadAppHeader(r).App
		p.App, p.Revision, p.Repository = app.Name, app.Revision, app.Spec.Source
		p.Compose = get(r, api.ExportApp, api.ExportAppRequest{App: p.App, Format: "compose"}).Compose
	}
	machines := api.ListNodesRequest{Status: api.StatusActive, Kind: api.NodeKindMachine}
	if nodes := getOptional(r, api.ListNodes, machines); nodes != nil {
		p.Nodes = nodes.Items
	}
	return p
}

func loadGitEditor(source string) func(*request) editorPage {
	return func(r *request) editorPage {
		p := loadEditor(r)
		p.Source = source
		return p
	}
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
		endpoint: api.DeployApp, message: "Deploy of $app started", redirect: deployURL,
		build: func(v *form.Values) api.DeployAppRequest {
			return api.DeployAppRequest{App: v.String("app"), AppDefinition: parseDefinition(v)}
		},
	},
}

func parseDefinition(v *form.Values) api.AppDefinition {
	def := api.AppDefinition{
		ExpectedRevision: new(int64(v.Int("revision"))),
		Placement:        api.Placement{Node: v.String("node"), Labels: v.Labels("labels"), Count: v.Int("count")},
	}
	if v.String("mirror") != "" {
		def.Mirror = new(v.Bool("mirror"))
	}
	switch v.String("source") {
	case sourceProject:
		def.Git = &api.ComposeSource{
			GitSource: parseGitSource(v), Files: v.List("files"), Profiles: v.List("profiles"),
			Variables: parseVariables(v, "variables"),
		}
	case sourceService:
		def.SingleService = parseBuiltService(v)
	default:
		if v.String("app") == "" || v.String("compose") == "" {
			v.Fail("enter an app name and a Compose file")
		}
		def.Compose, def.Variables = v.Text("compose"), parseVariables(v, "variables")
	}
	return def
}

func parseVariables(v *form.Values, name string) map[string]string {
	variables, err := compose.ParseVariables(v.Text(name))
	if err != nil {
		v.Fail("%s: %v", name, err)
	}
	return variables
}

// parseGitSource also accepts the CLI's URL#REF:DIR notation in the URL field.
func parseGitSource(v *form.Values) api.GitSource {
	if v.String("app") == "" || v.String("url") == "" {
		v.Fail("enter an app name and a repository URL")
	}
	source := api.ParseGitSource(v.String("url"))
	source.Ref = cmp.Or(v.String("ref"), source.Ref)
	if dir := v.String("dir"); dir != "" {
		source.Dir = path.Clean(dir)
	}
	return source
}

func parseBuiltService(v *form.Values) api.SingleService {
	b := &api.BuildSpec{Git: new(parseGitSource(v))}
	b.Strategy, b.Args = api.BuildStrategy(v.String("strategy")), parseVariables(v, "args")
	switch b.Strategy { // the form also submits the hidden fields of other strategies
	case api.StrategyDockerfile:
		b.Dockerfile, b.Target = v.String("dockerfile"), v.String("target")
	case api.StrategyStatic:
		b.StaticSettings = api.StaticSettings{
			InstallCmd: v.String("install_cmd"), BuildCmd: v.String("build_cmd"), OutputDir: v.String("output_dir"),
			SPA: api.SPAMode(v.String("spa")),
		}
	}
	s := api.SingleService{Build: b, Env: parseVariables(v, "env"), Port: v.Int("port"), Publish: v.String("publish")}
	if host := v.String("host"); host != "" {
		s.Routes = []api.Route{{Host: host}}
	}
	return s
}
