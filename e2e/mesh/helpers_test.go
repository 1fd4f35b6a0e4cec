package mesh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestMain(m *testing.M) { suite.Main(m) }

type (
	node    = testbed.MeshNode
	machine = testbed.MeshNodeConfig
)

// The most common machines: a small public server, and one that runs apps.
var (
	publicMachine  = machine{Caddy: true}
	privateMachine = machine{Caddy: true, Docker: true, BehindNAT: true}
)

type fixture struct {
	*testbed.Mesh
	t *testing.T
}

// newFixture starts a server for a parallel test that runs only in make test-full.
func newFixture(t *testing.T) *fixture {
	t.Helper()
	testenv.SkipUnlessFull(t)
	t.Parallel()
	return &fixture{Mesh: testbed.NewMesh(t, suite.BinDir(t)), t: t}
}

// step runs one of the scenarios that share a test's machines. It is not a subtest,
// because each scenario depends on those before it.
func (f *fixture) step(name string, scenario func()) {
	f.t.Helper()
	start := time.Now()
	f.t.Logf("%s: started at %s", name, start.Format(time.TimeOnly))
	scenario()
	f.t.Logf("%s: took %v", name, time.Since(start).Round(100*time.Millisecond))
}

func (f *fixture) addMachine(name string, config machine) *node {
	f.t.Helper()
	n := f.AddMachine(name, config)
	f.t.Cleanup(func() {
		if f.t.Failed() {
			p := n.StartOnNode("ip -brief address; iptables-save -c; tail -n 30 " + n.Node.State + "-*/*/*/logs/*")
			_, err := p.Wait(wait.Timeout)
			f.t.Logf("state of %s (error: %v):\n%s", name, err, p.Stdout())
		}
	})
	return n
}

// addGateway adds a machine and passes flags to beckon node set.
func (f *fixture) addGateway(name string, config machine, flags ...string) *node {
	f.t.Helper()
	n := f.addMachine(name, config)
	f.Beckon(append([]string{"node", "set", name, "--mesh-gateway"}, flags...)...)
	return n
}

// addMember adds a machine, sets its labels and enables the mesh.
func (f *fixture) addMember(name string, config machine, labels ...string) *node {
	f.t.Helper()
	n := f.addMachine(name, config)
	if len(labels) > 0 {
		f.Beckon(append([]string{"node", "label", name}, labels...)...)
	}
	f.Beckon("node", "set", name, "--mesh")
	return n
}

// deploy deploys the echo app at http://APP.test and https://APP.internal. It
// passes flags to beckon deploy.
func (f *fixture) deploy(app, version string, flags ...string) {
	f.t.Helper()
	f.deployRoutes(app, version,
		fmt.Sprintf("{host: %[1]s.test, port: 8080, tls: none}, {host: %[1]s.internal, port: 8080}", app), flags...)
}

// deployRoutes is like deploy, but takes the contents of the YAML list of routes.
func (f *fixture) deployRoutes(app, version, routes string, flags ...string) {
	f.t.Helper()
	f.Write(app+".yaml", fmt.Sprintf(`
name: %s
x-beckon: {rollout: {min_healthy: 0s}}
services:
  web:
    image: %s
    restart: always
    environment: [VERSION=%s]
    x-beckon:
      readiness: {http: /healthz}
      routes: [%s]
`, app, testbed.EchoImage, version, routes))
	f.Beckon(append([]string{"deploy", "-f", app + ".yaml"}, flags...)...)
}

func (f *fixture) nodeMesh(n *node) api.NodeMesh {
	f.t.Helper()
	return testfleet.Must(f.Server, api.GetNodeMesh, api.NodeRequest{Node: n.Node.ID})
}

// waitForTunnel waits until a tunnel has the given state and reason.
func (f *fixture) waitForTunnel(gateway, n *node, state api.PeerState, reason api.PeerReason) (found api.MeshTunnel) {
	f.t.Helper()
	wait.For(f.t, fmt.Sprintf("the tunnel to %s to be %s %s", n.Node.Name, state, reason), func() error {
		all := testfleet.Must(f.Server, api.ListMeshTunnels, api.ListMeshTunnelsRequest{}).Items
		for _, found = range all {
			if found.Gateway == gateway.Node.Name && found.Node == n.Node.Name &&
				found.State == state && found.Reason == reason {
				return nil
			}
		}
		return fmt.Errorf("tunnels = %+v", all)
	})
	return found
}

// waitForPeers waits until a node's heartbeats report the given numbers of mesh peers
// and of connected peers.
func (f *fixture) waitForPeers(n *node, peers, connected int) {
	f.t.Helper()
	wait.For(f.t, fmt.Sprintf("%s to have %d of %d peers connected", n.Node.Name, connected, peers), func() error {
		health := testfleet.Must(f.Server, api.GetNode, api.NodeRequest{Node: n.Node.ID}).Health
		if health == nil || health.Mesh == nil {
			return errors.New("no mesh health")
		}
		if health.Mesh.Peers != peers || health.Mesh.Connected != connected {
			return fmt.Errorf("health.mesh = %+v", *health.Mesh)
		}
		return nil
	})
}

// waitForPeersApplied waits until every node has applied its latest list of peers.
func (f *fixture) waitForPeersApplied() {
	f.t.Helper()
	wait.For(f.t, "all nodes to confirm", func() error { return f.checkPending() })
}

// checkPending returns an error unless exactly the named nodes have not yet
// applied their latest peers.
func (f *fixture) checkPending(want ...string) error {
	var got []string
	for _, n := range testfleet.Must(f.Server, api.ListMeshNodes, api.ListMeshNodesRequest{}).Items {
		if !n.Applied {
			got = append(got, n.Node)
		}
	}
	count := testfleet.Must(f.Server, api.GetMesh, api.MeshRequest{}).PendingNodes
	if !slices.Equal(got, want) || count != len(want) {
		return fmt.Errorf("pending nodes = %v (count: %d), want %v", got, count, want)
	}
	return nil
}

// meshStatus returns the output of beckon mesh status, even if it reports a problem.
func (f *fixture) meshStatus() string {
	out, _ := f.TryBeckon("mesh", "status")
	return out
}

// waitForRoute waits until the first route of a host satisfies ok.
func (f *fixture) waitForRoute(host string, ok func(api.RouteSummary) bool) {
	f.t.Helper()
	wait.For(f.t, "the status of "+host, func() error {
		for _, r := range testfleet.Must(f.Server, api.ListRoutes, api.ListRoutesRequest{}).Items {
			if r.Host == host && ok(r) {
				return nil
			} else if r.Host == host {
				return fmt.Errorf("route = %+v, certificate = %+v", r, r.CertificateStatus)
			}
		}
		return errors.New("no such route")
	})
}

func inState(state api.RouteState) func(api.RouteSummary) bool {
	return func(r api.RouteSummary) bool { return r.State == state }
}

func (f *fixture) wantMatch(what, got, pattern string) {
	f.t.Helper()
	if !regexp.MustCompile(pattern).MatchString(got) {
		f.t.Errorf("%s does not match %q:\n%s", what, pattern, got)
	}
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// client sends requests from the internet to one node, each on a new connection.
type client struct {
	*http.Transport
	t *testing.T
}

func (f *fixture) clientOf(gateway *node) client {
	f.t.Helper()
	c := client{Transport: f.Transport(gateway), t: f.t}
	c.DisableKeepAlives = true
	return c
}

// waitForApp waits until a gateway serves both hosts that f.deploy gives an app.
func (f *fixture) waitForApp(gateway *node, app, version string) client {
	f.t.Helper()
	f.waitForRoute(app+".internal", inState(api.RouteActive))
	c := f.clientOf(gateway) // the gateway has now reported its internal CA
	c.waitFor("http://"+app+".test", "200 "+version+" ")
	c.waitFor("https://"+app+".internal", "200 "+version+" ")
	return c
}

// send returns the status followed by the body, or the error.
func (c client) send(method, url string, header http.Header, body string) string {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	if header != nil {
		req.Header = header
	}
	res, err := c.RoundTrip(req)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	data, err := io.ReadAll(res.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d %s", res.StatusCode, data)
}

func (c client) get(url string) string { return c.send(http.MethodGet, url, nil, "") }

func (c client) check(url, pattern string) error {
	if got := c.get(url); !regexp.MustCompile("^" + pattern).MatchString(got) {
		return fmt.Errorf("GET %s = %.200q, want a match for %q", url, got, pattern)
	}
	return nil
}

func (c client) want(url, pattern string) {
	c.t.Helper()
	if err := c.check(url, pattern); err != nil {
		c.t.Error(err)
	}
}

func (c client) waitFor(url, pattern string) {
	c.t.Helper()
	wait.For(c.t, url, func() error { return c.check(url, pattern) })
}

// withoutFailures runs change while sending requests to both hosts of each app, and
// checks that none of them fails. It returns the number of responses from each app
// version.
func (f *fixture) withoutFailures(c client, apps []string, change func()) map[string]int {
	f.t.Helper()
	transport := c.Clone()
	transport.DisableKeepAlives = false
	var stops []func() testbed.LoadResult
	for _, app := range apps {
		stops = append(stops, testbed.StartLoad(f.t, transport, 100/len(apps), app+".test", app+".internal"))
	}
	time.Sleep(time.Second) // so that connections are open and requests are in progress
	change()
	time.Sleep(time.Second)
	versions := map[string]int{}
	for i, stop := range stops {
		r := stop()
		f.t.Logf("%s: %d requests, %d delayed, longest delay %v", apps[i], r.Sent, r.Delayed, r.MaxDelay)
		if n := len(r.Failures); n > 0 {
			f.t.Errorf("%s: %d requests failed, want 0:\n%s", apps[i], n, strings.Join(r.Failures[:min(n, 10)], "\n"))
		}
		for version, n := range r.Versions {
			versions[version] += n
		}
	}
	return versions
}

// Patterns for the command lines of processes.
const (
	agentProcess  = `beckon-agent run `
	tunnelProcess = `^/proc/self/exe wireguard `
	caddyProcess  = `^\S+ run .*--config`
)

// pids returns the IDs of a machine's processes whose command line matches.
func pids(n *node, pattern string) (found []string) {
	for pid, command := range n.Machine.Processes() {
		if regexp.MustCompile(pattern).MatchString(command) {
			found = append(found, pid)
		}
	}
	return found
}

// signal sends a signal, such as STOP, to the only matching process of a machine.
func (f *fixture) signal(n *node, pattern, signal string) {
	f.t.Helper()
	found := pids(n, pattern)
	if len(found) != 1 {
		f.t.Fatalf("%d processes on %s match %q, want 1: %q", len(found), n.Node.Name, pattern, n.Machine.Processes())
	}
	n.RunOnNode("kill -" + signal + " " + found[0])
}

// freezeAgent suspends an agent, so that its node keeps its keys, peers and rules.
func (f *fixture) freezeAgent(n *node) (resume func()) {
	f.t.Helper()
	f.signal(n, agentProcess, "STOP")
	return func() {
		f.t.Helper()
		f.signal(n, agentProcess, "CONT")
		f.must(n.Node.Process.Signal(syscall.SIGCONT)) // nsenter suspends itself when its child is suspended
	}
}

// stopAgent sends a signal to an agent and waits until it exits.
func (f *fixture) stopAgent(n *node, signal string) {
	f.t.Helper()
	f.signal(n, agentProcess, signal)
	_, err := n.Node.Process.Wait(wait.Timeout)
	f.must(err)
}

// blockedTimeout is how long to wait for a connection or packet before concluding that
// it is blocked.
const blockedTimeout = 1500 * time.Millisecond

type dialer interface {
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
}

// connect opens and closes a TCP connection.
func connect(from dialer, ip string, port int) error {
	ctx, cancel := context.WithTimeout(context.Background(), blockedTimeout)
	defer cancel()
	conn, err := from.DialContext(ctx, "tcp", fmt.Sprintf("%s:%d", ip, port))
	if err != nil {
		return err
	}
	return conn.Close()
}

func (f *fixture) waitForConnection(from *node, ip string, port int) {
	f.t.Helper()
	wait.For(f.t, "a connection from "+from.Node.Name, func() error { return connect(from.Host, ip, port) })
}

func (f *fixture) wantBlocked(source string, from dialer, ip string, port int) {
	f.t.Helper()
	if connect(from, ip, port) == nil {
		f.t.Errorf("%s can connect to %s:%d", source, ip, port)
	}
}

// listen accepts TCP connections on all of a node's addresses until the test ends.
func (f *fixture) listen(n *node, port int) {
	f.t.Helper()
	listener, err := n.Host.Listen(fmt.Sprint(":", port))
	f.must(err)
	server := &http.Server{Handler: http.NotFoundHandler()}
	go server.Serve(listener)
	f.t.Cleanup(func() { server.Close() })
}

// receivesPackets reports whether packets that one node sends to another's mesh
// address arrive. It counts them before any firewall rule applies, so it tests
// whether WireGuard itself accepts the sender.
func (f *fixture) receivesPackets(from, to *node, address string) bool {
	f.t.Helper()
	to.RunOnNode(`nft 'table ip test {
		chain count { type filter hook prerouting priority -500; udp dport 4000 counter; }
	}'`)
	defer to.RunOnNode("nft delete table ip test")
	conn, err := from.Host.DialContext(f.t.Context(), "udp", address+":4000")
	f.must(err)
	defer conn.Close()
	return wait.Until(blockedTimeout, func() error {
		conn.Write([]byte("hello")) // fails if kernel WireGuard has no such peer
		if strings.Contains(to.RunOnNode("nft list table ip test"), "packets 0 ") {
			return errors.New("no packets")
		}
		return nil
	}) == nil
}
