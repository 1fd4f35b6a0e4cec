package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

const hostAccessHeading = "Host access (requires an admin token and nodes at tier 3)"

func dryRunFlag() urfave.Flag {
	return &urfave.BoolFlag{Name: "dry-run", Usage: "Print the plan without changing the app"}
}

// showPlan requests and prints the plan for req. With --dry-run, the plan is the
// command's result and goes to stdout. Otherwise it goes to stderr, like the progress
// messages.
func (inv *invocation) showPlan(ctx context.Context, req api.PlanAppRequest) (api.Plan, error) {
	res, err := call(ctx, inv, api.PlanApp, req)
	if err != nil {
		return api.Plan{}, err
	}
	plan := res.Value
	inv.warn(plan.Warnings...)
	if !inv.Bool("dry-run") {
		inv.infof("%s\n", formatPlan(req.App, plan))
		if plan.RemovedCount > 0 {
			// The plan already lists the nodes that lose the app. Mark the warning about
			// them as printed, so that the deploy does not repeat it.
			inv.warnings = append(inv.warnings, plan.RemovalWarning())
		}
		return plan, nil
	}
	plan.Warnings = inv.warnings
	err = inv.print(plan, func() error { return inv.printf("%s", formatPlan(req.App, plan)) })
	inv.infof("dry run: nothing was deployed")
	return plan, err
}

func formatPlan(app string, plan api.Plan) string {
	title := "Deploy " + app
	if plan.RestoredRevision > 0 {
		title = fmt.Sprintf("Roll back %s to revision %d", app, plan.RestoredRevision)
	}
	var table strings.Builder
	var services, ports, routes []string
	w := newTabWriter(&table)
	for _, s := range plan.Services {
		action, image := string(s.Action), shortenDigest(s.Image)
		if s.Build {
			image = "built from source"
			if s.Action == api.ServiceUnchanged { // the action is unknown until the image is built
				action = "build"
			}
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", action, s.Name, image, serviceNotes(s))
		for _, key := range s.AddedRoutes {
			routes = append(routes, "+ "+key+" ("+s.Name+")")
		}
		for _, key := range s.RemovedRoutes {
			routes = append(routes, "- "+key+" ("+s.Name+")")
		}
		for _, p := range s.PublicPorts {
			ports = append(ports, s.Name+": "+p.String())
		}
	}
	w.Flush()
	for line := range strings.Lines(table.String()) {
		services = append(services, strings.TrimSpace(line))
	}
	var policy, removed []string
	if plan.NodeCount > 1 {
		policy = []string{formatPolicy(plan.Rollout)}
	}
	if plan.RemovedCount > 0 {
		removed = []string{formatNodes(plan.RemovedNodes, plan.RemovedCount)}
	}
	return strings.TrimSpace(formatList(title+" on "+formatNodes(plan.Nodes, plan.NodeCount), services) +
		formatList("Rollout", policy) +
		formatList("Nodes that lose the app after the rollout (volumes are kept)", removed) +
		formatList("Changes", formatChanges(changesToExistingServices(plan))) +
		formatList("Routes", routes) +
		formatList("Public ports", ports) +
		formatList(hostAccessHeading, plan.HostAccess))
}

// changesToExistingServices returns the plan's changes, without the individual settings of
// services and routes that are created or removed as a whole.
func changesToExistingServices(plan api.Plan) []api.Change {
	return slices.DeleteFunc(slices.Clone(plan.Changes), func(c api.Change) bool {
		return slices.ContainsFunc(plan.Services, func(s api.ServicePlan) bool {
			whole := s.Action == api.ServiceCreate && c.Op == "add" || s.Action == api.ServiceRemove && c.Op == "remove"
			setting, ok := strings.CutPrefix(c.Path, "services."+s.Name+".")
			return ok && (whole || c.Op != "change" && strings.HasPrefix(setting, "routes."))
		})
	})
}

// serviceNotes returns the notes that follow a service's planned action, such as
// "(job; brief downtime)", or "" if there are none.
func serviceNotes(s api.ServicePlan) string {
	var notes []string
	if s.Job {
		notes = append(notes, "job")
	}
	if s.Mirror {
		notes = append(notes, "mirrored")
	}
	for _, name := range s.Databases {
		notes = append(notes, "links to database "+name)
	}
	if s.StopFirstReason != "" {
		notes = append(notes, "stops before its replacement starts, because of "+s.StopFirstReason)
	}
	if s.RequestsWait {
		notes = append(notes, "routed requests wait until it is ready")
	} else if s.Downtime && s.Action != api.ServiceRemove {
		notes = append(notes, "brief downtime")
	}
	if s.Build && s.Action == api.ServiceUnchanged {
		notes = append(notes, "replaced if the image changes")
	} else if (s.ResolvedOnNode || s.Mirror) && s.Action == api.ServiceUnchanged {
		notes = append(notes, "unless the tag now refers to another image")
	}
	if len(notes) == 0 {
		return ""
	}
	return "(" + strings.Join(notes, "; ") + ")"
}

// formatChanges returns one line per change, marked with +, - or ~.
func formatChanges(changes []api.Change) (lines []string) {
	for _, c := range changes {
		line, value := "~ "+c.Path, c.Old+" -> "+c.New
		switch c.Op {
		case "add":
			line, value = "+ "+c.Path, c.New
		case "remove":
			line, value = "- "+c.Path, c.Old
		}
		switch {
		case c.Redacted || value == "{}":
		case c.Old+c.New != "":
			line += reasonSuffix(shortenDigest(value))
		case c.Op == "change": // only changes to uploaded files have no old or new value
			line += ": contents changed"
		}
		lines = append(lines, line)
	}
	return lines
}
