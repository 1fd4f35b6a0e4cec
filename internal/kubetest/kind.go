package kubetest

import (
	"path"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/beckon-fleet/beckon/api"
)

const rbacGroup = "rbac.authorization.k8s.io"

// kind is a kind of object that the server stores. Its version is v1.
type kind struct {
	name       string
	group      string
	resource   string
	namespaced bool
}

// kinds lists the kinds that the test server supports. It is deliberately not derived
// from [api.KubeKinds], so that tests detect a mistake in that list.
var kinds = []*kind{
	{"ConfigMap", "", "configmaps", true},
	{"Namespace", "", "namespaces", false},
	{"Node", "", "nodes", false},
	{"PersistentVolumeClaim", "", "persistentvolumeclaims", true},
	{"Pod", "", "pods", true},
	{"Secret", "", "secrets", true},
	{"Service", "", "services", true},
	{"ServiceAccount", "", "serviceaccounts", true},
	{"DaemonSet", "apps", "daemonsets", true},
	{"Deployment", "apps", "deployments", true},
	{"StatefulSet", "apps", "statefulsets", true},
	{"CronJob", "batch", "cronjobs", true},
	{"Job", "batch", "jobs", true},
	{"Ingress", "networking.k8s.io", "ingresses", true},
	{"IngressClass", "networking.k8s.io", "ingressclasses", false},
	{"StorageClass", "storage.k8s.io", "storageclasses", false},
	{"ClusterRole", rbacGroup, "clusterroles", false},
	{"ClusterRoleBinding", rbacGroup, "clusterrolebindings", false},
	{"Role", rbacGroup, "roles", true},
	{"RoleBinding", rbacGroup, "rolebindings", true},
}

func (k *kind) apiVersion() string { return path.Join(k.group, "v1") }

func (k *kind) groupResource() schema.GroupResource {
	return schema.GroupResource{Group: k.group, Resource: k.resource}
}

func kindNamed(name string) *kind {
	for _, k := range kinds {
		if k.name == name {
			return k
		}
	}
	return nil
}

func kindForResource(group, resource string) *kind {
	for _, k := range kinds {
		if k.group == group && k.resource == resource {
			return k
		}
	}
	return nil
}

// ReadRules returns the RBAC rules that an agent needs to collect the resources of
// the given access tier.
func ReadRules(tier int) []Rule {
	rules := []Rule{{
		APIGroups: []string{""}, Resources: []string{"namespaces"}, Verbs: []string{"get"},
		ResourceNames: []string{"kube-system"},
	}}
	for _, info := range api.KubeKinds() {
		if info.Tier <= tier {
			rules = append(rules, Rule{
				APIGroups: []string{info.Group}, Resources: []string{info.Resource}, Verbs: []string{"list", "watch"},
			})
		}
	}
	return rules
}
