package api

import (
	"cmp"
	"slices"
	"strings"
)

// Access tiers of a Kubernetes cluster. All are read-only. The Helm chart grants the
// matching RBAC rules. See PROTOCOL.md, "Kubernetes clusters".
const (
	KubeTierIdentity       = 0 // the cluster's UID and version
	KubeTierInfrastructure = 1 // adds nodes, storage classes and ingress classes
	KubeTierWorkloads      = 2 // adds namespaces and the resources in them
)

// MaxExcludedNamespaces is the maximum length of [Settings.ExcludedNamespaces].
const MaxExcludedNamespaces = 256

// KubeKind is the kind of a Kubernetes resource in an inventory.
type KubeKind string

// Kinds of resources in an inventory.
const (
	KubeKindNode         KubeKind = "Node"
	KubeKindStorageClass KubeKind = "StorageClass"
	KubeKindIngressClass KubeKind = "IngressClass"
	KubeKindNamespace    KubeKind = "Namespace"
	KubeKindDeployment   KubeKind = "Deployment"
	KubeKindStatefulSet  KubeKind = "StatefulSet"
	KubeKindDaemonSet    KubeKind = "DaemonSet"
	KubeKindJob          KubeKind = "Job"
	KubeKindCronJob      KubeKind = "CronJob"
	KubeKindPod          KubeKind = "Pod"
	KubeKindService      KubeKind = "Service"
	KubeKindIngress      KubeKind = "Ingress"
	KubeKindVolumeClaim  KubeKind = "PersistentVolumeClaim"
)

// Collector names a group of resource kinds that is collected and paused as a unit.
type Collector string

// Collectors.
const (
	CollectorNodes          Collector = "nodes"
	CollectorStorageClasses Collector = "storageclasses"
	CollectorIngressClasses Collector = "ingressclasses"
	CollectorNamespaces     Collector = "namespaces"
	CollectorWorkloads      Collector = "workloads"
	CollectorPods           Collector = "pods"
	CollectorServices       Collector = "services"
	CollectorIngresses      Collector = "ingresses"
	CollectorVolumeClaims   Collector = "volumeclaims"
)

// KubeKindInfo describes where a kind is found in the Kubernetes API and what is
// required to collect it.
type KubeKindInfo struct {
	Kind       KubeKind
	Group      string // API group; empty for the core group. The version is always v1.
	Resource   string // plural name in URLs and RBAC rules
	ShortName  string // as in kubectl; may be empty
	Namespaced bool
	Collector  Collector
	Tier       int // lowest access tier that includes the kind
}

var kubeKinds = []KubeKindInfo{
	{KubeKindNode, "", "nodes", "no", false, CollectorNodes, 1},
	{KubeKindStorageClass, "storage.k8s.io", "storageclasses", "sc", false, CollectorStorageClasses, 1},
	{KubeKindIngressClass, "networking.k8s.io", "ingressclasses", "", false, CollectorIngressClasses, 1},
	{KubeKindNamespace, "", "namespaces", "ns", false, CollectorNamespaces, 2},
	{KubeKindDeployment, "apps", "deployments", "deploy", true, CollectorWorkloads, 2},
	{KubeKindStatefulSet, "apps", "statefulsets", "sts", true, CollectorWorkloads, 2},
	{KubeKindDaemonSet, "apps", "daemonsets", "ds", true, CollectorWorkloads, 2},
	{KubeKindJob, "batch", "jobs", "", true, CollectorWorkloads, 2},
	{KubeKindCronJob, "batch", "cronjobs", "cj", true, CollectorWorkloads, 2},
	{KubeKindPod, "", "pods", "po", true, CollectorPods, 2},
	{KubeKindService, "", "services", "svc", true, CollectorServices, 2},
	{KubeKindIngress, "networking.k8s.io", "ingresses", "ing", true, CollectorIngresses, 2},
	{KubeKindVolumeClaim, "", "persistentvolumeclaims", "pvc", true, CollectorVolumeClaims, 2},
}

// KubeKinds describes every kind that an inventory can contain, ordered by tier.
func KubeKinds() []KubeKindInfo { return slices.Clone(kubeKinds) }

// Info describes the kind. It returns false if the kind is unknown.
func (k KubeKind) Info() (KubeKindInfo, bool) {
	i := slices.IndexFunc(kubeKinds, func(info KubeKindInfo) bool { return info.Kind == k })
	if i < 0 {
		return KubeKindInfo{}, false
	}
	return kubeKinds[i], true
}

// ParseKubeKind accepts the names that kubectl does, such as Service, services and
// svc, ignoring case. It returns [Invalid] for any other name.
func ParseKubeKind(name string) (KubeKind, error) {
	var valid []string
	for _, info := range kubeKinds {
		if strings.EqualFold(name, string(info.Kind)) || strings.EqualFold(name, info.Resource) ||
			name != "" && strings.EqualFold(name, info.ShortName) {
			return info.Kind, nil
		}
		valid = append(valid, info.Resource)
	}
	return "", Errorf(Invalid, "unknown kind %q (valid: %s)", Truncate(name, 64), strings.Join(valid, ", "))
}

// ParseKubeKinds is like [ParseKubeKind], but also accepts the name of a collector,
// such as workloads, for all of its kinds. The result is sorted.
func ParseKubeKinds(name string) (kinds []KubeKind, err error) {
	for _, info := range kubeKinds {
		if strings.EqualFold(name, string(info.Collector)) {
			kinds = append(kinds, info.Kind)
		}
	}
	if len(kinds) > 0 {
		slices.Sort(kinds)
		return kinds, nil
	}
	kind, err := ParseKubeKind(name)
	if err != nil {
		return nil, err
	}
	return []KubeKind{kind}, nil
}

// Collectors returns every collector, ordered by tier.
func Collectors() []Collector {
	var collectors []Collector
	for _, info := range kubeKinds {
		collectors = append(collectors, info.Collector)
	}
	return slices.Compact(collectors)
}

// InventoryScope determines which resources of a cluster are collected.
type InventoryScope struct {
	// Access tier: 0 (identity only), 1 (adds nodes, storage classes and ingress
	// classes) or 2 (adds namespaces and the resources in them).
	Tier int `json:"tier"`
	// Collectors that do not run, sorted.
	PausedCollectors []Collector `json:"paused_collectors,omitempty"`
	// Namespaces that are omitted along with their resources, sorted.
	ExcludedNamespaces []string `json:"excluded_namespaces,omitempty"`
}

// InventoryScope returns which resources are collected under these settings from a
// cluster whose Helm release allows access tiers up to maxTier. The server and the
// agent each compute it.
func (s Settings) InventoryScope(maxTier int) InventoryScope {
	return InventoryScope{
		Tier:               min(*s.EffectiveTier(&maxTier), KubeTierWorkloads),
		PausedCollectors:   slices.Compact(slices.Sorted(slices.Values(s.PausedCollectors))),
		ExcludedNamespaces: slices.Compact(slices.Sorted(slices.Values(s.ExcludedNamespaces))),
	}
}

// Equal reports whether s and other are the same scope.
func (s InventoryScope) Equal(other InventoryScope) bool {
	return s.Tier == other.Tier && slices.Equal(s.PausedCollectors, other.PausedCollectors) &&
		slices.Equal(s.ExcludedNamespaces, other.ExcludedNamespaces)
}

// IncludesKind reports whether resources of the kind are collected.
func (s InventoryScope) IncludesKind(kind KubeKind) bool {
	info, ok := kind.Info()
	return ok && info.Tier <= s.Tier && !slices.Contains(s.PausedCollectors, info.Collector)
}

// Includes reports whether the resource is collected.
func (s InventoryScope) Includes(key KubeResourceKey) bool {
	namespace := key.Namespace
	if key.Kind == KubeKindNamespace {
		namespace = key.Name
	}
	return s.IncludesKind(key.Kind) && !slices.Contains(s.ExcludedNamespaces, namespace)
}

// validateInventoryScope checks the settings that apply only to clusters.
func (s Settings) validateInventoryScope() error {
	return cmp.Or(validateCollectors("paused_collectors", s.PausedCollectors),
		validateNamespaces("excluded_namespaces", s.ExcludedNamespaces))
}

func validateCollectors(field string, collectors []Collector) error {
	for _, collector := range collectors {
		if collector == "" {
			return Errorf(Invalid, "%s must not contain an empty name", field)
		}
		if err := oneOf(field, collector, Collectors()...); err != nil {
			return err
		}
	}
	return nil
}

func validateNamespaces(field string, names []string) error {
	if len(names) > MaxExcludedNamespaces {
		return Errorf(Invalid, "%s has %d names (maximum: %d)", field, len(names), MaxExcludedNamespaces)
	}
	for _, name := range names {
		if !ValidNamespace(name) {
			return Errorf(Invalid, "%s: invalid namespace %q (example: kube-system)", field, Truncate(name, 64))
		}
	}
	return nil
}

// ValidNamespace reports whether name is a valid Kubernetes namespace, which is a
// lowercase RFC 1123 label.
func ValidNamespace(name string) bool {
	return name != "" && len(name) <= 63 && name[0] != '-' && name[len(name)-1] != '-' &&
		strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-") == ""
}
