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
		request: func(op *operator, at api.PageRequest) api.ListDeploymentsRequest {
			return api.ListDeploymentsRequest{PageRequest: at, App: op.String("app"), Node: op.String("node"), State: api.DeploymentState(op.String("state"))}
		},
		head: deploymentHead,
		row:  deploymentRow,
		none: "no deployments; create one with: beckon deploy APP",
	}
	return &urfave.Command{
		Name:  "deployment",
		Usage: "Inspect deployments of app revisions to nodes",
		Subcommands: []*urfave.Command{
			deployments.command(),
			{Name: "show", Usage: "Show details of a deployment", ArgsUsage: "ID", Action: verb(showDeployment)},
		},
	}
}

func showDeployment(ctx context.Context, op *operator) error {
	id, err := op.subject()
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.GetDeployment, api.DeploymentRequest{ID: id})
	if err != nil {
		return err
	}
	return op.print(res, func() error { return op.fields(deploymentFields(op, res.Value)...) })
}

const deploymentHead = "DEPLOYMENT | APP | REVISION | NODE | STATE | ADDRESS | UPDATED | MESSAGE"

func deploymentRow(op *operator, d api.Deployment) []string {
	return []string{
		d.ID, cmp.Or(d.App, d.AppID), number(d.Revision), cmp.Or(d.Node, d.NodeID), string(d.State),
		address(d), op.ago(&d.UpdatedAt), brief(d.Message, 50),
	}
}

// publishedAddress returns the node address of a running deployment's instance.
func address(d api.Deployment) string {
	if d.State != api.DeploymentRunning || d.Instance == nil {
		return nothing
	}
	return d.Instance.Publish
}

func deploymentFields(op *operator, d api.Deployment) []field {
	all := []field{
		{"id", d.ID},
		{"app", named(d.App, d.AppID)},
		{"revision", number(d.Revision)},
		{"node", named(d.Node, d.NodeID)},
		{"state", string(d.State)},
		{"command id", d.CommandID},
		{"created", op.moment(&d.CreatedAt)},
		{"updated", op.moment(&d.UpdatedAt)},
	}
	if i := d.Instance; i != nil {
		all = append(all,
			field{"instance", named(i.Name, i.ID)},
			field{"runtime", string(i.Runtime)},
			field{"address", i.Publish},
			field{"image id", i.Image},
			field{"restarts", fmt.Sprint(i.Restarts)},
			field{"started", op.moment(i.StartedAt)},
		)
	}
	if len(d.Secrets) > 0 {
		all = append(all, field{"secret versions", versions(d.Secrets)})
	}
	all = append(all, specFields(d.Spec)...)
	return append(all, field{"message", d.Message})
}

// formatVersions returns a sorted list such as "db version 2, mail version 1".
func versions(m map[string]int64) string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(m)) {
		all = append(all, fmt.Sprintf("%s version %d", name, m[name]))
	}
	return strings.Join(all, ", ")
}
