package kubetest

import "fmt"

// FakeCredential is a value that tests search for to detect leaks. The builders
// put it in every place where real objects hold values that must not leave a
// cluster, such as annotations, environment variables, arguments, parameters and
// status messages.
const FakeCredential = "kubetest-confidential-7f3a9c"

// Image is the image of the first container in every pod and pod template.
const Image = "registry.example.com/shop/web:1.4.2"

const (
	sidecarImage = "registry.example.com/mesh/proxy:2.0"
	timestamp    = "2026-01-02T03:04:05Z"
)

func newObject(kind, namespace, name string) Object {
	o := Object{"apiVersion": kindNamed(kind).apiVersion(), "kind": kind}.Set("metadata.name", name)
	if namespace != "" {
		o.Set("metadata.namespace", namespace)
	}
	return o
}

// appliedObject returns an object with the given fields and with the metadata that it would
// have after kubectl apply.
func appliedObject(kind, namespace, name string, fields Object) Object {
	o := newObject(kind, namespace, name).
		Set("metadata.labels", Object{"app": name}).
		Set("metadata.annotations", Object{"example.com/api-key": FakeCredential})
	for field, value := range fields {
		o.Set(field, value)
	}
	manifest := o.Clone().Set("status", nil)
	o.Get("metadata.annotations").(map[string]any)["kubectl.kubernetes.io/last-applied-configuration"] = string(encode(manifest))
	return o.Set("metadata.managedFields", []Object{{
		"manager": "kubectl-client-side-apply", "operation": "Update", "apiVersion": o["apiVersion"],
		"time": timestamp, "fieldsType": "FieldsV1", "fieldsV1": fieldSet(map[string]any(manifest)),
	}})
}

// fieldSet returns the fields of value in the format of managedFields.
func fieldSet(value any) Object {
	set := Object{}
	switch value := value.(type) {
	case map[string]any:
		for name, child := range value {
			set["f:"+name] = fieldSet(child)
		}
	case []any:
		for _, item := range value {
			if fields, ok := item.(map[string]any); ok && fields["name"] != nil {
				set[fmt.Sprintf(`k:{"name":%q}`, fields["name"])] = fieldSet(fields)
			}
		}
	}
	return set
}

func readyCondition() []Object {
	return []Object{{"type": "Ready", "status": "True", "lastTransitionTime": timestamp, "message": FakeCredential}}
}

// OneOfEach returns one object of every kind that an inventory collects. All but the
// Namespace object are named web. The Namespace precedes the objects in it.
func OneOfEach(namespace string) []Object {
	const name = "web"
	return []Object{
		Node(name), StorageClass(name), IngressClass(name), Namespace(namespace),
		Deployment(namespace, name), StatefulSet(namespace, name), DaemonSet(namespace, name),
		Job(namespace, name), CronJob(namespace, name), Pod(namespace, name),
		Service(namespace, name), Ingress(namespace, name), VolumeClaim(namespace, name),
	}
}

// Node returns a ready control plane node with 4 cores and 16 GiB of memory.
func Node(name string) Object {
	return appliedObject("Node", "", name, Object{
		"spec": Object{"podCIDR": "10.244.0.0/24"},
		"status": Object{
			"capacity":   Object{"cpu": "4", "memory": "16777216Ki", "pods": "110"},
			"conditions": readyCondition(),
			"addresses": []Object{
				{"type": "Hostname", "address": name}, {"type": "InternalIP", "address": "10.0.0.11"},
			},
			"nodeInfo": Object{
				"kubeletVersion": Version, "osImage": "Debian GNU/Linux 13 (trixie)", "architecture": "amd64",
				"operatingSystem": "linux", "containerRuntimeVersion": "containerd://2.2.0",
				"machineID": FakeCredential,
			},
		},
	}).Set("metadata.labels", Object{"kubernetes.io/hostname": name, "node-role.kubernetes.io/control-plane": ""})
}

// StorageClass returns a storage class that is not the default.
func StorageClass(name string) Object {
	return appliedObject("StorageClass", "", name, Object{
		"provisioner": "csi.example.com", "reclaimPolicy": "Delete", "volumeBindingMode": "WaitForFirstConsumer",
		"parameters": Object{"password": FakeCredential},
	})
}

// IngressClass returns an ingress class that is not the default.
func IngressClass(name string) Object {
	return appliedObject("IngressClass", "", name, Object{"spec": Object{"controller": "example.com/ingress"}})
}

// Namespace returns an active namespace.
func Namespace(name string) Object {
	return appliedObject("Namespace", "", name, Object{"status": Object{"phase": "Active"}})
}

func podSpec(restartPolicy string) Object {
	container := func(name, image string, port int) Object {
		env := []Object{{"name": "DATABASE_PASSWORD", "value": FakeCredential}}
		for i := range 18 {
			env = append(env, Object{"name": fmt.Sprintf("SETTING_%02d", i), "value": FakeCredential})
		}
		return Object{
			"name": name, "image": image, "env": env,
			"command": []string{"/bin/" + name, FakeCredential}, "args": []string{"--token=" + FakeCredential},
			"ports":     []Object{{"containerPort": port, "protocol": "TCP"}},
			"resources": Object{"requests": Object{"cpu": "100m", "memory": "128Mi"}},
			"readinessProbe": Object{"httpGet": Object{
				"path": "/ready", "port": port,
				"httpHeaders": []Object{{"name": "Authorization", "value": FakeCredential}},
			}},
		}
	}
	return Object{
		"restartPolicy": restartPolicy,
		"containers":    []Object{container("web", Image, 8080), container("proxy", sidecarImage, 15001)},
	}
}

// Pod returns a running pod of over 10 KB, with the containers web and proxy. It
// belongs to the replica set web-5d9c7 and runs on node-1.
func Pod(namespace, name string) Object {
	status := func(name, image string) Object {
		return Object{
			"name": name, "image": image, "ready": true, "started": true, "restartCount": 1,
			"state":     Object{"running": Object{"startedAt": timestamp}},
			"lastState": Object{"terminated": Object{"exitCode": 1, "reason": "Error", "message": FakeCredential}},
		}
	}
	return appliedObject("Pod", namespace, name, Object{
		"spec": podSpec("Always").Set("nodeName", "node-1"),
		"status": Object{
			"phase": "Running", "podIP": "10.244.0.5", "hostIP": "10.0.0.11", "startTime": timestamp,
			"conditions":        readyCondition(),
			"containerStatuses": []Object{status("proxy", sidecarImage), status("web", Image)},
		},
	}).Set("metadata.labels", Object{
		"app": "web", "app.kubernetes.io/name": "web", "app.kubernetes.io/version": "1.4.2",
		"pod-template-hash": "5d9c7",
	}).Set("metadata.ownerReferences", []Object{{
		"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web-5d9c7", "controller": true,
		"uid": "6f1c2d0e-8a4b-4c59-9d37-0b5e7a1f3c28",
	}})
}

func podTemplate(kind, name, restartPolicy string) Object {
	return Object{"spec": podSpec(restartPolicy)}.Set("metadata.labels", Object{"app": name, "kind": kind})
}

func workload(kind, namespace, name string, spec, status Object) Object {
	template := podTemplate(kind, name, "Always")
	spec.Set("template", template).Set("selector.matchLabels", template.Get("metadata.labels"))
	return appliedObject(kind, namespace, name, Object{"spec": spec, "status": status})
}

// Deployment returns a deployment with 2 of 3 replicas ready.
func Deployment(namespace, name string) Object {
	return workload("Deployment", namespace, name, Object{"replicas": 3}, Object{"replicas": 3, "readyReplicas": 2})
}

// StatefulSet returns a stateful set with 2 of 3 replicas ready.
func StatefulSet(namespace, name string) Object {
	return workload("StatefulSet", namespace, name,
		Object{"replicas": 3, "serviceName": name}, Object{"replicas": 3, "readyReplicas": 2})
}

// DaemonSet returns a daemon set with 2 of 3 pods ready.
func DaemonSet(namespace, name string) Object {
	return workload("DaemonSet", namespace, name, Object{}, Object{"desiredNumberScheduled": 3, "numberReady": 2})
}

// Job returns a running job with 2 of 3 completions.
func Job(namespace, name string) Object {
	return appliedObject("Job", namespace, name, Object{
		"spec":   Object{"completions": 3, "template": podTemplate("Job", name, "Never")},
		"status": Object{"active": 1, "succeeded": 2, "startTime": timestamp},
	})
}

// CronJob returns a cron job with the schedule "0 3 * * *".
func CronJob(namespace, name string) Object {
	return appliedObject("CronJob", namespace, name, Object{
		"spec": Object{"schedule": "0 3 * * *"}.Set("jobTemplate.spec.template", podTemplate("CronJob", name, "Never")),
	})
}

// Service returns a service of type ClusterIP on port 80.
func Service(namespace, name string) Object {
	return appliedObject("Service", namespace, name, Object{"spec": Object{
		"type": "ClusterIP", "clusterIP": "10.96.0.20", "selector": Object{"app": name},
		"ports": []Object{{"port": 80, "targetPort": 8080, "protocol": "TCP"}},
	}})
}

// Ingress returns an ingress with TLS for the host NAME.example.com.
func Ingress(namespace, name string) Object {
	host := name + ".example.com"
	return appliedObject("Ingress", namespace, name, Object{
		"spec": Object{
			"ingressClassName": name,
			"tls":              []Object{{"hosts": []string{host}, "secretName": name + "-tls"}},
			"rules": []Object{{"host": host, "http": Object{"paths": []Object{{
				"path": "/" + FakeCredential, "pathType": "Prefix",
				"backend": Object{"service": Object{"name": name, "port": Object{"number": 80}}},
			}}}}},
		},
		"status": Object{"loadBalancer": Object{"ingress": []Object{{"ip": "203.0.113.7"}}}},
	})
}

// VolumeClaim returns a bound persistent volume claim of 10 GiB.
func VolumeClaim(namespace, name string) Object {
	modes, size := []string{"ReadWriteOnce"}, Object{"storage": "10Gi"}
	return appliedObject("PersistentVolumeClaim", namespace, name, Object{
		"spec":   Object{"storageClassName": name, "accessModes": modes, "resources": Object{"requests": size}},
		"status": Object{"phase": "Bound", "accessModes": modes, "capacity": size},
	})
}

// Secret returns a Secret without data or annotations.
func Secret(namespace, name string) Object {
	return newObject("Secret", namespace, name).Set("type", "Opaque")
}

// ConfigMap returns a ConfigMap that contains [FakeCredential].
func ConfigMap(namespace, name string) Object {
	return appliedObject("ConfigMap", namespace, name, Object{"data": Object{"password": FakeCredential}})
}
