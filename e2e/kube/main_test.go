// Package kube tests beckon-kube-agent and its chart against a real server. See
// docs/testing.md, "Test the Kubernetes agent".
package kube

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/connectproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/helm"
	"github.com/beckon-fleet/beckon/e2e/harness/kube"
	"github.com/beckon-fleet/beckon/e2e/harness/mitmproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/internal/kubetest"
)

func TestMain(m *testing.M) { suite.Main(m) }

const clusterName = "prod"

// fullScope is the inventory scope (which resources the agent collects) of a cluster
// whose chart was installed with the default values.
var fullScope = api.InventoryScope{Tier: api.KubeTierWorkloads}

// A fixture is a running server and a Kubernetes cluster with one object of each kind.
type fixture struct {
	t       *testing.T
	server  *testfleet.Fleet // runs the Beckon server, or two with withTwoServers
	kube    *kube.Cluster
	shop    string        // the namespace of the objects
	release *kube.Release // set by install

	helmFlags   string              // appended to the helm command that beckon prints
	tokenFlags  []string            // for beckon token create
	proxy       *connectproxy.Proxy // set by withProxy
	interceptor *mitmproxy.Proxy    // set by withInterception
}

// newFixture returns a fixture for a slow test that runs only in make test-full. It
// marks the test as parallel.
func newFixture(t *testing.T, options ...func(*fixture)) *fixture {
	t.Helper()
	testenv.SkipUnlessFull(t)
	t.Parallel()
	return startFixture(t, options...)
}

func startFixture(t *testing.T, options ...func(*fixture)) *fixture {
	t.Helper()
	f := &fixture{t: t, server: suite.NewFleet(t), kube: kube.FromEnv(t)}
	for _, option := range options {
		option(f)
	}
	if f.proxy == nil {
		f.server.Flags = []string{"--agent-url", "https://" + f.server.AgentAddr}
	}
	f.server.Flags = append(f.server.Flags, "--heartbeat-interval", "2s", "--kube-agent-chart", helm.ChartDir(t))
	f.server.Start("")
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(f.server.Logs())
		}
	})
	f.shop = f.kube.Name("shop")
	for _, o := range kubetest.OneOfEach(f.shop) {
		if o.Namespace() == "" && o.Kind() != "Namespace" {
			o.Set("metadata.name", f.kube.Name(o.Name()))
		}
		f.kube.Apply(o)
	}
	return f
}

// skipOnRealCluster skips the test if BECKON_TEST_KUBECONFIG selects a real cluster. Use
// it for tests that inject faults into the Kubernetes API server or fill it with pods.
func skipOnRealCluster(f *fixture) {
	if f.kube.API == nil {
		f.t.Skip("needs to control the API server: unset BECKON_TEST_KUBECONFIG")
	}
}

// withTwoServers replaces the server with two that share a PostgreSQL database. It must
// precede the proxy options.
func withTwoServers(ha testfleet.HAConfig) func(*fixture) {
	return func(f *fixture) {
		f.server = testfleet.New(f.t, testfleet.Config{
			BinDir: f.server.BinDir, AgentAddr: proc.FreeAddr(f.t), OperatorAddr: proc.FreeAddr(f.t), HA: &ha,
		})
	}
}

// withProxy makes the server reachable only through a forward proxy, by giving it a
// name that does not resolve.
func withProxy(f *fixture) {
	f.server.Flags = []string{"--agent-url", "https://server:8443"}
	f.proxy = &connectproxy.Proxy{Dial: dialTo(f.server.AgentAddr)}
	listener := httptest.NewServer(f.proxy)
	f.t.Cleanup(func() {
		f.proxy.CloseTunnels()
		listener.Close()
	})
	f.helmFlags += " --set-string proxy.url=" + listener.URL
}

// withInterception adds a proxy that intercepts TLS, so that a test can read the agent's
// requests and inject faults.
func withInterception(f *fixture) {
	withProxy(f)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		f.t.Fatal(err)
	}
	f.interceptor = mitmproxy.New(f.t, listener, f.proxy.Dial)
	f.proxy.DialInterceptor = dialTo(listener.Addr().String())
	f.proxy.SetRules(connectproxy.Rules{Intercept: true})
	f.helmFlags += " --set-file proxy.ca=" + f.interceptor.CA
	f.tokenFlags = append(f.tokenFlags, "--allow-signed")
}

func dialTo(address string) connectproxy.DialFunc {
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
}

func (f *fixture) beckon(args ...string) string {
	f.t.Helper()
	return kube.Beckon(f.t, f.server, args...)
}

// install runs beckon token create with additional flags, and then the helm command
// that it prints.
func (f *fixture) install(flags ...string) {
	f.t.Helper()
	flags = slices.Concat([]string{"--name", clusterName}, f.tokenFlags, flags)
	f.release = f.kube.Install(f.t, f.kube.HelmCommand(f.t, f.server, flags...)+f.helmFlags)
}

// join installs the chart, starts a pod and approves the cluster.
func (f *fixture) join(flags ...string) {
	f.t.Helper()
	f.install(flags...)
	f.release.StartPod(f.t)
	f.release.Approve(f.t, f.server)
}

// joinAndSync joins with the default values and waits for the inventory.
func (f *fixture) joinAndSync() {
	f.t.Helper()
	f.join()
	f.waitForSync(fullScope)
}

func (f *fixture) cluster() api.Cluster {
	f.t.Helper()
	return testfleet.Must(f.server, api.GetCluster, api.ClusterRequest{Cluster: clusterName})
}

// waitFor waits until the server's view of the cluster satisfies ok.
func (f *fixture) waitFor(what string, ok func(api.Cluster) bool) (c api.Cluster) {
	f.t.Helper()
	wait.For(f.t, what, func() error {
		f.requireRunning()
		if c = f.cluster(); !ok(c) {
			return fmt.Errorf("cluster is %+v", c)
		}
		return nil
	})
	return c
}

func (f *fixture) requireRunning() {
	f.t.Helper()
	if !f.release.Pod.Running() {
		f.t.Fatal("the agent has exited")
	}
}

// replacePod starts a new pod and waits for its snapshot.
func (f *fixture) replacePod() {
	f.t.Helper()
	start := time.Now()
	f.release.StartPod(f.t)
	f.waitFor("the new pod's snapshot", func(c api.Cluster) bool {
		return c.Inventory.SnapshotAt != nil && c.Inventory.SnapshotAt.After(start)
	})
}

// An inventory maps each resource to its UID and labels.
type inventory map[api.KubeResourceKey]string

// addIfOwned adds a resource to an inventory if it is a node or the test created it.
// The other resources of a real cluster can change at any time.
func (f *fixture) addIfOwned(to inventory, key api.KubeResourceKey, uid string, labels map[string]string) {
	switch {
	case key.Kind == api.KubeKindNode, key.Namespace == "" && f.kube.Owns(key.Name),
		key.Namespace != "" && f.kube.Owns(key.Namespace):
		to[key] = fmt.Sprint(uid, labels)
	}
}

// actualInventory returns the objects in the cluster that are in the scope.
func (f *fixture) actualInventory(scope api.InventoryScope) inventory {
	f.t.Helper()
	objects := inventory{}
	for _, info := range api.KubeKinds() {
		var list struct {
			Items []struct {
				Metadata struct {
					Namespace, Name, UID string
					Labels               map[string]string
				}
			}
		}
		f.kube.Get(kubetest.Path(string(info.Kind), "", ""), &list)
		for _, item := range list.Items {
			m := item.Metadata
			key := api.KubeResourceKey{Kind: info.Kind, Namespace: m.Namespace, Name: m.Name}
			if scope.Includes(key) {
				f.addIfOwned(objects, key, m.UID, m.Labels)
			}
		}
	}
	return objects
}

// reportedInventory returns the inventory that the server shows.
func (f *fixture) reportedInventory() inventory {
	f.t.Helper()
	resources := inventory{}
	req := api.ListClusterResourcesRequest{Cluster: clusterName, PageRequest: api.PageRequest{Limit: api.MaxPage}}
	for {
		page := testfleet.Must(f.server, api.ListClusterResources, req)
		for _, r := range page.Items {
			f.addIfOwned(resources, r.KubeResourceKey, r.UID, r.Labels)
		}
		if req.After = page.Next; req.After == "" {
			return resources
		}
	}
}

// compare returns an error that describes the first few differences.
func compare(got, want inventory) error {
	all := maps.Clone(got)
	maps.Copy(all, want)
	var errs []error
	for key := range all {
		if got[key] != want[key] && len(errs) < 5 {
			errs = append(errs, fmt.Errorf("%v = %q, want %q", key, got[key], want[key]))
		}
	}
	return errors.Join(errs...)
}

// expectInventory checks the inventory once, without waiting.
func (f *fixture) expectInventory(when string, want inventory) {
	f.t.Helper()
	if got := f.reportedInventory(); compare(got, want) != nil {
		f.t.Fatalf("%s, the inventory has %d resources, want %d:\n%v", when, len(got), len(want), compare(got, want))
	}
}

// waitForSync waits until the agent has confirmed the scope, and the inventory is current
// and has exactly the objects in that scope.
func (f *fixture) waitForSync(scope api.InventoryScope) (c api.Cluster) {
	f.t.Helper()
	wait.For(f.t, "the inventory", func() error {
		f.requireRunning()
		c = f.cluster()
		if !c.Scope.Equal(scope) || !c.ScopeApplied || c.Inventory.State != api.InventoryCurrent {
			return fmt.Errorf("cluster is %+v", c)
		}
		return compare(f.reportedInventory(), f.actualInventory(scope))
	})
	return f.cluster()
}

// expectDeltas creates, changes and deletes objects, and waits until the inventory
// shows that without a new snapshot.
func (f *fixture) expectDeltas(scope api.InventoryScope) {
	f.t.Helper()
	before := f.waitForSync(scope).Inventory
	service := kubetest.Service(f.shop, "added")
	f.kube.Apply(service)
	f.kube.Label(kubetest.Deployment(f.shop, "web"), "changed", fmt.Sprint(time.Now().UnixNano()))
	f.waitForSync(scope)
	f.kube.Delete(service)
	after := f.waitForSync(scope).Inventory
	if !after.SnapshotAt.Equal(*before.SnapshotAt) || after.Deltas < before.Deltas+2 {
		f.t.Errorf("inventory after two changes = %+v, want two more deltas than in %+v", after, before)
	}
}

// agentRequests returns the requests that the test API server has received from the agent.
func (f *fixture) agentRequests() []kubetest.Request {
	if f.kube.API == nil {
		return nil
	}
	return slices.DeleteFunc(f.kube.API.Requests(), func(r kubetest.Request) bool { return r.User == "admin" })
}

// expectNoDenials checks that RBAC has allowed every request of the agent.
func (f *fixture) expectNoDenials() {
	f.t.Helper()
	for _, r := range f.agentRequests() {
		if r.Status == http.StatusUnauthorized || r.Status == http.StatusForbidden {
			f.t.Errorf("request was denied: %+v", r)
		}
	}
}

// serverData returns the server's logs and all of its files, including the database.
func (f *fixture) serverData() string {
	f.t.Helper()
	var data strings.Builder
	err := filepath.WalkDir(f.server.DataDir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		data.Write(content)
		return err
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return data.String() + f.server.Logs()
}

// identitySecret returns the contents of the agent's Secret.
func (f *fixture) identitySecret() string {
	f.t.Helper()
	return fmt.Sprintf("%s", f.kube.Secret(f.release.KubeNamespace, f.release.Name+"-identity"))
}

func (f *fixture) expectContains(what, text string, want ...string) {
	f.t.Helper()
	for _, part := range want {
		if !strings.Contains(text, part) {
			f.t.Errorf("%s does not contain %q:\n%s", what, part, api.Truncate(text, 2000))
		}
	}
}

func (f *fixture) expectOmits(what, text, unwanted string) {
	f.t.Helper()
	if i := strings.Index(text, unwanted); i >= 0 {
		f.t.Errorf("%s contains %q: %q", what, unwanted, text[max(i-200, 0):i+len(unwanted)])
	}
}
