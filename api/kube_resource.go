package api

import (
	"strings"
	"time"
)

// MaxKubeResourceBytes is the maximum size of a [KubeResource] in JSON. The agent
// shortens the lists and labels of a larger one and sets Truncated.
const MaxKubeResourceBytes = 32 << 10

// KubeResourceKey identifies a resource within a cluster.
type KubeResourceKey struct {
	Kind KubeKind `json:"kind"`
	// Omitted for cluster-scoped kinds.
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
}

// Valid reports whether the key can be part of an inventory: its kind is known, it
// has a valid namespace if and only if the kind is namespaced, and its name has 1 to
// 253 bytes without spaces or unprintable characters.
func (k KubeResourceKey) Valid() bool {
	const maxNameBytes = 253
	info, known := k.Kind.Info()
	validNamespace := k.Namespace == ""
	if info.Namespaced {
		validNamespace = ValidNamespace(k.Namespace)
	}
	return known && validNamespace && k.Name != "" && !strings.Contains(k.Name, " ") &&
		k.Name == OneLine(k.Name, maxNameBytes)
}

// KubeResource summarizes a Kubernetes object. Only these fields are sent
// from the cluster to the server: there are no annotations, environment
// variables, commands, arguments or free-form messages. At most one of the
// kind-specific fields is set.
type KubeResource struct {
	KubeResourceKey
	UID       string            `json:"uid,omitempty"`
	CreatedAt time.Time         `json:"created_at,omitzero"`
	Labels    map[string]string `json:"labels,omitempty"`
	// The object's controller, such as ReplicaSet/web-5d9c7.
	Owner string `json:"owner,omitempty"`
	// Short status as kubectl shows it, such as Running, CrashLoopBackOff,
	// NotReady or Bound. Omitted for kinds that have none.
	Status string `json:"status,omitempty"`
	// Labels or list entries were omitted because the resource is too large.
	Truncated bool `json:"truncated,omitempty"`

	Node         *KubeNode         `json:"node,omitempty"`
	StorageClass *KubeStorageClass `json:"storage_class,omitempty"`
	IngressClass *KubeIngressClass `json:"ingress_class,omitempty"`
	// Set for deployments, stateful sets, daemon sets, jobs and cron jobs.
	Workload    *KubeWorkload    `json:"workload,omitempty"`
	Pod         *KubePod         `json:"pod,omitempty"`
	Service     *KubeService     `json:"service,omitempty"`
	Ingress     *KubeIngress     `json:"ingress,omitempty"`
	VolumeClaim *KubeVolumeClaim `json:"volume_claim,omitempty"`
}

// KubeNode describes a Kubernetes node.
type KubeNode struct {
	// From the node-role.kubernetes.io labels, such as control-plane.
	Roles            []string `json:"roles,omitempty"`
	KubeletVersion   string   `json:"kubelet_version,omitempty"`
	OSImage          string   `json:"os_image,omitempty"`
	Arch             string   `json:"arch,omitempty"`
	ContainerRuntime string   `json:"container_runtime,omitempty"`
	InternalIP       string   `json:"internal_ip,omitempty"`
	// CPU capacity in thousandths of a core.
	CPUMillis int64 `json:"cpu_millis,omitempty"`
	// Memory capacity in bytes.
	MemBytes int64 `json:"mem_bytes,omitempty"`
	// The node is cordoned.
	Unschedulable bool `json:"unschedulable,omitempty"`
}

// KubeStorageClass describes a storage class. Its parameters are not collected.
type KubeStorageClass struct {
	Provisioner       string `json:"provisioner,omitempty"`
	ReclaimPolicy     string `json:"reclaim_policy,omitempty"`
	VolumeBindingMode string `json:"volume_binding_mode,omitempty"`
	// The class is the cluster's default.
	Default bool `json:"default,omitempty"`
}

// KubeIngressClass describes an ingress class.
type KubeIngressClass struct {
	Controller string `json:"controller,omitempty"`
	// The class is the cluster's default.
	Default bool `json:"default,omitempty"`
}

// KubeWorkload describes a controller of pods.
type KubeWorkload struct {
	// Desired number of pods, or of completions for a job. Zero for a cron job.
	Desired int `json:"desired"`
	// Number of ready pods, or of completions for a job. Zero for a cron job.
	Ready int `json:"ready"`
	// Images of the containers in the pod template.
	Images []string `json:"images,omitempty"`
	// Schedule of a cron job.
	Schedule string `json:"schedule,omitempty"`
}

// KubePod describes a pod.
type KubePod struct {
	// Name of the Kubernetes node that runs the pod.
	Node       string          `json:"node,omitempty"`
	IP         string          `json:"ip,omitempty"`
	Containers []KubeContainer `json:"containers,omitempty"`
}

// KubeContainer describes a container of a pod.
type KubeContainer struct {
	Name     string `json:"name"`
	Image    string `json:"image,omitempty"`
	Ready    bool   `json:"ready,omitempty"`
	Restarts int    `json:"restarts,omitempty"`
}

// KubeService describes a service.
type KubeService struct {
	// One of ClusterIP, NodePort, LoadBalancer or ExternalName.
	Type      string `json:"type,omitempty"`
	ClusterIP string `json:"cluster_ip,omitempty"`
	// External IP addresses and host names.
	ExternalAddresses []string `json:"external_addresses,omitempty"`
	// Ports as kubectl shows them, such as 80/TCP or 80:30080/TCP.
	Ports []string `json:"ports,omitempty"`
}

// KubeIngress describes an ingress.
type KubeIngress struct {
	Class string   `json:"class,omitempty"`
	Hosts []string `json:"hosts,omitempty"`
	// IP addresses and host names of the load balancer.
	Addresses []string `json:"addresses,omitempty"`
	// The ingress terminates TLS.
	TLS bool `json:"tls,omitempty"`
}

// KubeVolumeClaim describes a persistent volume claim.
type KubeVolumeClaim struct {
	StorageClass string   `json:"storage_class,omitempty"`
	AccessModes  []string `json:"access_modes,omitempty"`
	// Capacity of the bound volume, or else the requested size, in bytes.
	SizeBytes int64 `json:"size_bytes,omitempty"`
}
