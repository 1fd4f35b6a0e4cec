package kubewatch

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

const statusTerminating = "Terminating"

func keyOf(kind api.KubeKindInfo, object value) api.KubeResourceKey {
	key := api.KubeResourceKey{Kind: kind.Kind, Name: object.text("metadata.name")}
	if kind.Namespaced {
		key.Namespace = object.text("metadata.namespace")
	}
	return key
}

// project returns the projection of a Kubernetes object: a summary with only the
// allow-listed fields that the agent reports to the server.
func project(kind api.KubeKindInfo, object value) api.KubeResource {
	r := api.KubeResource{
		KubeResourceKey: keyOf(kind, object),
		UID:             object.text("metadata.uid"),
		Labels:          object.textMap("metadata.labels"),
		Owner:           controllerOf(object),
	}
	created, err := time.Parse(time.RFC3339, object.text("metadata.creationTimestamp"))
	if created = created.UTC(); err == nil && created.Year() >= 1970 && created.Year() <= 9999 {
		r.CreatedAt = created
	}
	switch kind.Kind {
	case api.KubeKindNode:
		r.Node, r.Status = projectNode(object, r.Labels), nodeStatus(object)
	case api.KubeKindStorageClass:
		r.StorageClass = projectStorageClass(object)
	case api.KubeKindIngressClass:
		r.IngressClass = &api.KubeIngressClass{
			Controller: object.text("spec.controller"),
			Default:    isDefaultClass(object, "ingressclass.kubernetes.io"),
		}
	case api.KubeKindNamespace:
		r.Status = object.text("status.phase")
	case api.KubeKindDeployment, api.KubeKindStatefulSet:
		r.Workload = projectWorkload(object, object.intOr("spec.replicas", 1), "status.readyReplicas")
	case api.KubeKindDaemonSet:
		r.Workload = projectWorkload(object, object.int("status.desiredNumberScheduled"), "status.numberReady")
	case api.KubeKindJob:
		r.Workload = projectWorkload(object, object.intOr("spec.completions", 1), "status.succeeded")
		r.Status = jobStatus(object)
	case api.KubeKindCronJob:
		r.Workload = &api.KubeWorkload{
			Images: templateImages(object.get("spec.jobTemplate")), Schedule: object.text("spec.schedule"),
		}
		if object.bool("spec.suspend") {
			r.Status = "Suspended"
		}
	case api.KubeKindPod:
		r.Pod, r.Status = projectPod(object), podStatus(object)
	case api.KubeKindService:
		r.Service = projectService(object)
	case api.KubeKindIngress:
		r.Ingress = projectIngress(object)
	case api.KubeKindVolumeClaim:
		r.VolumeClaim, r.Status = projectVolumeClaim(object), object.text("status.phase")
		if object.terminating() {
			r.Status = statusTerminating
		}
	}
	return r
}

func controllerOf(object value) string {
	for _, owner := range object.list("metadata.ownerReferences") {
		if owner.bool("controller") {
			return api.Truncate(owner.text("kind")+"/"+owner.text("name"), maxTextBytes)
		}
	}
	return ""
}

func projectNode(node value, labels map[string]string) *api.KubeNode {
	var roles []string
	for name, value := range labels {
		if role, ok := strings.CutPrefix(name, "node-role.kubernetes.io/"); ok && role != "" {
			roles = append(roles, role)
		} else if name == "kubernetes.io/role" && value != "" {
			roles = append(roles, value)
		}
	}
	slices.Sort(roles)
	info := node.get("status.nodeInfo")
	return &api.KubeNode{
		Roles:            slices.Compact(roles),
		KubeletVersion:   info.text("kubeletVersion"),
		OSImage:          info.text("osImage"),
		Arch:             info.text("architecture"),
		ContainerRuntime: info.text("containerRuntimeVersion"),
		InternalIP:       node.find("status.addresses", "type", "InternalIP").text("address"),
		CPUMillis:        node.quantity("status.capacity.cpu").MilliValue(),
		MemBytes:         node.quantity("status.capacity.memory").Value(),
		Unschedulable:    node.bool("spec.unschedulable"),
	}
}

func nodeStatus(node value) string {
	status := "NotReady"
	switch node.condition("Ready") {
	case "True":
		status = "Ready"
	case "":
		status = "Unknown"
	}
	if node.bool("spec.unschedulable") {
		status += ",SchedulingDisabled"
	}
	return status
}

func projectStorageClass(class value) *api.KubeStorageClass {
	return &api.KubeStorageClass{
		Provisioner:       class.text("provisioner"),
		ReclaimPolicy:     class.text("reclaimPolicy"),
		VolumeBindingMode: class.text("volumeBindingMode"),
		Default: isDefaultClass(class, "storageclass.kubernetes.io") ||
			isDefaultClass(class, "storageclass.beta.kubernetes.io"),
	}
}

func isDefaultClass(class value, prefix string) bool {
	return class.get("metadata.annotations").field(prefix+"/is-default-class").text("") == "true"
}

func projectWorkload(workload value, desired int, readyPath string) *api.KubeWorkload {
	return &api.KubeWorkload{Desired: desired, Ready: workload.int(readyPath), Images: templateImages(workload)}
}

func templateImages(workload value) []string {
	return workload.texts("spec.template.spec.containers", "image")
}

func jobStatus(job value) string {
	for _, condition := range []string{"Complete", "Failed"} {
		if job.condition(condition) == "True" {
			return condition
		}
	}
	if job.terminating() {
		return statusTerminating
	}
	for _, condition := range []string{"Suspended", "FailureTarget", "SuccessCriteriaMet"} {
		if job.condition(condition) == "True" {
			return condition
		}
	}
	return "Running"
}

func projectService(service value) *api.KubeService {
	s := &api.KubeService{
		Type:              service.text("spec.type"),
		ClusterIP:         service.text("spec.clusterIP"),
		ExternalAddresses: append(loadBalancerAddresses(service), service.texts("spec.externalIPs", "")...),
	}
	if s.Type == "ExternalName" {
		s.ExternalAddresses = []string{service.text("spec.externalName")}
	}
	for _, port := range service.list("spec.ports") {
		text := fmt.Sprint(port.int("port"))
		if nodePort := port.int("nodePort"); nodePort > 0 {
			text += fmt.Sprint(":", nodePort)
		}
		s.Ports = append(s.Ports, text+"/"+cmp.Or(port.text("protocol"), "TCP"))
	}
	return s
}

func loadBalancerAddresses(object value) []string {
	return object.texts("status.loadBalancer.ingress", "ip", "hostname")
}

func projectIngress(ingress value) *api.KubeIngress {
	return &api.KubeIngress{
		Class:     ingress.text("spec.ingressClassName"),
		Hosts:     ingress.texts("spec.rules", "host"),
		Addresses: loadBalancerAddresses(ingress),
		TLS:       len(ingress.list("spec.tls")) > 0,
	}
}

func projectVolumeClaim(claim value) *api.KubeVolumeClaim {
	return &api.KubeVolumeClaim{
		StorageClass: claim.text("spec.storageClassName"),
		AccessModes:  claim.texts("spec.accessModes", ""),
		SizeBytes: cmp.Or(claim.quantity("status.capacity.storage").Value(),
			claim.quantity("spec.resources.requests.storage").Value()),
	}
}
