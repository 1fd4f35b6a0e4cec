package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/kubeformat"
	urfave "github.com/urfave/cli/v2"
)

type resourceList = list[api.ListClusterResourcesRequest, api.KubeResource]

func clusterResourcesCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "resources",
		Usage: "List the resources in a cluster's inventory",
		Description: `KIND is named as in kubectl, such as Pod, pods or po, and selects the columns. The kinds
are nodes, storageclasses, ingressclasses, namespaces, deployments, statefulsets,
daemonsets, jobs, cronjobs, pods, services, ingresses and persistentvolumeclaims.
The name of a collector, such as workloads, selects all of its kinds.

The list comes from the inventory stored on the server, not directly from the cluster.
A warning is printed if the inventory may be out of date. In JSON output, check that
inventory.state is "current".`,
		ArgsUsage: "CLUSTER [KIND]",
		Flags: append([]urfave.Flag{
			&urfave.StringFlag{
				Name: "namespace", Aliases: []string{"n"}, Usage: "Filter by `NAMESPACE` (default: all namespaces)",
			},
			&urfave.BoolFlag{Name: "all-namespaces", Aliases: []string{"A"}, Usage: "List all namespaces (the default)"},
			&urfave.StringFlag{Name: "search", Usage: "Filter by `TEXT` in the name, ignoring case"},
		}, pageFlags()...),
		Action: apiAction(listClusterResources),
	}
}

func listClusterResources(ctx context.Context, inv *invocation) (err error) {
	if inv.Bool("all-namespaces") && inv.IsSet("namespace") {
		return cmdline.Usagef("specify at most one of --namespace and --all-namespaces")
	}
	kinds := []api.KubeKind{""}
	if inv.NArg() > 1 {
		if kinds, err = api.ParseKubeKinds(inv.Args().Get(1)); err != nil {
			return cmdline.Usagef("%s", api.AsError(err).Detail)
		}
	}
	limit, err := inv.limit()
	if err != nil {
		return err
	}
	cluster, err := inv.fetchClusterFromArg(ctx)
	if err != nil {
		return err
	}
	c := cluster.Value
	resources := newResourceList(c.ID, kinds)
	resources.emptyMessage = noResourcesMessage(inv, c, kinds[0])
	page, err := resources.collect(ctx, inv, inv.String("after"), limit)
	if err != nil {
		return err
	}
	// JSON output has no warnings, so it includes the state of the inventory.
	output := struct {
		api.Page[withRawJSON[api.KubeResource]]
		Inventory api.InventorySummary `json:"inventory"`
	}{page, c.Inventory}
	return inv.print(output, func() error {
		defer inv.warnAboutInventory(c)
		return resources.printTable(inv, page)
	})
}

// newResourceList returns the request and table columns for listing a cluster's
// resources of the given kinds. The empty kind stands for all kinds.
func newResourceList(clusterID string, kinds []api.KubeKind) resourceList {
	kind := kinds[0]
	if len(kinds) > 1 {
		kind = "" // selects the columns that all kinds share
	}
	keyColumns := func(kindCell, namespace, name string) []string {
		switch {
		case kind == "":
			return []string{kindCell, namespace, name}
		case kubeformat.HasNamespace(kind):
			return []string{namespace, name}
		}
		return []string{name}
	}
	header := slices.Concat(keyColumns("Kind", "Namespace", "Name"), kubeformat.Columns(kind), []string{"Age"})
	return resourceList{
		endpoint: api.ListClusterResources,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListClusterResourcesRequest {
			return api.ListClusterResourcesRequest{
				PageRequest: pageReq, Cluster: clusterID, Kind: inv.Args().Get(1),
				Namespace: inv.String("namespace"), Search: inv.String("search"),
			}
		},
		header: strings.ToUpper(strings.Join(header, " | ")),
		row: func(inv *invocation, r api.KubeResource) []string {
			row := keyColumns(string(r.Kind), r.Namespace, r.Name)
			for _, c := range kubeformat.Cells(kind, r) {
				row = append(row, c.Value)
			}
			if r.CreatedAt.IsZero() {
				return append(row, placeholder)
			}
			return append(row, formatDuration(max(0, inv.clock.now().Sub(r.CreatedAt))))
		},
	}
}

// noResourcesMessage explains an empty list.
func noResourcesMessage(inv *invocation, c api.Cluster, kind api.KubeKind) string {
	reason, flag := kubeformat.NotCollected(c, kind, inv.String("namespace"))
	switch {
	case reason == "" || c.Status == api.StatusPending:
		return "no matching resources"
	case flag == "" || !c.Status.Joined():
		return reason
	}
	return reason + "; to change this, run: beckon cluster update " + c.Name + " " + flag
}
