package kubewatch

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	kubejson "k8s.io/apimachinery/pkg/util/json"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/kubetest"
)

type object = kubetest.Object

// parse decodes JSON as the dynamic client does.
func parse(t *testing.T, data string) value {
	t.Helper()
	var fields map[string]any
	if err := kubejson.Unmarshal([]byte(data), &fields); err != nil {
		t.Fatal(err)
	}
	return value{fields}
}

func marshal(t *testing.T, v any) string {
	t.Helper()
	data, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func projectObject(t *testing.T, o object) api.KubeResource {
	t.Helper()
	kind, _ := api.KubeKind(o.Kind()).Info()
	return project(kind, parse(t, marshal(t, o)))
}

func TestProjectionOfEachKind(t *testing.T) {
	images := []string{kubetest.Image, "registry.example.com/mesh/proxy:2.0"}
	workload := &api.KubeWorkload{Desired: 3, Ready: 2, Images: images}
	node := api.KubeNode{
		Roles: []string{"control-plane"}, KubeletVersion: kubetest.Version, OSImage: "Debian GNU/Linux 13 (trixie)",
		Arch: "amd64", ContainerRuntime: "containerd://2.2.0", InternalIP: "10.0.0.11",
		CPUMillis: 4000, MemBytes: 16 << 30,
	}
	tests := map[string]struct {
		object object
		want   api.KubeResource
	}{
		"node": {kubetest.Node("a"), api.KubeResource{Status: "Ready", Node: &node}},
		"default storage class": {
			kubetest.StorageClass("a").
				Set("metadata.annotations", object{"storageclass.kubernetes.io/is-default-class": "true"}),
			api.KubeResource{StorageClass: &api.KubeStorageClass{
				Provisioner: "csi.example.com", ReclaimPolicy: "Delete", VolumeBindingMode: "WaitForFirstConsumer",
				Default: true,
			}},
		},
		"ingress class": {
			kubetest.IngressClass("a"),
			api.KubeResource{IngressClass: &api.KubeIngressClass{Controller: "example.com/ingress"}},
		},
		"namespace":    {kubetest.Namespace("a"), api.KubeResource{Status: "Active"}},
		"deployment":   {kubetest.Deployment("shop", "a"), api.KubeResource{Workload: workload}},
		"stateful set": {kubetest.StatefulSet("shop", "a"), api.KubeResource{Workload: workload}},
		"daemon set":   {kubetest.DaemonSet("shop", "a"), api.KubeResource{Workload: workload}},
		"job":          {kubetest.Job("shop", "a"), api.KubeResource{Status: "Running", Workload: workload}},
		"deployment scaled to zero": {
			kubetest.Deployment("shop", "a").Set("spec.replicas", 0).Set("status", nil),
			api.KubeResource{Workload: &api.KubeWorkload{Images: images}},
		},
		"suspended cron job": {
			kubetest.CronJob("shop", "a").Set("spec.suspend", true),
			api.KubeResource{Status: "Suspended", Workload: &api.KubeWorkload{Images: images, Schedule: "0 3 * * *"}},
		},
		"pod with an init container and a sidecar": {
			kubetest.Pod("shop", "a").Set("spec.initContainers", []object{
				{"name": "migrate", "image": "migrate"}, {"name": "logs", "image": "logs", "restartPolicy": "Always"},
			}),
			api.KubeResource{Owner: "ReplicaSet/web-5d9c7", Status: "Running", Pod: &api.KubePod{
				Node: "node-1", IP: "10.244.0.5", Containers: []api.KubeContainer{
					{Name: "logs", Image: "logs"},
					{Name: "web", Image: images[0], Ready: true, Restarts: 1},
					{Name: "proxy", Image: images[1], Ready: true, Restarts: 1},
				},
			}},
		},
		"load balancer": {
			kubetest.Service("shop", "a").Set("spec.type", "LoadBalancer").
				Set("spec.externalIPs", []string{"192.0.2.1"}).
				Set("spec.ports", []object{{"port": 80, "nodePort": 30080}, {"port": 53, "protocol": "UDP"}}).
				Set("status.loadBalancer.ingress", []object{{"hostname": "lb.example.com"}}),
			api.KubeResource{Service: &api.KubeService{
				Type: "LoadBalancer", ClusterIP: "10.96.0.20", Ports: []string{"80:30080/TCP", "53/UDP"},
				ExternalAddresses: []string{"lb.example.com", "192.0.2.1"},
			}},
		},
		"external name": {
			kubetest.Service("shop", "a").Set("spec", object{"type": "ExternalName", "externalName": "example.com"}),
			api.KubeResource{Service: &api.KubeService{
				Type: "ExternalName", ExternalAddresses: []string{"example.com"},
			}},
		},
		"ingress": {kubetest.Ingress("shop", "a"), api.KubeResource{Ingress: &api.KubeIngress{
			Class: "a", Hosts: []string{"a.example.com"}, Addresses: []string{"203.0.113.7"}, TLS: true,
		}}},
		"volume claim that is being expanded": {
			kubetest.VolumeClaim("shop", "a").Set("spec.resources.requests.storage", "20Gi"),
			api.KubeResource{Status: "Bound", VolumeClaim: &api.KubeVolumeClaim{
				StorageClass: "a", AccessModes: []string{"ReadWriteOnce"}, SizeBytes: 10 << 30,
			}},
		},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			got := projectObject(t, tt.object.Set("metadata.uid", "u1").
				Set("metadata.creationTimestamp", "2026-01-02T04:04:05+01:00"))
			want := tt.want
			want.KubeResourceKey, want.UID = keyOfObject(tt.object), "u1"
			want.CreatedAt = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
			if err := json.Unmarshal([]byte(marshal(t, tt.object.Get("metadata.labels"))), &want.Labels); err != nil {
				t.Fatal(err)
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("project() = %s\nwant %s", marshal(t, got), marshal(t, want))
			}
		})
	}
}

func TestStatus(t *testing.T) {
	const (
		running   = `{"ready": true, "state": {"running": {}}}`
		completed = `{"state": {"terminated": {"reason": "Completed", "exitCode": 0}}}`
		failed    = `{"state": {"terminated": {"reason": "Error", "exitCode": 1}}}`
		crashLoop = `{"state": {"waiting": {"reason": "CrashLoopBackOff"}}}`
		starting  = `{"state": {"waiting": {"reason": "PodInitializing"}}}`
		deleted   = `"metadata": {"deletionTimestamp": "2026-01-02T03:04:05Z"}, `
		twoInit   = `"spec": {"initContainers": [{"name": "a"}, {"name": "b", "restartPolicy": "Always"}]}, `
	)
	status := func(fields ...string) string { return `"status": {` + strings.Join(fields, ", ") + `}` }
	phase := func(phase string) string { return fmt.Sprintf(`"phase": %q`, phase) }
	containers := func(s ...string) string { return `"containerStatuses": [` + strings.Join(s, ",") + `]` }
	inits := func(s ...string) string { return `"initContainerStatuses": [` + strings.Join(s, ",") + `]` }
	condition := func(name, status string) string {
		return fmt.Sprintf(`"conditions": [{"type": %q, "status": %q}]`, name, status)
	}
	tests := []struct {
		kind         api.KubeKind
		fields, want string
	}{
		{"Pod", status(phase("Pending")), "Pending"},
		{"Pod", status(phase("Failed"), `"reason": "Evicted"`), "Evicted"},
		{"Pod", status(`"conditions": [{"type": "PodScheduled", "reason": "SchedulingGated"}]`), "SchedulingGated"},
		{"Pod", status(phase("Running"), containers(running, crashLoop, failed)), "CrashLoopBackOff"},
		{"Pod", status(phase("Succeeded"), containers(completed)), "Completed"},
		{"Pod", status(phase("Failed"), containers(completed, failed)), "Error"},
		{"Pod", status(containers(completed, running), condition("Ready", "True")), "Running"},
		{"Pod", status(containers(completed, running)), "NotReady"},
		{"Pod", status(containers(`{"state": {"terminated": {"signal": 9, "exitCode": 137}}}`)), "Signal:9"},
		{"Pod", status(containers(`{"state": {"terminated": {"exitCode": 3}}}`)), "ExitCode:3"},
		{"Pod", twoInit + status(inits(completed, starting), containers(starting)), "Init:1/2"},
		{"Pod", twoInit + status(inits(crashLoop), containers(starting)), "Init:CrashLoopBackOff"},
		{"Pod", twoInit + status(inits(failed), containers(starting)), "Init:Error"},
		{"Pod", twoInit + status(phase("Running"), inits(completed, `{"name": "b", "started": true}`)), "Running"},
		{"Pod", deleted + status(phase("Running"), containers(crashLoop)), "Terminating"},
		{"Pod", deleted + status(phase("Succeeded"), containers(completed)), "Completed"},
		{"Pod", deleted + status(phase("Running"), `"reason": "NodeLost"`), "Unknown"},
		{"Node", status(), "Unknown"},
		{"Node", status(condition("Ready", "Unknown")), "NotReady"},
		{"Node", `"spec": {"unschedulable": true}, ` + status(condition("Ready", "True")), "Ready,SchedulingDisabled"},
		{"Job", deleted + status(condition("Complete", "True")), "Complete"},
		{"Job", status(condition("Failed", "True")), "Failed"},
		{"Job", status(condition("Suspended", "True")), "Suspended"},
		{"Job", status(condition("Suspended", "False")), "Running"},
		{"Job", deleted + status(), "Terminating"},
		{"PersistentVolumeClaim", deleted + status(phase("Bound")), "Terminating"},
	}
	for _, tt := range tests {
		kind, _ := tt.kind.Info()
		if got := project(kind, parse(t, "{"+tt.fields+"}")).Status; got != tt.want {
			t.Errorf("status of %s {%s} = %q, want %q", tt.kind, tt.fields, got, tt.want)
		}
	}
}

func TestEncodeShortensLargeResources(t *testing.T) {
	labels, items := object{}, []object{}
	for i := range 400 {
		text := fmt.Sprintf("%0200d", i)
		labels[text] = "x"
		items = append(items, object{"name": text, "image": text, "host": text, "hostname": text})
	}
	for _, o := range []object{
		kubetest.Namespace("a").Set("metadata.labels", labels),
		kubetest.Pod("shop", "a").Set("spec.containers", items),
		kubetest.Deployment("shop", "a").Set("spec.template.spec.containers", items),
		kubetest.Service("shop", "a").Set("status.loadBalancer.ingress", items),
		kubetest.Ingress("shop", "a").Set("spec.rules", items).Set("metadata.labels", labels),
	} {
		data, err := encode(projectObject(t, o))
		if err != nil || len(data) > api.MaxKubeResourceBytes || len(data) < api.MaxKubeResourceBytes/4 ||
			!strings.Contains(data, `"truncated":true`) {
			t.Errorf("encode(%s) = %d bytes, %v; want a truncated resource near the limit", o.Kind(), len(data), err)
		}
		if again, _ := encode(projectObject(t, o)); again != data {
			t.Errorf("encode(%s) is not deterministic", o.Kind())
		}
	}
}

// Any object with a valid name can be encoded within the size limit.
func FuzzProject(f *testing.F) {
	for _, seed := range []string{
		`{}`,
		`{"metadata": {"creationTimestamp": "yesterday", "labels": {"a": 1}, "ownerReferences": [null, 1]}}`,
		`{"metadata": {"creationTimestamp": "0000-01-01T00:00:00+01:00"}, "spec": [], "status": "x"}`,
		`{"spec": {"replicas": "3", "containers": [1, {"name": []}], "ports": [{"port": 1.5}], "tls": {}}}`,
		`{"status": {"capacity": {"cpu": "lots", "memory": "-1Gi", "storage": "1e30"}, "conditions": [[]]}}`,
		`{"status": {"phase": "` + strings.Repeat("<", 40_000) + `"}}`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data string) {
		var fields map[string]any
		if kubejson.Unmarshal([]byte(data), &fields) != nil {
			return
		}
		for _, kind := range api.KubeKinds() {
			r := project(kind, value{fields})
			r.Name = "system:controller.a"
			if kind.Namespaced {
				r.Namespace = "shop"
			}
			if got, err := encode(r); err != nil || len(got) > api.MaxKubeResourceBytes {
				t.Errorf("encode(%s) = %d bytes, %v", kind.Kind, len(got), err)
			}
		}
	})
}
