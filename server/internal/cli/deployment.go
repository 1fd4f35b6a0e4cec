package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

func deploymentCommand() *urfave.Command {
	deployments := list[api.ListDeploymentsRequest, api.Deployment]{
		usage: "List deployments, newest first",
		flags: []urfave.Flag{
			&urfave.StringFlag{Name: "app", Usage: "Filter by `APP`"},
			&urfave.StringFlag{Name: "node", Usage: "Filter by `NODE`"},
			&urfave.StringFlag{Name: "state", Usage: "Filter by `STATE`, such as running or failed"},
		},
		endpoint: api.ListDeployments,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListDeploymentsRequest {
			return api.ListDeploymentsRequest{
				PageRequest: pageReq,
				App:         inv.String("app"),
				Node:        inv.String("node"),
				State:       api.DeploymentState(inv.String("state")),
			}
		},
		header:       deploymentHeader,
		row:          deploymentRow,
		emptyMessage: "no deployments; create one with: beckon deploy APP",
	}
	return &urfave.Command{
		Name:        "deployment",
		Usage:       "Inspect deployments of app revisions to nodes",
		Description: `A deployment records the state of one revision (version) of an app on one node.`,
		Subcommands: []*urfave.Command{
			deployments.command(),
			{
				Name:      "show",
				Usage:     "Show details of a deployment",
				ArgsUsage: "ID",
				Action:    apiAction(showDeployment),
			},
		},
	}
}

func showDeployment(ctx context.Context, inv *invocation) error {
	id, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.GetDeployment, api.DeploymentRequest{ID: id})
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printFields(deploymentFields(inv, res.Value)...) })
}

const deploymentHeader = "DEPLOYMENT | APP | REVISION | NODE | STATE | ADDRESS | UPDATED | MESSAGE"

func deploymentRow(inv *invocation, d api.Deployment) []string {
	return []string{
		d.ID, cmp.Or(d.App, d.AppID), formatNonzero(d.Revision), cmp.Or(d.Node, d.NodeID), string(d.State),
		publishedAddress(d), inv.relativeTime(&d.UpdatedAt), truncate(d.Message, 50),
	}
}

// publishedAddress returns the node address of a running deployment's instance.
func publishedAddress(d api.Deployment) string {
	if d.State != api.DeploymentRunning || d.Instance == nil {
		return placeholder
	}
	return d.Instance.Publish
}

func deploymentFields(inv *invocation, d api.Deployment) []field {
	fields := []field{
		{"id", d.ID},
		{"app", nameWithID(d.App, d.AppID)},
		{"revision", formatNonzero(d.Revision)},
		{"node", nameWithID(d.Node, d.NodeID)},
		{"state", string(d.State)},
		{"command id", d.CommandID},
		{"created", inv.timestamp(&d.CreatedAt)},
		{"updated", inv.timestamp(&d.UpdatedAt)},
	}
	if i := d.Instance; i != nil {
		fields = append(fields,
			field{"instance", nameWithID(i.Name, i.ID)},
			field{"runtime", string(i.Runtime)},
			field{"address", i.Publish},
			field{"image id", i.Image},
			field{"restarts", fmt.Sprint(i.Restarts)},
			field{"started", inv.timestamp(i.StartedAt)},
		)
	}
	if len(d.Secrets) > 0 {
		fields = append(fields, field{"secret versions", formatVersions(d.Secrets)})
	}
	fields = append(fields, specFields(d.Spec)...)
	return append(fields, field{"message", d.Message})
}

// formatVersions returns a sorted list such as "db version 2, mail version 1".
func formatVersions(m map[string]int64) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, fmt.Sprintf("%s version %d", name, m[name]))
	}
	return strings.Join(parts, ", ")
}
