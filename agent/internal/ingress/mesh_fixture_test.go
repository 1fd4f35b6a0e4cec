package ingress

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/caddy"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// These tests run a Manager and a real Caddy for each node, with loopback addresses
// in place of the tunnel. Every connection between them comes from 127.0.0.1, so nodes
// use that as their gateway's address.
var gatewayPeer = api.MeshPeer{NodeID: "gateway", Address: "127.0.0.1", Gateway: true, ServesNode: true}

// meshAddressCount is the number of addresses that newMeshAddress has returned.
var meshAddressCount atomic.Int32

// newMeshAddress returns a loopback address that is unique to this process and call.
func newMeshAddress() netip.Addr {
	pid := os.Getpid()
	return netip.AddrFrom4([4]byte{127, byte(1 + pid%250), byte(pid / 250), byte(1 + meshAddressCount.Add(1))})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// unrestricted is a node that has no limit on its access tier.
type unrestricted struct{}

func (unrestricted) Tier() *int { return nil }

// A testNode runs a Manager and simulates the server, the mesh and the app reconciler.
type testNode struct {
	*Manager
	t       *testing.T
	name    string
	dir     caddy.RuntimeDir
	caddy   *proc.Process
	stop    func()
	reloads reloadCounter

	serverTable state.Routes
	network     MeshNetwork
	apps        map[string]*instance
}

// reloadCounter is a log writer that counts a Manager's reloads.
type reloadCounter struct{ atomic.Int64 }

func (c *reloadCounter) Write(line []byte) (int, error) {
	c.Add(int64(strings.Count(string(line), "ingress configuration loaded")))
	return len(line), nil
}

func newTestNode(t *testing.T, name string) *testNode {
	if testenv.SkipUnlessFull(t); runtime.GOOS != "linux" {
		t.Skip("requires all of 127.0.0.0/8")
	}
	dir, err := os.MkdirTemp("", "ingress") // t.TempDir is too long for a socket
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	n := &testNode{
		t: t, name: name, dir: caddy.RuntimeDir(filepath.Join(dir, "run")), apps: map[string]*instance{},
		serverTable: state.Routes{Seq: 1, Mesh: &api.MeshRoutes{}},
		network:     MeshNetwork{Address: newMeshAddress(), Peers: []api.MeshPeer{gatewayPeer}},
	}
	must(t, n.dir.Prepare())
	must(t, os.Mkdir(filepath.Join(dir, "run", "caddy"), 0o700))
	config := fmt.Sprintf(`{"admin": {"listen": "unix/%s/caddy/admin.sock"}}`, n.dir)
	must(t, os.WriteFile(filepath.Join(dir, "config.json"), []byte(config), 0o600))
	n.caddy, err = proc.Start(proc.Spec{
		Name: "caddy", LogDir: dir, Dir: dir, Path: testbed.IngressTool(t, "caddy"),
		Args: []string{"run", "--config", "config.json"}, Env: []string{"HOME=" + dir},
	})
	must(t, err)
	t.Cleanup(n.caddy.Kill)
	wait.For(t, "Caddy", func() error { return caddy.NewAdmin(n.dir).Ping(t.Context()) })
	n.start()
	t.Cleanup(func() { n.stop() })
	n.sync()
	return n
}

// start starts an agent, which has not observed its apps yet.
func (n *testNode) start() {
	m := New(Config{
		Dir: n.dir, Launcher: caddy.NewLauncher(n.t.TempDir(), n.dir, nil), Node: unrestricted{},
		Log: slog.New(slog.NewTextHandler(&n.reloads, nil)),
	})
	m.SetServerTable(n.serverTable)
	m.SetMesh(n.network)
	for app, inst := range n.apps {
		m.SetRoutes(app, []api.AppRoute{inst.route})
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { m.Run(ctx) })
	n.Manager, n.stop = m, func() {
		cancel()
		wg.Wait()
	}
}

func (n *testNode) restartAgent() {
	n.stop()
	time.Sleep(time.Second)
	n.start()
	time.Sleep(time.Second)
	for _, inst := range n.apps {
		n.setPool(inst.route, inst.pool())
	}
}

// sync passes n.serverTable and n.network to the Manager, and waits until Caddy has
// loaded the resulting configuration.
func (n *testNode) sync() {
	n.t.Helper()
	n.SetServerTable(n.serverTable)
	n.SetMesh(n.network)
	_, err := n.reconcile(n.t.Context(), false)
	must(n.t, err)
}

func (n *testNode) peer() api.MeshPeer {
	return api.MeshPeer{NodeID: n.name, Address: n.network.Address.String()}
}

// newGateway returns a gateway that forwards requests for the given apps to the given
// nodes.
func newGateway(t *testing.T, apps []string, nodes ...*testNode) *testNode {
	g := newTestNode(t, "gateway")
	address := g.network.Address.String()
	g.serverTable.Settings = api.IngressSettings{
		Enabled: true, HTTPAddress: address + ":7481", HTTPSAddress: address + ":7482",
	}
	placement := map[string][]string{}
	g.serverTable.Mesh, g.network.Peers = &api.MeshRoutes{Gateway: true, Apps: placement}, nil
	for _, app := range apps {
		g.serverTable.Routes = append(g.serverTable.Routes, routeOf(app, 80))
	}
	for _, n := range nodes {
		g.network.Peers, placement[n.name] = append(g.network.Peers, n.peer()), apps
	}
	g.sync()
	return g
}

func routeOf(app string, port int) api.AppRoute {
	return appRoute(app, api.Route{Host: app + ".test", Port: port, TLS: api.TLSNone})
}

// An instance is a fake app container: an HTTP server that responds with its name.
type instance struct {
	*httptest.Server
	name     string
	route    api.AppRoute
	requests atomic.Int64
}

func (i *instance) pool() upstream.Pool {
	return upstream.Pool{Endpoints: []upstream.Endpoint{{InstanceID: i.name, Address: i.Listener.Addr().String()}}}
}

func (i *instance) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	i.requests.Add(1)
	switch r.URL.Path {
	case "/headers":
		fmt.Fprintln(w, r.Host, r.RequestURI, r.Header["X-Forwarded-For"], r.Header["X-Forwarded-Proto"],
			r.Header["X-Forwarded-Host"], r.Header["Beckon-Backend"])
	case "/stream":
		fmt.Fprintln(w, "first")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	case "/upgrade":
		conn, buffer, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		io.Copy(conn, buffer)
	default:
		io.Copy(io.Discard, r.Body)
		time.Sleep(10 * time.Millisecond)
		io.WriteString(w, i.name)
	}
}

func (n *testNode) setPool(r api.AppRoute, p upstream.Pool) {
	n.t.Helper()
	var ids []string
	for _, e := range p.Endpoints {
		ids = append(ids, e.InstanceID)
	}
	if old := n.apps[r.App]; old != nil {
		ids = append(ids, old.name)
	}
	must(n.t, n.SetPools(n.t.Context(), r.App, map[upstream.Backend]upstream.Pool{upstream.BackendOf(r): p}, ids))
}

// deploy starts an instance and then drains and stops the app's previous instance, if
// any.
func (n *testNode) deploy(app, name string, port int) *instance {
	n.t.Helper()
	inst := &instance{name: name, route: routeOf(app, port)}
	inst.Server = httptest.NewServer(inst)
	n.t.Cleanup(inst.kill)
	n.setPool(inst.route, inst.pool())
	n.SetRoutes(app, []api.AppRoute{inst.route})
	n.retire(app)
	n.apps[app] = inst
	n.Apply(n.t.Context(), app)
	return inst
}

func (i *instance) kill() { i.Config.Close() }

// retire drains and stops the app's current instance, if any.
func (n *testNode) retire(app string) {
	if old := n.apps[app]; old != nil {
		n.Drain(n.t.Context(), app, old.name, time.Minute)
		old.kill()
		delete(n.apps, app)
	}
}

// stopApp stops an app's instance. If starting is set, requests wait for a replacement.
func (n *testNode) stopApp(app string, starting bool) {
	n.setPool(n.apps[app].route, upstream.Pool{Starting: starting})
	n.retire(app)
}

func (n *testNode) remove(app string) {
	n.stopApp(app, false)
	must(n.t, n.SetPools(n.t.Context(), app, map[upstream.Backend]upstream.Pool{}, nil))
	n.SetRoutes(app, nil)
}

// client returns a transport that sends all requests to address, from source.
func client(source, address string) *http.Transport {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(source)}}
	return &http.Transport{
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return dialer.DialContext(ctx, network, address)
		},
	}
}

func (n *testNode) client() *http.Transport {
	return client("127.0.0.9", n.serverTable.Settings.HTTPAddress)
}

func send(t *testing.T, c *http.Transport, method, url string, header http.Header) (*http.Response, error) {
	var body io.Reader
	if method == http.MethodPost {
		body = io.NopCloser(strings.NewReader("order")) // the transport cannot send it again
	}
	req, _ := http.NewRequestWithContext(t.Context(), method, url, body)
	if header != nil {
		req.Header = header
	}
	return c.RoundTrip(req)
}

// fetch returns the status and body of a response, or the error.
func fetch(t *testing.T, c *http.Transport, method, url string, header http.Header) string {
	res, err := send(t, c, method, url, header)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d %s", res.StatusCode, strings.TrimSpace(string(body)))
}

func wantResponse(t *testing.T, c *http.Transport, url string, header http.Header, want string) {
	t.Helper()
	if got := fetch(t, c, http.MethodGet, url, header); got != want {
		t.Errorf("GET %s with %v = %q, want %q", url, header, got, want)
	}
}

// waitForStatus waits until the status of an app's route starts with want.
func (n *testNode) waitForStatus(app, want string) {
	n.t.Helper()
	wait.For(n.t, want, func() error {
		report, _ := n.report()
		for _, r := range report.Routes {
			if r.App == app && strings.HasPrefix(fmt.Sprintf("%s %d %s", r.State, r.Upstreams, r.Message), want) {
				return nil
			}
		}
		return fmt.Errorf("routes = %+v", report.Routes)
	})
}

// startLoad sends POST requests for apps to a gateway. finish checks that none failed
// and that the gateway was not reloaded.
func (n *testNode) startLoad(apps ...string) (finish func()) {
	var wg sync.WaitGroup
	var stopped atomic.Bool
	reloads := n.reloads.Load()
	for i := range 6 * len(apps) {
		c, app := n.client(), apps[i%len(apps)]
		wg.Go(func() {
			for ; !stopped.Load(); time.Sleep(10 * time.Millisecond) {
				got := fetch(n.t, c, http.MethodPost, "http://"+app+".test/", nil)
				if !strings.HasPrefix(got, "200 "+app) {
					n.t.Errorf("POST to %s = %q, want 200", app, got)
					return
				}
			}
		})
	}
	finish = sync.OnceFunc(func() {
		time.Sleep(500 * time.Millisecond)
		stopped.Store(true)
		wg.Wait()
		if got := n.reloads.Load() - reloads; got != 0 {
			n.t.Errorf("the gateway was reloaded %d times, want 0", got)
		}
	})
	n.t.Cleanup(finish)
	return finish
}
