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
	return inv.print(res, func() error { return inv.printDeployment(res.Value) })
}

const deploymentHeader = "DEPLOYMENT | APP | REVISION | NODE | STATE | READY | UPDATED | MESSAGE"

func deploymentRow(inv *invocation, d api.Deployment) []string {
	return []string{
		d.ID, cmp.Or(d.App, d.AppID), formatNonzero(d.Revision), cmp.Or(d.Node, d.NodeID),
		string(d.State) + offlineSuffix(d),
		formatReady(currentInstances(d)), inv.relativeTime(&d.UpdatedAt), truncate(d.Message, 50),
	}
}

// printDeployment prints a deployment with its instances and images.
func (inv *invocation) printDeployment(d api.Deployment) error {
	defer inv.warn(nodeWarnings([]api.Deployment{d})...)
	var instances, images [][]string
	for _, i := range currentInstances(d) {
		instances = append(instances, []string{
			i.Service, i.Name, string(i.Runtime), instanceStatus(i) + offlineSuffix(d), fmt.Sprint(i.Restarts),
			inv.relativeTime(i.StartedAt), formatPorts(i.Ports), i.Message,
		})
	}
	for _, service := range slices.Sorted(maps.Keys(d.Images)) {
		images = append(images, []string{service, shortenDigest(d.Images[service].ID), d.Images[service].Digest})
	}
	return cmp.Or(
		inv.printFields(deploymentFields(inv, d)...),
		printSection(inv, "SERVICE | INSTANCE | RUNTIME | STATUS | RESTARTS | STARTED | PORTS | MESSAGE", instances),
		printSection(inv, "SERVICE | IMAGE ID | DIGEST", images),
	)
}

func deploymentFields(inv *invocation, d api.Deployment) []field {
	fields := []field{
		{"id", d.ID},
		{"app", nameWithID(d.App, d.AppID)},
		{"revision", formatNonzero(d.Revision)},
		{"node", nameWithID(d.Node, d.NodeID)},
		{"state", string(d.State) + offlineSuffix(d)},
		{"command id", d.CommandID},
		{"created", inv.timestamp(&d.CreatedAt)},
		{"updated", inv.timestamp(&d.UpdatedAt)},
	}
	if onOfflineNode(d) {
		fields = append(fields, field{"offline since", inv.timestamp(d.NodeOfflineSince)})
	}
	if len(d.Secrets) > 0 {
		fields = append(fields, field{"secret versions", formatSecretVersions(d.Secrets)})
	}
	return append(fields, field{"message", d.Message})
}

// formatSecretVersions returns a sorted list such as "db version 2, mail version 1".
func formatSecretVersions(m map[string]int64) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, fmt.Sprintf("%s version %d", name, m[name]))
	}
	return strings.Join(parts, ", ")
}

// deploySucceeded reports whether a deploy reached its desired state. Stopped counts as
// success, because changing the environment of a stopped app leaves it stopped.
func deploySucceeded(d api.Deployment) bool {
	return d.State == api.DeploymentRunning || d.State == api.DeploymentStopped
}

// describeOutcome returns the status phrase for successful deployments, such as
// "running". The caller appends "on NODE".
func describeOutcome(deployments []api.Deployment) string {
	for _, d := range deployments {
		if slices.ContainsFunc(d.Instances, api.Instance.Ready) {
			return "running"
		}
	}
	return "deployed, but no service is running"
}
