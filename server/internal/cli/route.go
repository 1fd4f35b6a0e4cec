package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func routeCommand() *urfave.Command {
	routes := list[api.ListRoutesRequest, api.RouteSummary]{
		usage: "List routes and the status of their certificates",
		flags: []urfave.Flag{
			&urfave.StringFlag{Name: "app", Usage: "Filter by `APP`"},
			&urfave.StringFlag{Name: "node", Usage: "Show the routes on `NODE` and their status there"},
		},
		endpoint: api.ListRoutes,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListRoutesRequest {
			return api.ListRoutesRequest{PageRequest: pageReq, App: inv.String("app"), Node: inv.String("node")}
		},
		header:       routeHeader,
		row:          routeRow,
		emptyMessage: "no routes; add x-beckon.routes to a service in a Compose file and deploy it",
	}
	return &urfave.Command{
		Name:  "route",
		Usage: "Inspect and synchronize the HTTP routes of apps",
		Description: `A route sends the requests for a host and path to a service. Routes are deployed with
their app: set x-beckon.routes in its Compose file, or use "beckon app put --route".
A node serves the routes of its apps after "beckon node set NODE --ingress", and a
gateway also serves those of other nodes; see "beckon mesh".`,
		Subcommands: []*urfave.Command{
			routes.command(),
			{
				Name:  "sync",
				Usage: "Make nodes reapply their routes and retry failed certificate requests now",
				Description: `Nodes do this automatically. Use this command to skip the delay, for example after
fixing a DNS record. By default, it runs on every node that has ingress enabled.`,
				ArgsUsage: "[NODE]",
				Flags: append([]urfave.Flag{labelFlag("Select ingress nodes that match every `KEY=VALUE` label")},
					waitFlags(ingressTimeout)...),
				Action: apiAction(syncRoutes),
			},
			{
				Name:  "ca",
				Usage: "Print the root certificate of a node's internal CA",
				Description: `Routes that set "tls: internal" use certificates from this CA, so their clients must
trust it:

  beckon route ca web-1 > root.crt
  curl --cacert root.crt https://shop.internal`,
				ArgsUsage: "NODE",
				Action:    apiAction(printInternalCA),
			},
		},
	}
}

const routeHeader = "URL | APP | TARGET | STATE | NODES | CERTIFICATE | EXPIRES | MESSAGE"

func routeRow(inv *invocation, r api.RouteSummary) []string {
	var certificate, expires string
	message := r.Message
	if c := r.CertificateStatus; c != nil {
		certificate, expires = fmt.Sprintf("%s (%s)", c.State, r.TLS), inv.relativeTime(c.ExpiresAt)
		message = strings.Trim(message+"; "+c.Error, "; ")
	}
	nodes := formatFraction(r.ActiveNodes, r.Nodes)
	if r.Gateways > 0 {
		nodes += " (" + pluralize(r.Gateways, "gateway") + ")"
	}
	return []string{r.URL, r.App, routeTarget(r), string(r.State), nodes, certificate, expires, message}
}

func routeTarget(r api.RouteSummary) string {
	if r.Redirect != "" {
		return "redirect to " + r.Redirect
	}
	return fmt.Sprintf("%s:%d", r.Service, r.Port)
}

// appRoutes returns the first few of an app's routes, optionally on one node.
// Errors are ignored because the routes only supplement another result.
func (inv *invocation) appRoutes(ctx context.Context, app, node string) []api.RouteSummary {
	res, err := call(ctx, inv, api.ListRoutes, api.ListRoutesRequest{
		PageRequest: api.PageRequest{Limit: maxResultItems}, App: app, Node: node,
	})
	if err != nil {
		return nil
	}
	if res.Value.Next != "" {
		inv.infof("some routes are omitted; see: beckon route list --app %s", app)
	}
	return res.Value.Items
}

func (inv *invocation) printAppRoutes(ctx context.Context, app, node string) error {
	var rows [][]string
	for _, r := range inv.appRoutes(ctx, app, node) {
		rows = append(rows, routeRow(inv, r))
	}
	return printSection(inv, routeHeader, rows)
}

// printRouteURLs prints an app's routes and marks those that have failed. It omits
// other states, which are often transient when a deploy finishes.
func (inv *invocation) printRouteURLs(ctx context.Context, app string) error {
	var rows [][]string
	for _, r := range inv.appRoutes(ctx, app, "") {
		rows = append(rows, []string{r.URL, routeTargetWithError(r)})
	}
	return printSection(inv, "URL | TARGET", rows)
}

// routeTargetWithError is like routeTarget, but appends the error of a failed route.
func routeTargetWithError(r api.RouteSummary) string {
	if r.State == api.RouteFailed {
		return routeTarget(r) + " (failed: " + r.Message + ")"
	}
	return routeTarget(r)
}

func syncRoutes(ctx context.Context, inv *invocation) error {
	limit, err := inv.waitLimit()
	if err != nil {
		return err
	}
	switch labels, err := inv.keyValues("label"); {
	case err != nil:
		return err
	case !inv.Args().Present():
		return inv.runBatch(ctx, limit, api.CreateBatchRequest{
			Labels: labels, Ingress: true, Kind: api.SyncRoutes.Name(), Payload: json.RawMessage("{}"),
		})
	case len(labels) > 0:
		return cmdline.Usagef("route sync: NODE cannot be combined with --label")
	}
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	req := api.SendCommandRequest{Node: name, Kind: api.SyncRoutes.Name(), Payload: json.RawMessage("{}")}
	return inv.runCommand(ctx, limit, req, inv.printSyncResult)
}

func (inv *invocation) printSyncResult(c api.CommandStatus) error {
	var result api.SyncRoutesResult
	if c.State != api.Succeeded || c.Result == nil || json.Unmarshal(c.Result.Output, &result) != nil {
		return inv.printCommandState(c)
	}
	node := commandNode(c)
	if result.Failed > 0 {
		inv.warn(pluralize(result.Failed, "route") + " rejected; see: beckon route list --node " + node)
	}
	return inv.printf("node %s has loaded %s", node, pluralize(result.Routes, "route"))
}

func printInternalCA(ctx context.Context, inv *invocation) error {
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.GetNodeIngress, api.NodeRequest{Node: name})
	if err != nil {
		return err
	}
	if res.Value.InternalCA == "" {
		return cmdline.WithHint(cmdline.Failedf("node %s has not reported an internal CA", name),
			"it needs ingress enabled and a route with internal TLS; see: beckon route list --node "+name)
	}
	return inv.print(res, func() error { return inv.printf("%s", strings.TrimSpace(res.Value.InternalCA)) })
}
