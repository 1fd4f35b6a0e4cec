package console

import (
	"cmp"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/chart"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

func loadApps(r *request) api.Page[api.App] {
	return get(r, api.ListApps, api.ListAppsRequest{PageRequest: r.pageRequest()})
}

// appHeader is the data that all tabs of an app share.
type appHeader struct{ App api.App }

func loadAppHeader(r *request) appHeader {
	app := get(r, api.GetApp, api.AppRequest{App: r.PathValue("app")})
	r.hostAccess = app.HostAccess
	return appHeader{app}
}

type appPage struct {
	appHeader
	Rollout     *api.Rollout // the latest one, if any
	CanRollBack bool
	Deployments api.Page[api.Deployment]
	Routes      api.Page[api.RouteSummary] // only the first few
	Traffic     []chart.Chart
	Databases   []api.Database // linked databases that the user may see
	Builds      appBuilds
}

func loadApp(r *request) appPage {
	h := loadAppHeader(r)
	p := appPage{
		appHeader:   h,
		Rollout:     getOptional(r, api.GetRollout, api.RolloutRequest{Rollout: h.App.Name}),
		CanRollBack: canRollBack(h.App),
		Deployments: loadDeployments(r, api.ListDeploymentsRequest{App: h.App.Name}),
	}
	p.Builds = loadAppBuilds(r, h.App, p.Rollout)
	p.Routes = get(r, api.ListRoutes, api.ListRoutesRequest{PageRequest: api.PageRequest{Limit: 5}, App: h.App.Name})
	if len(p.Routes.Items) > 0 {
		p.Traffic = trafficCharts(r, h.App.Name)
	}
	for _, name := range h.App.Spec.Databases() {
		if db := getOptional(r, api.GetDatabase, api.DatabaseRequest{Database: name}); db != nil {
			p.Databases = append(p.Databases, *db)
		}
	}
	return p
}

// loadDeployments returns a page of active deployments. The page size is small,
// because each deployment is displayed with one table row per instance.
func loadDeployments(r *request, req api.ListDeploymentsRequest) api.Page[api.Deployment] {
	req.Active, req.After, req.Limit = true, r.FormValue("after"), 15
	return get(r, api.ListDeployments, req)
}

type revisionsPage struct {
	appHeader
	Revisions api.Page[api.Revision]
	Diff      *api.AppDiff // changes in the selected revision
}

func loadRevisions(r *request) revisionsPage {
	p := revisionsPage{appHeader: loadAppHeader(r)}
	p.Revisions = get(r, api.ListRevisions, api.ListRevisionsRequest{PageRequest: r.pageRequest(), App: p.App.Name})
	values := form.Values{Form: r.Form}
	if selected := cmp.Or(int64(values.Int("revision")), p.App.Revision); selected > 1 {
		p.Diff = getOptional(r, api.DiffApp, api.DiffAppRequest{App: p.App.Name, To: selected})
	}
	r.err = cmp.Or(r.err, values.Err())
	return p
}

type placementPage struct {
	appHeader
	Nodes api.Page[api.NodePlacement]
}

func loadPlacement(r *request) placementPage {
	req := api.ListPlacementRequest{PageRequest: r.pageRequest(), App: r.PathValue("app")}
	return placementPage{loadAppHeader(r), get(r, api.ListPlacement, req)}
}

var appActions = map[string]anyAction{
	"app/start":   lifecycleAction(api.StartApp, "Start", "Stopped services start again.", false),
	"app/restart": lifecycleAction(api.RestartApp, "Restart", "The services will be briefly unavailable.", false),
	"app/stop":    lifecycleAction(api.StopApp, "Stop", "The services stay down until you start or deploy them.", true),
	"app/rollback": action[api.RollbackAppRequest, api.DeployAppResponse]{
		endpoint: api.RollbackApp, redirect: deployURL,
		label: "Roll back", message: "Rollback of $app started",
		fields: []form.Field{{Name: "revision", Type: "hidden"}},
		prepare: func(r *request, d *dialog) {
			v := form.Values{Form: r.Form}
			req := api.PlanAppRequest{App: v.String("app"), RollbackTo: new(int64(v.Int("to"))), ShowValues: true}
			d.Plan = new(get(r, api.PlanApp, req))
			d.Title = fmt.Sprintf("Roll back %s to revision %d?", req.App, d.Plan.RestoredRevision)
			d.set("revision", d.Plan.RestoredRevision)
		},
		build: func(v *form.Values) api.RollbackAppRequest {
			return api.RollbackAppRequest{App: v.String("app"), Revision: int64(v.Int("revision"))}
		},
	},
	"app/remove": action[api.DeleteAppRequest, api.AppCommands]{
		endpoint: api.DeleteApp, destructive: true,
		label: "Remove", title: "Remove $app?", message: "Removing $app",
		help: "The app stops and is removed from all of its nodes.",
		fields: []form.Field{{
			Name: "volumes", Type: "checkbox", Label: "Also delete its volumes",
			Help: "Their data is lost permanently.",
		}},
		build: func(v *form.Values) api.DeleteAppRequest {
			return api.DeleteAppRequest{App: v.String("app"), Volumes: v.Bool("volumes")}
		},
		redirect: func(api.AppCommands) string { return "/apps" },
	},
}

func lifecycleAction(
	e api.Endpoint[api.ChangeAppRequest, api.AppCommands], label, help string, destructive bool,
) anyAction {
	return action[api.ChangeAppRequest, api.AppCommands]{
		endpoint: e, destructive: destructive, redirect: commandsURL,
		label: label, title: label + " $app?", help: help, message: label + " of $app queued",
		prepare: func(r *request, d *dialog) {
			services := form.Options("", "All services")
			for _, name := range get(r, api.GetApp, api.AppRequest{App: r.FormValue("app")}).Spec.ServiceNames() {
				services = append(services, form.Option{Value: name, Label: name})
			}
			d.Fields = []form.Field{
				{Name: "service", Label: "Service", Options: services},
				{Name: "node", Label: "Node", Placeholder: "All nodes"},
			}
		},
		build: func(v *form.Values) api.ChangeAppRequest {
			return api.ChangeAppRequest{App: v.String("app"), Services: v.List("service"), Node: v.String("node")}
		},
	}
}

// deployURL returns the page that shows the progress of a deploy.
func deployURL(res api.DeployAppResponse) string {
	if res.Build != nil {
		return "/builds/" + res.Build.ID
	}
	return "/apps/" + res.Rollout.App
}

// commandsURL returns the page that shows the outcome of queued commands.
func commandsURL(res api.AppCommands) string {
	switch {
	case res.Batch != nil:
		return "/batches/" + res.Batch.ID
	case len(res.Items) > 0:
		return "/commands/" + res.Items[0].ID
	}
	return ""
}
