package kubetest

import (
	"path"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// discoveryDocument returns the response for a path that describes the API, or nil
// if the path is not one.
func discoveryDocument(urlPath string) []byte {
	switch urlPath {
	case "/version":
		return encode(Object{"major": "1", "minor": "37", "gitVersion": Version, "platform": "linux/amd64"})
	case "/openapi/v2":
		return []byte{} // an empty protocol buffer, so that Helm skips validation
	case "/api":
		return encode(metav1.APIVersions{Versions: []string{"v1"}})
	case "/apis":
		var groups []metav1.APIGroup
		for _, k := range kinds {
			listed := slices.ContainsFunc(groups, func(g metav1.APIGroup) bool { return g.Name == k.group })
			if k.group != "" && !listed {
				v1 := metav1.GroupVersionForDiscovery{GroupVersion: k.apiVersion(), Version: "v1"}
				groups = append(groups, metav1.APIGroup{
					Name: k.group, Versions: []metav1.GroupVersionForDiscovery{v1}, PreferredVersion: v1,
				})
			}
		}
		return encode(metav1.APIGroupList{Groups: groups})
	}
	var list metav1.APIResourceList
	for _, k := range kinds {
		if k.prefix() == urlPath {
			list.GroupVersion = k.apiVersion()
			list.APIResources = append(list.APIResources, metav1.APIResource{
				Name: k.resource, SingularName: strings.ToLower(k.name), Kind: k.name, Namespaced: k.namespaced,
				Verbs: []string{"get", "list", "watch", "create", "update", "patch", "delete"},
			})
		}
	}
	if list.APIResources == nil {
		return nil
	}
	return encode(list)
}

// prefix returns the URL path of the kind's API group and version.
func (k *kind) prefix() string {
	if k.group == "" {
		return "/api/v1"
	}
	return "/apis/" + k.apiVersion()
}

// Path returns the URL path of an object. Without a name, it returns the path that
// lists the kind in the namespace, or in all namespaces if that is empty too. It
// panics if the server does not support the kind.
func Path(kind, namespace, name string) string {
	k := kindNamed(kind)
	if namespace != "" {
		return path.Join(k.prefix(), "namespaces", namespace, k.resource, name)
	}
	return path.Join(k.prefix(), k.resource, name)
}
