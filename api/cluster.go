package api

import (
	"cmp"
	"net/http"
	"slices"
	"time"
)

// Cluster is a connected Kubernetes cluster. It is also a [Node] of kind kubernetes
// with the same ID and name, so the node endpoints approve, label, configure and
// revoke it. See PROTOCOL.md, "Kubernetes clusters".
type Cluster struct {
	ID         string     `json:"id"`
	Name       string     `json:"name"`
	Status     NodeStatus `json:"status"`
	Presence   Presence   `json:"presence"`
	Labels     Labels     `json:"labels"`
	LastSeenAt *time.Time `json:"last_seen_at,omitempty"`

	AgentVersion string `json:"agent_version,omitempty"`
	// As last reported by the agent. Omitted until its first heartbeat.
	Kubernetes *KubernetesInfo `json:"kubernetes,omitempty"`
	// Highest access tier that the Helm release allows (the Helm value access.tier).
	// The tier determines which kinds of resources the agent may read.
	MaxTier int `json:"max_tier"`
	// What the agent should collect.
	Scope InventoryScope `json:"scope"`
	// Whether the agent has confirmed that it applied the current value of scope.
	ScopeApplied bool `json:"scope_applied"`

	Inventory InventorySummary `json:"inventory"`
}

// KubernetesInfo describes a cluster and the installation of its agent. Strings are
// truncated to 255 bytes.
type KubernetesInfo struct {
	// UID of the kube-system namespace, which identifies the cluster.
	UID string `json:"uid,omitempty"`
	// Version of the API server, such as v1.35.2.
	Version string `json:"version,omitempty"`
	// Namespace of the Helm release.
	Namespace string `json:"namespace,omitempty"`
	// Name of the Helm release.
	Release string `json:"release,omitempty"`
}

// InventorySummary describes the inventory that the server stores for a cluster.
type InventorySummary struct {
	State InventoryState `json:"state"`
	// Why the inventory is not current.
	Reason string `json:"reason,omitempty"`
	// Time at which the server committed the snapshot (a full copy of the inventory)
	// that the API currently serves.
	SnapshotAt *time.Time `json:"snapshot_at,omitempty"`
	// Time of the last snapshot or delta (an incremental update).
	UpdatedAt *time.Time `json:"updated_at,omitempty"`
	// Number of deltas applied since the snapshot.
	Deltas int64 `json:"deltas"`
	// Number of resources, by kind. Kinds without resources are omitted.
	Counts map[KubeKind]int `json:"counts"`
	// Status of every collector, ordered by access tier. A collector gathers one
	// group of resource kinds, such as workloads.
	Collectors []CollectorStatus `json:"collectors"`
}

// InventoryState indicates whether an inventory reflects its cluster.
type InventoryState string

// Inventory states.
const (
	// No snapshot has been committed yet.
	InventoryPending InventoryState = "pending"
	// The agent is online, its collectors are running and the server is in sync.
	InventoryCurrent InventoryState = "current"
	// The inventory may be out of date. The reason explains why.
	InventoryStale InventoryState = "stale"
)

// ListClusters lists Kubernetes clusters, sorted by name.
var ListClusters = Endpoint[ListClustersRequest, Page[Cluster]]{
	Method: http.MethodGet, Path: "/api/v1/clusters", Scope: ScopeRead,
}

// ListClustersRequest holds the parameters of [ListClusters].
type ListClustersRequest struct {
	PageRequest
	// Only clusters that are active or awaiting approval.
	Joined bool `query:"joined" json:"-"`
}

// GetCluster returns a Kubernetes cluster.
var GetCluster = Endpoint[ClusterRequest, Cluster]{
	Method: http.MethodGet, Path: "/api/v1/clusters/{cluster}", Scope: ScopeRead,
	Errors: []Code{NotFound},
}

// ClusterRequest identifies a cluster.
type ClusterRequest struct {
	// Cluster ID or name.
	Cluster string `path:"cluster" json:"-"`
}

// UpdateCluster changes the scope of a cluster's inventory, which is what the agent
// collects. If the scope becomes narrower, the server deletes its records of the
// resources outside the scope before responding. The request fails with tier_too_low
// if the tier exceeds the one that the Helm release allows.
var UpdateCluster = Endpoint[UpdateClusterRequest, Cluster]{
	Method: http.MethodPatch, Path: "/api/v1/clusters/{cluster}", Scope: ScopeAdmin,
	Errors: []Code{NotFound, NodeInactive, TierTooLow},
}

// UpdateClusterRequest holds changes to a cluster's scope. Settings that it
// does not mention stay unchanged.
type UpdateClusterRequest struct {
	WriteOptions
	// Cluster ID or name.
	Cluster string `path:"cluster" json:"-"`
	// New access tier.
	Tier *int `json:"tier,omitempty" limit:"0..2"`
	// Collectors to pause.
	Pause []Collector `json:"pause,omitempty"`
	// Collectors to resume.
	Resume []Collector `json:"resume,omitempty"`
	// Namespaces to exclude.
	ExcludeNamespaces []string `json:"exclude_namespaces,omitempty" limit:"..256"`
	// Namespaces to stop excluding.
	IncludeNamespaces []string `json:"include_namespaces,omitempty" limit:"..256"`
}

// Validate rejects invalid values and contradictory changes.
func (r UpdateClusterRequest) Validate() error {
	if r.Tier != nil && (*r.Tier < KubeTierIdentity || *r.Tier > KubeTierWorkloads) {
		return Errorf(Invalid, "tier must be %d to %d", KubeTierIdentity, KubeTierWorkloads)
	}
	err := cmp.Or(
		validateCollectors("pause", r.Pause),
		validateCollectors("resume", r.Resume),
		validateNamespaces("exclude_namespaces", r.ExcludeNamespaces),
		validateNamespaces("include_namespaces", r.IncludeNamespaces))
	if err != nil {
		return err
	}
	for _, collector := range r.Pause {
		if slices.Contains(r.Resume, collector) {
			return Errorf(Invalid, "cannot both pause and resume collector %s", collector)
		}
	}
	for _, name := range r.ExcludeNamespaces {
		if slices.Contains(r.IncludeNamespaces, name) {
			return Errorf(Invalid, "cannot both exclude and include namespace %s", name)
		}
	}
	return nil
}

// ListClusterResources lists the resources in a cluster's inventory, sorted by kind,
// namespace and name. Each page comes from one complete snapshot and its deltas.
// [Cluster.Inventory] shows whether they are current.
var ListClusterResources = Endpoint[ListClusterResourcesRequest, Page[KubeResource]]{
	Method: http.MethodGet, Path: "/api/v1/clusters/{cluster}/resources", Scope: ScopeRead,
	Errors: []Code{NotFound},
}

// ListClusterResourcesRequest holds the parameters of [ListClusterResources].
type ListClusterResourcesRequest struct {
	PageRequest
	// Cluster ID or name.
	Cluster string `path:"cluster" json:"-"`
	// Only resources of this kind, named as in kubectl: Pod, pods or po. The name of a
	// collector, such as workloads, selects all of its kinds.
	Kind string `query:"kind" json:"-"`
	// Only resources in this namespace.
	Namespace string `query:"namespace" json:"-"`
	// Only resources whose name contains this text, ignoring case.
	Search string `query:"q" json:"-"`
}

// Validate rejects an invalid filter, for which an empty list would be misleading.
func (r ListClusterResourcesRequest) Validate() error {
	if r.Namespace != "" {
		if err := validateNamespaces("namespace", []string{r.Namespace}); err != nil {
			return err
		}
	}
	if r.Kind == "" {
		return nil
	}
	_, err := ParseKubeKinds(r.Kind)
	return err
}
