package kubeformat

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/beckon-fleet/beckon/api"
)

// Tier describes an access tier, as in "0 (identity only)".
func Tier(tier int) string {
	switch tier {
	case api.KubeTierIdentity:
		return "0 (identity only)"
	case api.KubeTierInfrastructure:
		return "1 (nodes, storage classes and ingress classes)"
	case api.KubeTierWorkloads:
		return "2 (nodes, namespaces and workloads)"
	}
	return strconv.Itoa(tier)
}

// LogsCommand returns the kubectl command that prints the agent's log, which
// contains the approval code. An unapproved agent can report any namespace and
// release, so a value that is not a valid name is replaced by a placeholder.
func LogsCommand(namespace, release string) string {
	if !api.ValidNamespace(namespace) {
		namespace = "NAMESPACE"
	}
	if !api.ValidHelmRelease(release) {
		release = "RELEASE"
	}
	return "kubectl -n " + namespace + " logs deployment/" + release
}

// ClusterLogsCommand is [LogsCommand] for the release that the agent of c reported.
func ClusterLogsCommand(c api.Cluster) string {
	info := orZero(c.Kubernetes)
	return LogsCommand(info.Namespace, info.Release)
}

// InventoryWarning explains why an inventory may not reflect its cluster. It returns
// "" if the inventory is current.
func InventoryWarning(s api.InventorySummary) string {
	text := "the inventory may be out of date"
	switch s.State {
	case api.InventoryCurrent:
		return ""
	case api.InventoryPending:
		text = "there is no inventory yet"
	}
	if s.Reason != "" {
		text += ": " + s.Reason
	}
	return text
}

// Total returns the number of resources of a kind in c, or "" if it is unknown.
func Total(c api.Cluster, kind api.KubeKind) string {
	n := c.Inventory.Counts[kind]
	if !c.Scope.IncludesKind(kind) || n == 0 && c.Inventory.State != api.InventoryCurrent {
		return ""
	}
	return strconv.Itoa(n)
}

// NotCollected explains why c has no resources of a kind in a namespace. An empty
// kind or namespace means all of them. flag is the option of "beckon cluster update"
// that removes the cause, if there is one. Both results are empty if such resources
// are collected.
func NotCollected(c api.Cluster, kind api.KubeKind, namespace string) (reason, flag string) {
	info, ok := kind.Info()
	switch {
	case !ok && namespace != "":
		info = api.KubeKindInfo{Resource: "resources in namespaces", Namespaced: true, Tier: api.KubeTierWorkloads}
	case !ok:
		info = api.KubeKindInfo{Resource: "resources", Tier: api.KubeTierInfrastructure}
	}
	needsTier := fmt.Sprintf("%s are collected at tier %d or higher", info.Resource, info.Tier)
	if info.Tier == api.KubeTierWorkloads {
		needsTier = fmt.Sprintf("%s are collected at tier %d", info.Resource, info.Tier)
	}
	switch {
	case namespace != "" && !info.Namespaced:
		return info.Resource + " do not belong to a namespace", ""
	case info.Tier > c.MaxTier:
		return fmt.Sprintf("%s, but the Helm release sets access.tier=%d", needsTier, c.MaxTier), ""
	case info.Tier > c.Scope.Tier:
		return fmt.Sprintf("%s, but the cluster is at tier %d", needsTier, c.Scope.Tier),
			fmt.Sprint("--tier ", info.Tier)
	case slices.Contains(c.Scope.PausedCollectors, info.Collector):
		return fmt.Sprintf("the %s collector is paused", info.Collector), "--resume " + string(info.Collector)
	case slices.Contains(c.Scope.ExcludedNamespaces, namespace):
		return fmt.Sprintf("namespace %s is excluded", namespace), "--include-namespace " + namespace
	}
	return "", ""
}

// Missing returns the items of list that other does not contain.
func Missing[T comparable](list, other []T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(item T) bool { return slices.Contains(other, item) })
}
