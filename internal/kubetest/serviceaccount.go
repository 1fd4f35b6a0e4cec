package kubetest

import (
	"crypto/rand"
	"net/http"
	"net/url"
	"os"
	"path/filepath"

	"k8s.io/client-go/rest"
)

// ServiceAccount holds the credentials that the kubelet mounts into one pod.
type ServiceAccount struct {
	Dir string // contains the files token, ca.crt and namespace

	server          *Server
	namespace, name string
	token           string // guarded by server.mu
}

func serviceAccountUser(namespace, name string) user {
	return user{
		name:   "system:serviceaccount:" + namespace + ":" + name,
		groups: []string{"system:authenticated", "system:serviceaccounts", "system:serviceaccounts:" + namespace},
	}
}

// issueToken returns a new token for a service account. s.mu must be held.
func (s *Server) issueToken(namespace, name string) string {
	token := rand.Text()
	s.users[token] = serviceAccountUser(namespace, name)
	return token
}

func (s *Server) serveTokenRequest(x *exchange) error {
	if _, err := s.store.get(kindNamed("ServiceAccount"), key{x.Namespace, x.Name}); err != nil {
		return err
	}
	s.mu.Lock()
	token := s.issueToken(x.Namespace, x.Name)
	s.mu.Unlock()
	x.writeHeader(http.StatusCreated)
	response := Object{"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest"}
	x.w.Write(encode(response.Set("status.token", token)))
	return nil
}

// ExpireTokens expires the tokens of all service accounts.
func (s *Server) ExpireTokens() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users = map[string]user{s.adminToken: s.users[s.adminToken]}
}

// ServiceAccount issues new credentials for a service account, which need not exist.
// It has no permissions other than those of the bindings that name it.
func (s *Server) ServiceAccount(namespace, name string) *ServiceAccount {
	s.t.Helper()
	a := &ServiceAccount{Dir: s.t.TempDir(), server: s, namespace: namespace, name: name}
	a.writeFile("ca.crt", s.config.CAData)
	a.writeFile("namespace", []byte(namespace))
	a.RotateToken()
	return a
}

// Config returns the configuration of a client that reads the token file.
func (a *ServiceAccount) Config() *rest.Config {
	config := a.server.config
	config.BearerTokenFile = filepath.Join(a.Dir, "token")
	return &config
}

// Env returns the environment variables with which a pod finds the API server.
func (a *ServiceAccount) Env() []string {
	u, err := url.Parse(a.server.config.Host)
	if err != nil {
		a.server.t.Fatal(err)
	}
	return []string{"KUBERNETES_SERVICE_HOST=" + u.Hostname(), "KUBERNETES_SERVICE_PORT=" + u.Port()}
}

// RotateToken replaces the token file and expires the previous token.
func (a *ServiceAccount) RotateToken() {
	a.server.t.Helper()
	a.server.mu.Lock()
	defer a.server.mu.Unlock()
	delete(a.server.users, a.token)
	a.token = a.server.issueToken(a.namespace, a.name)
	a.writeFile("token", []byte(a.token))
}

// ExpireToken makes new requests fail with 401 until [ServiceAccount.RotateToken].
func (a *ServiceAccount) ExpireToken() {
	a.server.mu.Lock()
	defer a.server.mu.Unlock()
	delete(a.server.users, a.token)
}

// Grant binds the service account to a ClusterRole with the given rules. Each call
// replaces the rules of the previous call.
func (a *ServiceAccount) Grant(rules ...Rule) {
	a.server.t.Helper()
	name := "kubetest:" + a.namespace + ":" + a.name
	a.server.Apply(
		newObject("ClusterRole", "", name).Set("rules", rules),
		newObject("ClusterRoleBinding", "", name).
			Set("roleRef", Object{"apiGroup": rbacGroup, "kind": "ClusterRole", "name": name}).
			Set("subjects", []Object{{"kind": "ServiceAccount", "namespace": a.namespace, "name": a.name}}),
	)
}

// writeFile replaces a file atomically, as the kubelet does.
func (a *ServiceAccount) writeFile(name string, data []byte) {
	a.server.t.Helper()
	path := filepath.Join(a.Dir, name)
	err := os.WriteFile(path+".new", data, 0o600)
	if err == nil {
		err = os.Rename(path+".new", path)
	}
	if err != nil {
		a.server.t.Fatal(err)
	}
}
