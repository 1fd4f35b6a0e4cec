package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/kubeformat"
	urfave "github.com/urfave/cli/v2"
)

const kubeTierHelp = `A cluster's access tier limits what its agent may read. All tiers are read-only:
  0  the cluster's UID and version
  1  adds Kubernetes nodes, storage classes and ingress classes
  2  adds namespaces, workloads, pods, services, ingresses and volume claims`

func clusterCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "cluster",
		Usage: "Inspect connected Kubernetes clusters",
		Description: `Connect a cluster with "beckon token create --kubernetes". A cluster is also a node,
so use "beckon node" to approve, label, rename, revoke or remove it.

The agent reports an inventory of the cluster's resources. Resource kinds are grouped
into collectors; for example, the "workloads" collector includes Deployments and Jobs.

To limit what the agent collects, you can lower its access tier, pause collectors or
exclude namespaces. In command output, "scope" refers to these three settings.
Change them with "beckon cluster update".`,
		Subcommands: []*urfave.Command{
			listClustersCommand(),
			{
				Name:      "show",
				Usage:     "Show a cluster's status and what is collected from it",
				ArgsUsage: "CLUSTER",
				Action:    apiAction(showCluster),
			},
			clusterResourcesCommand(),
			updateClusterCommand(),
		},
	}
}

func listClustersCommand() *urfave.Command {
	clusters := list[api.ListClustersRequest, api.Cluster]{
		usage: "List Kubernetes clusters",
		flags: []urfave.Flag{
			&urfave.BoolFlag{Name: "joined", Usage: "Show only clusters that are active or awaiting approval"},
		},
		endpoint: api.ListClusters,
		request: func(inv *invocation, pageReq api.PageRequest) api.ListClustersRequest {
			return api.ListClustersRequest{PageRequest: pageReq, Joined: inv.Bool("joined")}
		},
		header: "CLUSTER | STATUS | PRESENCE | KUBERNETES | TIER | INVENTORY | NODES | PODS | AGENT | LABELS",
		row: func(_ *invocation, c api.Cluster) []string {
			tier := strconv.Itoa(c.Scope.Tier)
			if c.Status == api.StatusPending {
				tier = placeholder
			}
			return []string{
				c.Name, string(c.Status), clusterPresence(c), kubernetesInfo(c).Version, tier,
				string(c.Inventory.State),
				kubeformat.Total(c, api.KubeKindNode), kubeformat.Total(c, api.KubeKindPod),
				c.AgentVersion, formatPairs(c.Labels, ", "),
			}
		},
		emptyMessage: "no clusters; connect one with: beckon token create --kubernetes --name NAME",
	}
	return clusters.command()
}

// fetchClusterFromArg fetches the cluster that the first argument names.
func (inv *invocation) fetchClusterFromArg(ctx context.Context) (res withRawJSON[api.Cluster], err error) {
	name, err := inv.nameArg()
	if err != nil {
		return res, err
	}
	return call(ctx, inv, api.GetCluster, api.ClusterRequest{Cluster: name})
}

func showCluster(ctx context.Context, inv *invocation) error {
	res, err := inv.fetchClusterFromArg(ctx)
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		c := res.Value
		defer inv.suggestHigherTier(c)
		defer inv.warnAboutInventory(c)
		return errors.Join(inv.printFields(clusterFields(inv, c)...), printCollectors(inv, c))
	})
}

func clusterFields(inv *invocation, c api.Cluster) []field {
	info := kubernetesInfo(c)
	fields := []field{
		{"name", c.Name},
		{"id", c.ID},
		{"status", string(c.Status)},
		{"presence", clusterPresence(c)},
		{"last seen", inv.timestamp(c.LastSeenAt)},
		{"labels", formatPairs(c.Labels, ", ")},
		{"kubernetes", info.Version},
		{"cluster UID", info.UID},
		{"agent", c.AgentVersion},
		{"helm release", info.Release},
		{"helm namespace", info.Namespace},
	}
	fields = append(fields, scopeFields(c)...)
	fields = append(fields,
		field{"inventory", string(c.Inventory.State)},
		field{"last snapshot", inv.timestamp(c.Inventory.SnapshotAt)},
		field{"last change", inv.timestamp(c.Inventory.UpdatedAt)})
	if c.Status == api.StatusAwaitingApproval {
		fields = append(fields,
			field{"approval code in", kubeformat.ClusterLogsCommand(c)},
			field{"approve with", "beckon node approve " + c.Name + " --code CODE"})
	}
	return fields
}

func scopeFields(c api.Cluster) []field {
	applied := "waiting for the agent"
	if c.ScopeApplied {
		applied = "yes"
	} else if c.Status != api.StatusActive {
		applied = placeholder
	}
	tier, maxTier := kubeformat.Tier(c.Scope.Tier), fmt.Sprintf("%d, set by the Helm release", c.MaxTier)
	if c.Status == api.StatusPending { // the agent has not reported its tier yet
		tier, maxTier = placeholder, placeholder
	}
	return []field{
		{"tier", tier},
		{"max tier", maxTier},
		{"paused collectors", cmp.Or(joinCollectors(c.Scope.PausedCollectors), "none")},
		{"excluded namespaces", cmp.Or(strings.Join(c.Scope.ExcludedNamespaces, ", "), "none")},
		{"scope applied", applied},
	}
}

func printCollectors(inv *invocation, c api.Cluster) error {
	if c.Inventory.SnapshotAt == nil && c.Status != api.StatusActive {
		return nil
	}
	var rows [][]string
	for _, collector := range c.Inventory.Collectors {
		var counts []string
		for _, info := range api.KubeKinds() {
			if n := c.Inventory.Counts[info.Kind]; n > 0 && info.Collector == collector.Name {
				counts = append(counts, kubeformat.Count(n, info.Kind))
			}
		}
		rows = append(rows, []string{
			string(collector.Name), string(collector.State), strings.Join(counts, ", "), collector.Error,
		})
	}
	return printSection(inv, "COLLECTOR | STATE | RESOURCES | ERROR", rows)
}

func (inv *invocation) warnAboutInventory(c api.Cluster) {
	if warning := kubeformat.InventoryWarning(c.Inventory); warning != "" {
		inv.warn(warning)
	}
}

// suggestHigherTier prints a hint if the Helm release allows a higher tier than
// the cluster uses. Raising access.tier in Helm raises only the maximum; the tier in
// use changes with "beckon cluster update".
func (inv *invocation) suggestHigherTier(c api.Cluster) {
	if c.Status == api.StatusActive && c.MaxTier > c.Scope.Tier {
		inv.infof("the Helm release allows tier %d; to use it, run: beckon cluster update %s --tier %[1]d",
			c.MaxTier, c.Name)
	}
}

func clusterPresence(c api.Cluster) string {
	return formatPresence(api.Node{Status: c.Status, Presence: c.Presence})
}

func kubernetesInfo(c api.Cluster) api.KubernetesInfo {
	return *cmp.Or(c.Kubernetes, new(api.KubernetesInfo))
}

func joinCollectors(collectors []api.Collector) string {
	var names []string
	for _, c := range collectors {
		names = append(names, string(c))
	}
	return strings.Join(names, ", ")
}
