// Package kube installs and runs beckon-kube-agent in a Kubernetes cluster, which is
// either a [kubetest.Server] or a real one.
//
// Under make test-full, Helm installs the chart. Otherwise, the package applies the
// checked-in manifests. In both cases, it then acts as the kubelet: it runs the agent
// as a local process with the arguments, environment, volumes and service account of
// the chart's Deployment.
package kube

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/kubetest"
)

// unschedulable is a node label that no node has. Selecting it prevents a real cluster
// from running a test's pods.
const unschedulable = "beckon-test-unschedulable"

// Cluster is a Kubernetes cluster to which the test has administrator access.
type Cluster struct {
	API    *kubetest.Server // nil for a real cluster
	BinDir string           // contains beckon-kube-agent (default: suite.BinDir)

	t          testing.TB
	suffix     string // appended to names in a real cluster
	kubeconfig string // path
	config     *rest.Config
	client     *http.Client
}

// New starts a test API server.
func New(t testing.TB) *Cluster {
	t.Helper()
	server := kubetest.New(t)
	admin, path := server.AdminConfig(), filepath.Join(t.TempDir(), "kubeconfig")
	must(t, clientcmd.WriteToFile(clientcmdapi.Config{
		CurrentContext: "test",
		Contexts:       map[string]*clientcmdapi.Context{"test": {Cluster: "test", AuthInfo: "admin"}},
		AuthInfos:      map[string]*clientcmdapi.AuthInfo{"admin": {Token: admin.BearerToken}},
		Clusters: map[string]*clientcmdapi.Cluster{
			"test": {Server: admin.Host, CertificateAuthorityData: admin.CAData},
		},
	}, path))
	c := open(t, path)
	c.API = server
	return c
}

// FromEnv is like [New], but under make test-full it returns the real cluster in
// the kubeconfig file $BECKON_TEST_KUBECONFIG, if that is set. When the test ends, it
// deletes the objects and releases that were created through the Cluster.
func FromEnv(t testing.TB) *Cluster {
	t.Helper()
	path := os.Getenv("BECKON_TEST_KUBECONFIG")
	if path == "" || !testenv.IsFull() {
		return New(t)
	}
	c := open(t, path)
	c.suffix = "-test-" + strings.ToLower(rand.Text()[:8])
	return c
}

func open(t testing.TB, kubeconfig string) *Cluster {
	t.Helper()
	config, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	must(t, err)
	must(t, rest.LoadTLSFiles(config))
	client, err := rest.HTTPClientFor(config)
	must(t, err)
	return &Cluster{t: t, kubeconfig: kubeconfig, config: config, client: client}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Name returns a name for a namespace or another cluster-scoped object. In a real
// cluster, it appends a suffix that is unique to the test.
func (c *Cluster) Name(base string) string { return base + c.suffix }

// Owns reports whether a name is the result of [Cluster.Name]. With a test API
// server, it always returns true.
func (c *Cluster) Owns(name string) bool { return strings.HasSuffix(name, c.suffix) }

// Apply creates or updates objects with server-side apply. In a real cluster, it
// skips Kubernetes nodes and ensures that no pod is scheduled.
func (c *Cluster) Apply(objects ...kubetest.Object) {
	c.t.Helper()
	for _, o := range objects {
		if c.API == nil {
			if o.Kind() == "Node" {
				continue
			}
			if o.Namespace() == "" {
				c.deleteAtEnd(o)
			}
			o = forRealCluster(o)
		}
		c.call(http.MethodPatch, pathOf(o)+"?fieldManager=beckon-test", "application/apply-patch+yaml", o, nil)
		if c.API == nil && o.Kind() == "Namespace" {
			// Pods are rejected until a controller has created this account.
			c.Apply(kubetest.Object{"apiVersion": "v1", "kind": "ServiceAccount"}.
				Set("metadata.namespace", o.Name()).Set("metadata.name", "default"))
		}
	}
}

// forRealCluster returns a copy of o without the fields that a cluster assigns, and
// with a node selector that matches nothing.
func forRealCluster(o kubetest.Object) kubetest.Object {
	o = o.Clone()
	for _, path := range []string{
		"status", "metadata.managedFields", "metadata.ownerReferences", "spec.nodeName", "spec.clusterIP",
	} {
		if o.Get(path) != nil {
			o.Set(path, nil)
		}
	}
	for _, podSpec := range []string{"spec", "spec.template.spec", "spec.jobTemplate.spec.template.spec"} {
		if o.Get(podSpec+".containers") != nil {
			o.Set(podSpec+".nodeSelector."+unschedulable, "true")
		}
	}
	return o
}

func (c *Cluster) deleteAtEnd(o kubetest.Object) {
	c.t.Cleanup(func() {
		status, body, err := send(c.client, http.MethodDelete, c.config.Host+pathOf(o), "", nil)
		if err != nil || status >= 300 && status != http.StatusNotFound {
			c.t.Errorf("delete %s %s: status %d, error %v: %s", o.Kind(), o.Name(), status, err, body)
		}
	})
}

// Label sets a label of an existing object.
func (c *Cluster) Label(o kubetest.Object, key, value string) {
	c.t.Helper()
	patch := kubetest.Object{}.Set("metadata.labels", map[string]string{key: value})
	c.call(http.MethodPatch, pathOf(o), "application/merge-patch+json", patch, nil)
}

// Delete deletes existing objects.
func (c *Cluster) Delete(objects ...kubetest.Object) {
	c.t.Helper()
	for _, o := range objects {
		c.call(http.MethodDelete, pathOf(o), "", nil, nil)
	}
}

// Get decodes the JSON response for an API path, such as a [kubetest.Path], into result.
func (c *Cluster) Get(path string, result any) {
	c.t.Helper()
	c.call(http.MethodGet, path, "", nil, result)
}

// Secret returns the data of an existing Secret.
func (c *Cluster) Secret(namespace, name string) map[string][]byte {
	c.t.Helper()
	var secret struct{ Data map[string][]byte }
	c.Get(kubetest.Path("Secret", namespace, name), &secret)
	return secret.Data
}

func pathOf(o kubetest.Object) string { return kubetest.Path(o.Kind(), o.Namespace(), o.Name()) }

// call sends a request as the administrator and fails the test unless it succeeds.
func (c *Cluster) call(method, path, contentType string, body, result any) {
	c.t.Helper()
	status, response, err := send(c.client, method, c.config.Host+path, contentType, body)
	if err != nil || status >= 300 {
		c.t.Fatalf("%s %s: status %d, error %v: %s", method, path, status, err, response)
	}
	if result != nil {
		must(c.t, json.Unmarshal(response, result))
	}
}

func send(client *http.Client, method, url, contentType string, body any) (status int, response []byte, err error) {
	var data []byte
	if body != nil {
		if data, err = json.Marshal(body); err != nil {
			return 0, nil, fmt.Errorf("encode request: %w", err)
		}
	}
	req, err := http.NewRequest(method, url, bytes.NewReader(data))
	if err != nil {
		return 0, nil, err
	}
	req.Header.Set("Content-Type", cmp.Or(contentType, "application/json"))
	res, err := client.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer res.Body.Close()
	response, err = io.ReadAll(res.Body)
	return res.StatusCode, response, err
}
