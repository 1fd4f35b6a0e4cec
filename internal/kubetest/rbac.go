package kubetest

import (
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// mastersGroup is exempt from authorization.
const mastersGroup = "system:masters"

// user is an authenticated client.
type user struct {
	name   string
	groups []string
}

// Rule is a rule of a Role or ClusterRole.
type Rule struct {
	APIGroups     []string `json:"apiGroups"`
	Resources     []string `json:"resources"`
	Verbs         []string `json:"verbs"`
	ResourceNames []string `json:"resourceNames,omitempty"`
}

func (rule Rule) allows(r Request) bool {
	matches := func(patterns []string, value string) bool {
		return slices.Contains(patterns, value) || slices.Contains(patterns, "*")
	}
	return matches(rule.Verbs, r.Verb) && matches(rule.APIGroups, r.Group) && matches(rule.Resources, r.Resource) &&
		(len(rule.ResourceNames) == 0 || slices.Contains(rule.ResourceNames, r.Name))
}

type subject struct{ Kind, Namespace, Name string }

// matches reports whether a subject of a binding in the given namespace includes u.
func (s subject) matches(u user, namespace string) bool {
	switch s.Kind {
	case "ServiceAccount":
		if s.Namespace != "" {
			namespace = s.Namespace
		}
		return u.name == serviceAccountUser(namespace, s.Name).name
	case "User":
		return u.name == s.Name
	case "Group":
		return slices.Contains(u.groups, s.Name)
	}
	return false
}

// authorize returns a 401 or 403 error unless u may make the request.
func (s *Server) authorize(u user, r Request) error {
	if u.name == "" {
		return apierrors.NewUnauthorized("Unauthorized")
	}
	if r.Resource == "" || slices.Contains(u.groups, mastersGroup) {
		return nil
	}
	namespace := r.Namespace
	if r.Resource == "namespaces" && r.Verb != "list" && r.Verb != "watch" {
		namespace = r.Name // a namespace is considered to be in itself
	}
	if slices.ContainsFunc(s.rulesFor(u, namespace), func(rule Rule) bool { return rule.allows(r) }) {
		return nil
	}
	scope := "at the cluster scope"
	if namespace != "" {
		scope = fmt.Sprintf("in the namespace %q", namespace)
	}
	return apierrors.NewForbidden(r.groupResource(), r.Name,
		fmt.Errorf("User %q cannot %s resource %q in API group %q %s", //nolint:staticcheck // as in Kubernetes
			u.name, r.Verb, r.Resource, r.Group, scope))
}

// rulesFor returns the rules that apply to u in a namespace, or in the whole cluster if
// the namespace is empty.
func (s *Server) rulesFor(u user, namespace string) (rules []Rule) {
	clusterBindings, _ := s.store.list(kindNamed("ClusterRoleBinding"))
	bindings, _ := s.store.list(kindNamed("RoleBinding"))
	for _, r := range append(clusterBindings, bindings...) {
		var binding struct {
			Subjects []subject
			RoleRef  struct{ Kind, Name string }
		}
		r.decode(&binding)
		if r.namespace != "" && r.namespace != namespace ||
			!slices.ContainsFunc(binding.Subjects, func(s subject) bool { return s.matches(u, r.namespace) }) {
			continue
		}
		roleKey := key{name: binding.RoleRef.Name}
		if binding.RoleRef.Kind == "Role" {
			roleKey.namespace = r.namespace
		}
		if found, err := s.store.get(kindNamed(binding.RoleRef.Kind), roleKey); err == nil {
			var role struct{ Rules []Rule }
			found.decode(&role)
			rules = append(rules, role.Rules...)
		}
	}
	return rules
}
