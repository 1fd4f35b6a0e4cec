package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

func appCommand() *urfave.Command {
	apps := list[api.ListAppsRequest, api.App]{
		usage:    "List apps",
		endpoint: api.ListApps,
		request: func(_ *invocation, pageReq api.PageRequest) api.ListAppsRequest {
			return api.ListAppsRequest{PageRequest: pageReq}
		},
		header: "APP | STATUS | READY | REVISION | PLACEMENT | UPDATED | MESSAGE",
		row: func(inv *invocation, a api.App) []string {
			return []string{
				a.Name, string(a.Status.State), formatFraction(a.Status.Ready, a.Status.Desired),
				formatRevision(a), formatPlacement(a.Placement), inv.relativeTime(&a.UpdatedAt),
				truncate(a.Status.Message, 60),
			}
		},
		emptyMessage: "no apps; create one with: beckon deploy -f compose.yaml",
	}
	return &urfave.Command{
		Name:  "app",
		Usage: "Manage apps",
		Description: `An app is a set of services, like a Compose project, and a placement (the nodes to
run it on). Each "beckon deploy" saves the app's spec as a numbered revision. An
instance is one container or process of a service.`,
		Subcommands: []*urfave.Command{
			apps.command(),
			{
				Name:  "show",
				Usage: "Show an app's services, routes and instances",
				Description: `Values that may be confidential, such as those of environment variables, are omitted.
To see them, run "beckon app export".`,
				ArgsUsage: "APP",
				Flags:     []urfave.Flag{&urfave.StringFlag{Name: "node", Usage: "Filter instances by `NODE`"}},
				Action:    apiAction(showApp),
			},
			placementCommand(),
			appMetricsCommand(),
			appTrafficCommand(),
			validateCommand(),
			diffCommand(),
			exportCommand(),
			envCommand(),
			historyCommand(),
			logsCommand(),
			rollbackCommand(),
			lifecycleCommand("start", "Start an app's stopped services", api.StartApp),
			lifecycleCommand("stop", "Stop an app's services without removing them", api.StopApp),
			lifecycleCommand("restart", "Restart an app's services, including stopped ones", api.RestartApp),
			removeAppCommand(),
			putAppCommand(),
			pushCommand(),
			webhookCommand(),
		},
	}
}

// fetchAppFromArg fetches the app that the first argument names.
func (inv *invocation) fetchAppFromArg(ctx context.Context) (withRawJSON[api.App], error) {
	name, err := inv.nameArg()
	if err != nil {
		return withRawJSON[api.App]{}, err
	}
	return call(ctx, inv, api.GetApp, api.AppRequest{App: name})
}

func showApp(ctx context.Context, inv *invocation) error {
	res, err := inv.fetchAppFromArg(ctx)
	if err != nil {
		return err
	}
	app := res.Value
	return inv.print(res, func() error {
		deployments, partial, err := inv.currentDeployments(ctx, app, inv.String("node"))
		if err != nil {
			return err
		}
		rollout, err := call(ctx, inv, api.GetRollout, api.RolloutRequest{Rollout: app.Name})
		if err != nil && !errors.Is(err, api.NotFound) {
			return err
		}
		if partial {
			defer inv.infof("the instances shown are from a sample of %d deployments; "+
				"for all, run: beckon deployment list --app %s", len(deployments), app.Name)
		}
		builds, err := inv.appBuildFields(ctx, app)
		if err != nil {
			return err
		}
		fields := slices.Concat(appFields(inv, app), builds, appRolloutFields(rollout.Value, deployments, partial))
		if err := inv.printFields(fields...); err != nil {
			return err
		}
		if app.Status.FallbackRevision > 0 {
			inv.warn(fmt.Sprintf("revision %d failed; the services listed are from the stored spec "+
				"and may differ from what is running", app.Revision))
		}
		if err := printSection(inv, "SERVICE | SOURCE | REPLICAS | PORTS | LIMITS", serviceRows(app.Spec)); err != nil {
			return err
		}
		if err := inv.printAppRoutes(ctx, app.Name, inv.String("node")); err != nil {
			return err
		}
		switch {
		case len(deployments) > 0:
			fmt.Fprintln(inv.out)
			return inv.printDeployments(deployments)
		case inv.IsSet("node"):
			inv.infof("not deployed on %s", inv.String("node"))
		case app.Revision > 0:
			inv.infof("no node has the app; see: beckon app placement %s", app.Name)
		default:
			inv.infof("not deployed; deploy it with: beckon deploy %s", app.Name)
		}
		return nil
	})
}

func appFields(inv *invocation, a api.App) []field {
	status := string(a.Status.State)
	if s := a.Status; s.Desired > 0 {
		status += fmt.Sprintf(", %d/%d ready on %s", s.Ready, s.Desired, pluralize(s.Nodes, "node"))
	}
	fields := []field{
		{"name", a.Name},
		{"id", a.ID},
		{"status", status},
		{"placement", formatPlacement(a.Placement)},
		{"revision", formatRevision(a)},
		{"created", inv.timestamp(&a.CreatedAt)},
		{"updated", inv.timestamp(&a.UpdatedAt)},
		{"volumes", strings.Join(slices.Sorted(maps.Keys(a.Spec.Volumes)), ", ")},
		{"secrets", strings.Join(a.Spec.SecretSets(), ", ")},
		{"databases", strings.Join(a.Spec.Databases(), ", ")},
	}
	if a.HostAccess {
		fields = append(fields, field{"host access", "yes"})
	}
	fields = append(fields, field{"message", a.Status.Message})
	return slices.DeleteFunc(fields, func(f field) bool { return f.value == "" })
}

// appRolloutFields returns up to two fields. The first describes the app's latest
// rollout, unless it completed or had only one node. The second counts the nodes on
// each revision, if several revisions are in use and the list of deployments is not
// partial.
func appRolloutFields(r api.Rollout, deployments []api.Deployment, partial bool) (fields []field) {
	if r.Nodes > 1 && r.State != api.RolloutCompleted {
		fields = append(fields, field{
			"rollout", fmt.Sprintf("%s, %s; see: %s", r.State, rolloutSummary(r), rolloutStatusCmd(r.App)),
		})
	}
	revisions := map[string]int{}
	for _, d := range deployments {
		if d.State.Settled() && d.State != api.DeploymentFailed {
			revisions[fmt.Sprint("on revision ", d.Revision)]++
		}
	}
	if len(revisions) > 1 && !partial {
		fields = append(fields, field{"nodes", formatCounts(revisions)})
	}
	return fields
}

func serviceRows(spec api.AppSpec) (rows [][]string) {
	for _, name := range spec.ServiceNames() {
		s := spec.Services[name]
		replicas := fmt.Sprint(s.ReplicaCount())
		if spec.IsJob(name) {
			replicas += " (job)"
		}
		rows = append(rows, []string{name, serviceSource(s), replicas, formatPorts(s.Ports), formatLimits(s.Resources)})
	}
	return rows
}

// serviceSource returns a service's image, what it is built from, or the file ID
// of its archive.
func serviceSource(s api.Service) string {
	switch {
	case s.Archive != nil:
		return s.Archive.FileID
	case s.Build != nil && s.Build.Git != nil:
		return "build " + s.Build.Git.String()
	case s.Build != nil && s.Build.Context != nil:
		return "built from source"
	}
	return shortenDigest(s.Image)
}

// appSource returns the source of the only service, or the number of services.
func appSource(spec api.AppSpec) string {
	if names := spec.ServiceNames(); len(names) == 1 {
		return serviceSource(spec.Services[names[0]])
	}
	return pluralize(len(spec.Services), "service")
}

// currentDeployments returns the app's deployments that have not failed or been
// replaced or removed, plus the failed deployments of its latest revision. It reads
// one page for each state, so that running deployments cannot crowd out the other
// states. partial is true if any state has more pages.
func (inv *invocation) currentDeployments(
	ctx context.Context, app api.App, node string,
) (_ []api.Deployment, partial bool, _ error) {
	byID := map[string]api.Deployment{} // a deployment can change state between requests
	for _, state := range []api.DeploymentState{
		api.DeploymentWaiting, api.DeploymentStarting, api.DeploymentRunning, api.DeploymentDegraded,
		api.DeploymentStopped, api.DeploymentUnknown, api.DeploymentFailed,
	} {
		request := func(pageReq api.PageRequest) api.ListDeploymentsRequest {
			return api.ListDeploymentsRequest{PageRequest: pageReq, App: app.Name, Node: node, State: state}
		}
		page, err := collect(ctx, inv, api.ListDeployments, request, "", api.MaxPage)
		if err != nil {
			return nil, false, err
		}
		for i, d := range values(page.Items) {
			if d.AppID == app.ID && (d.State != api.DeploymentFailed || d.Revision == app.Revision) {
				byID[d.ID] = d
				partial = partial || i == len(page.Items)-1 && page.Next != ""
			}
		}
	}
	return slices.Collect(maps.Values(byID)), partial, nil
}

// formatRevision returns text such as "7", or "7 (8 failed)" if the nodes still run
// revision 7 because revision 8 failed.
func formatRevision(a api.App) string {
	if a.Status.FallbackRevision > 0 {
		return fmt.Sprintf("%d (%d failed)", a.Status.FallbackRevision, a.Revision)
	}
	return formatNonzero(a.Revision)
}

// formatLimits returns text such as "0.5 CPU, 256 MiB".
func formatLimits(r api.Resources) string {
	var parts []string
	if r.CPUCores > 0 {
		parts = append(parts, fmt.Sprintf("%g CPU", r.CPUCores))
	}
	if r.MemBytes > 0 {
		parts = append(parts, formatSize(r.MemBytes))
	}
	return strings.Join(parts, ", ")
}
