package fakekube

import (
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// Sample returns the inventory of a small cluster with 3 nodes. Each of the namespaces
// shop and kube-system has a deployment, a service and 3 pods, and shop also has an
// ingress and a volume claim.
func Sample() []api.KubeResource {
	var all []api.KubeResource
	add := func(kind api.KubeKind, namespace, name string, r api.KubeResource) {
		r.KubeResourceKey = api.KubeResourceKey{Kind: kind, Namespace: namespace, Name: name}
		r.CreatedAt = time.Now().Add(-time.Duration(100-3*len(all)) * time.Hour)
		all = append(all, r)
	}
	for i, status := range []string{"Ready", "Ready", "Ready,SchedulingDisabled"} {
		add(api.KubeKindNode, "", fmt.Sprint("worker-", i+1), api.KubeResource{Status: status, Node: &api.KubeNode{
			Roles: []string{"worker"}, KubeletVersion: "v1.35.2", InternalIP: fmt.Sprint("10.0.1.", 11+i),
			CPUMillis: 8000, MemBytes: 32 << 30,
		}})
	}
	add(api.KubeKindStorageClass, "", "standard", api.KubeResource{StorageClass: &api.KubeStorageClass{
		Provisioner: "ebs.csi.aws.com", ReclaimPolicy: "Delete", Default: true,
	}})
	for i, app := range []struct{ namespace, name, image string }{
		{"kube-system", "coredns", "registry.k8s.io/coredns/coredns:v1.13.1"},
		{"shop", "storefront", "example/storefront:2.4.0"},
	} {
		add(api.KubeKindNamespace, "", app.namespace, api.KubeResource{Status: "Active"})
		add(api.KubeKindDeployment, app.namespace, app.name, api.KubeResource{
			Workload: &api.KubeWorkload{Desired: 3, Ready: 3 - i, Images: []string{app.image}},
		})
		add(api.KubeKindService, app.namespace, app.name, api.KubeResource{Service: &api.KubeService{
			Type: "ClusterIP", ClusterIP: fmt.Sprint("10.96.0.", 10+i), Ports: []string{"80/TCP"},
		}})
		for j, suffix := range []string{"4kq8w", "m2x7c", "zt9vh"} {
			status, container := "Running", api.KubeContainer{Name: app.name, Image: app.image, Ready: true}
			if app.namespace == "shop" && j == 2 {
				status, container.Ready, container.Restarts = "CrashLoopBackOff", false, 14
			}
			add(api.KubeKindPod, app.namespace, app.name+"-7d9f6c5b8-"+suffix, api.KubeResource{
				Status: status, Pod: &api.KubePod{
					Node: fmt.Sprint("worker-", j+1), IP: fmt.Sprintf("10.244.%d.%d", j, 20+i),
					Containers: []api.KubeContainer{container},
				},
			})
		}
	}
	add(api.KubeKindIngress, "shop", "storefront", api.KubeResource{
		Ingress: &api.KubeIngress{Class: "nginx", Hosts: []string{"shop.example.com"}, TLS: true},
	})
	add(api.KubeKindVolumeClaim, "shop", "uploads", api.KubeResource{
		Status: "Bound", VolumeClaim: &api.KubeVolumeClaim{StorageClass: "standard", SizeBytes: 20 << 30},
	})
	return all
}
