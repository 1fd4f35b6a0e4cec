package complete

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli/apiclient"
	urfave "github.com/urfave/cli/v2"
)

// nodeKind returns the kind of node that a command accepts, or "" for any kind.
func nodeKind(value cmdline.Completion) api.NodeKind {
	switch value.Command {
	case "beckon node show", "beckon node approve", "beckon node set", "beckon node label", "beckon node rename",
		"beckon node remove", "beckon node allow-signed", "beckon node revoke", "beckon token create",
		"beckon event list":
		return ""
	}
	return api.NodeKindMachine
}

// clusterValues completes the arguments and flags of the cluster commands.
func clusterValues(c *urfave.Context, value cmdline.Completion) (names []string) {
	switch {
	case value.Placeholder == "CLUSTER":
		return list(c, api.ListClusters, func(page api.PageRequest) api.ListClustersRequest {
			return api.ListClustersRequest{PageRequest: page}
		})
	case value.Placeholder == "KIND":
		for _, info := range api.KubeKinds() {
			names = append(names, info.Resource)
		}
	case value.Placeholder == "COLLECTOR":
		for _, collector := range api.Collectors() {
			names = append(names, string(collector))
		}
	case value.Placeholder == "TIER":
		return []string{"0", "1", "2"}
	case value.Flag == "include-namespace" && len(value.Args) > 0:
		return excludedNamespaces(c, value.Args[0])
	case value.Placeholder == "NAMESPACE" && len(value.Args) > 0:
		return list(c, api.ListClusterResources, func(page api.PageRequest) api.ListClusterResourcesRequest {
			return api.ListClusterResourcesRequest{
				PageRequest: page, Cluster: value.Args[0], Kind: string(api.KubeKindNamespace), Search: value.Prefix,
			}
		})
	}
	return names
}

func excludedNamespaces(c *urfave.Context, name string) []string {
	operator, err := apiclient.New(c)
	if err != nil {
		return nil
	}
	defer operator.HTTP.CloseIdleConnections()
	cluster, err := client.Call(c.Context, operator, api.GetCluster, api.ClusterRequest{Cluster: name})
	if err != nil {
		return nil
	}
	return cluster.Scope.ExcludedNamespaces
}
