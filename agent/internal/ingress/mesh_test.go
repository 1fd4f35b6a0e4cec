package ingress

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/meshprobe"
	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestGatewayForwardsRequests(t *testing.T) {
	t.Parallel()
	member := newTestNode(t, "member")
	g := newGateway(t, []string{"shop", "blog"}, member)
	g.waitForStatus("shop", "pending 0 node member does not run")
	member.deploy("shop", "shop-1", 80)
	member.deploy("blog", "blog-1", 80)
	g.waitForStatus("shop", "active 1")
	c := g.client()

	forged := http.Header{"X-Forwarded-For": {"10.0.0.1"}, "X-Forwarded-Proto": {"https"}}
	wantResponse(t, c, "http://shop.test/headers?a=%7Benv.HOME%7D", forged,
		"200 shop.test /headers?a=%7Benv.HOME%7D [127.0.0.9] [http] [shop.test] []")
	for _, header := range []http.Header{
		{"Beckon-Backend": {"blog/web:80"}},
		{"Beckon-Backend": {"probe", "blog/web:80"}},
		{"Beckon-Backend": {"probe"}, "Connection": {"Beckon-Backend"}},
	} {
		wantResponse(t, c, "http://shop.test/v1/status?version=0&wait_ms=0", header, "200 shop-1")
	}
	if hosts, _ := member.TakeTraffic(); hosts != nil {
		t.Errorf("the member node recorded traffic for hosts %v, want none", hosts)
	}
	if report, _ := member.report(); report.Health != nil || report.Routes != nil || !member.MeshProxyHealth().Ready {
		t.Errorf("report = %+v and health = %+v, want only a healthy mesh proxy", report, member.MeshProxyHealth())
	}

	// Streams pass through without buffering, and survive a reload of the node's proxy.
	stream, err := send(t, c, http.MethodGet, "http://shop.test/stream", nil)
	must(t, err)
	defer stream.Body.Close()
	socket, err := send(t, c, http.MethodGet, "http://shop.test/upgrade",
		http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}})
	must(t, err)
	defer socket.Body.Close()
	member.deploy("wiki", "wiki-1", 80)
	_, err = io.WriteString(socket.Body.(io.Writer), "first\n")
	must(t, err)
	for _, res := range []*http.Response{stream, socket} {
		if line, err := bufio.NewReader(res.Body).ReadString('\n'); line != "first\n" {
			t.Errorf("read %q, %v from %s, want the first line", line, err, res.Request.URL)
		}
	}
}

func TestMeshListenerAcceptsOnlyTheNodesOwnGateways(t *testing.T) {
	t.Parallel()
	member := newTestNode(t, "member")
	member.network.Peers = append(member.network.Peers,
		api.MeshPeer{NodeID: "peer", Address: "127.0.0.2", Gateway: true})
	member.sync()
	member.deploy("shop", "shop-1", 80)
	listener := meshprobe.ListenerAddress(member.network.Address)
	const url, forbidden = "http://shop.test/v1/status?version=0&wait_ms=0", "403 403 not a gateway of this node"
	for backend, want := range map[string]string{
		"shop/web:80": "200 shop-1", "shop/web:81": "200 shop-1", "shop/db:80": "503 503 service unavailable",
	} {
		wantResponse(t, client("127.0.0.1", listener), url, http.Header{"Beckon-Backend": {backend}}, want)
	}
	for _, backend := range []string{"shop/web:80", "probe"} {
		header := http.Header{
			"Beckon-Backend": {backend}, "Beckon-Gateway": {"127.0.0.1"}, "X-Forwarded-For": {"127.0.0.1"},
		}
		wantResponse(t, client("127.0.0.2", listener), url, header, forbidden)
	}
	member.network.Peers = member.network.Peers[1:]
	member.sync()
	wantResponse(t, client("127.0.0.1", listener), url, http.Header{"Beckon-Backend": {"shop/web:80"}}, forbidden)
}

func TestNoRequestFailsDuringRolloutsAndRestarts(t *testing.T) {
	t.Parallel()
	member := newTestNode(t, "member")
	g := newGateway(t, []string{"shop"}, member)
	member.deploy("shop", "shop-1", 80)
	g.waitForStatus("shop", "active 1")
	finish := g.startLoad("shop")

	member.deploy("shop", "shop-2", 80)
	member.stopApp("shop", true)
	member.deploy("shop", "shop-3", 80)
	member.deploy("shop", "shop-4", 81)
	reloads := member.reloads.Load()
	member.restartAgent()
	g.restartAgent()
	if got := member.reloads.Load() - reloads; got != 0 {
		t.Errorf("restarting the agents reloaded the node %d times, want 0", got)
	}
	finish()
	wantResponse(t, g.client(), "http://shop.test/", nil, "200 shop-4")
}

func TestNoRequestFailsWhenARoutedServiceIsRenamed(t *testing.T) {
	t.Parallel()
	member := newTestNode(t, "member")
	g := newGateway(t, []string{"shop"}, member)
	inst := member.deploy("shop", "shop-1", 80)
	g.waitForStatus("shop", "active 1")
	defer g.startLoad("shop")()

	old, renamed := upstream.BackendOf(inst.route), inst.route
	renamed.Service = "front"
	pools := map[upstream.Backend]upstream.Pool{old: inst.pool(), upstream.BackendOf(renamed): inst.pool()}
	must(t, member.SetPools(t.Context(), "shop", pools, []string{inst.name}))
	member.SetRoutes("shop", []api.AppRoute{renamed}, old)
	member.sync()
}

func TestNoRequestFailsWhileAppsMove(t *testing.T) {
	t.Parallel()
	apps := []string{"shop", "blog"}
	a, b := newTestNode(t, "a"), newTestNode(t, "b")
	g := newGateway(t, apps, a, b)
	for _, app := range apps {
		a.deploy(app, app+"-a", 80)
		g.waitForStatus(app, "active 1")
	}
	finish := g.startLoad(apps...)
	for _, move := range [][2]*testNode{{a, b}, {b, g}, {g, a}} {
		for _, app := range apps {
			inst := move[1].deploy(app, app+"-"+move[1].name, 80)
			if move[0].remove(app); inst.requests.Load() == 0 {
				t.Errorf("%s received no requests", inst.name)
			}
		}
	}
	finish()
}

func TestGatewayPostponesItsReloadWhileHoldingRequests(t *testing.T) {
	t.Parallel()
	member := newTestNode(t, "member")
	g := newGateway(t, []string{"shop", "blog"}, member)
	member.deploy("shop", "shop-1", 80)
	member.deploy("blog", "blog-1", 80)
	g.waitForStatus("shop", "active 1")

	member.remove("blog")
	for !g.gateway.HoldingRequests() {
		time.Sleep(time.Millisecond)
	}
	response := make(chan string)
	go func() { response <- fetch(t, g.client(), http.MethodPost, "http://shop.test/", nil) }()
	time.Sleep(100 * time.Millisecond)
	g.serverTable.Routes = g.serverTable.Routes[:1]
	g.sync()
	if got := <-response; got != "200 shop-1" {
		t.Errorf("a held request = %q, want 200", got)
	}
}

func TestNodeWaitsForTheReloadOfItsGateway(t *testing.T) {
	t.Parallel()
	member := newTestNode(t, "member")
	g := newGateway(t, []string{"shop"}, member)
	member.deploy("shop", "shop-1", 80)
	g.waitForStatus("shop", "active 1")

	unfreeze := g.gateway.Freeze()
	member.SetRoutes("blog", []api.AppRoute{routeOf("blog", 80)})
	reloads := member.reloads.Load()
	g.startLoad("shop")()
	if member.reloads.Load() != reloads || g.gateway.HoldingRequests() {
		t.Error("the node reloaded while its gateway was reloading")
	}
	unfreeze()
}

func TestHungAgentDoesNotStopTraffic(t *testing.T) {
	t.Parallel()
	member := newTestNode(t, "member")
	g := newGateway(t, []string{"shop"}, member)
	member.deploy("shop", "shop-1", 80)
	g.waitForStatus("shop", "active 1")

	member.stop()
	must(t, os.Remove(member.dir.ProbeSocket()))
	l, err := net.Listen("unix", member.dir.ProbeSocket()) // it never accepts
	must(t, err)
	defer l.Close()
	for range 80 {
		if time.Sleep(100 * time.Millisecond); g.MeshProbes()["member"] != nil {
			t.Fatalf("MeshProbes() = %v, want no error", g.MeshProbes())
		}
	}
	wantResponse(t, g.client(), "http://shop.test/", nil, "200 shop-1")

	header := http.Header{"Beckon-Backend": {"ping"}, "Beckon-Padding": {"000"}}
	listener := client("127.0.0.1", meshprobe.ListenerAddress(member.network.Address))
	res, err := send(t, listener, http.MethodGet, "http://member/", header)
	must(t, err)
	if res.Body.Close(); res.Header.Get("Beckon-Padding") != "000" {
		t.Errorf("response to a ping = %v, want it to repeat the padding", res.Header)
	}
}

func TestGatewayFailsOver(t *testing.T) {
	t.Parallel()
	a, b := newTestNode(t, "a"), newTestNode(t, "b")
	g := newGateway(t, []string{"shop"}, a, b)
	a.deploy("shop", "shop-a", 80)
	b.deploy("shop", "shop-b", 80)
	g.waitForStatus("shop", "active 2")

	// One of two requests is stuck on the frozen node until its connection is reset.
	a.stop() // otherwise the agent would replace the frozen Caddy
	must(t, a.caddy.Signal(syscall.SIGSTOP))
	responses := make(chan string, 2)
	for range 2 {
		go func() { responses <- fetch(t, g.client(), http.MethodPost, "http://shop.test/", nil) }()
	}
	g.waitForStatus("shop", "active 1 node a is unreachable: the probe timed out")
	g.startLoad("shop")()
	if os.Geteuid() == 0 {
		wait.For(t, "the stuck request", func() error {
			if len(responses) < 2 {
				return os.ErrDeadlineExceeded
			}
			return nil
		})
		if got := []string{<-responses, <-responses}; !slices.Equal(got, []string{"200 shop-b", "502 "}) {
			t.Errorf("responses = %q, want one from b and one 502", got)
		}
	}
	must(t, a.caddy.Signal(syscall.SIGCONT))
	g.waitForStatus("shop", "active 2")

	// Requests skip a node that refuses connections, even without the gateway's agent.
	g.stop()
	a.caddy.Kill()
	g.startLoad("shop")()
}

func TestACMEChallengesAreForwardedToEachPeer(t *testing.T) {
	t.Parallel()
	g := newGateway(t, nil)
	dead := api.MeshPeer{NodeID: "dead", Address: newMeshAddress().String()}
	other, owner := newTestNode(t, "other"), newMeshAddress()
	l, err := net.Listen("tcp", meshprobe.ListenerAddress(owner))
	must(t, err)
	defer l.Close()
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/unknown") {
			w.WriteHeader(http.StatusNotFound)
		}
		io.WriteString(w, r.Host+" "+r.Header.Get("Beckon-Backend"))
	}))
	for _, p := range []api.MeshPeer{dead, other.peer(), {NodeID: "owner", Address: owner.String()}} {
		p.Gateway, g.serverTable.Mesh = true, &api.MeshRoutes{
			Gateway: true, ChallengePeers: append(g.serverTable.Mesh.ChallengePeers, p.NodeID),
		}
		g.network.Peers = append(g.network.Peers, p)
	}
	g.serverTable.Routes = []api.AppRoute{appRoute("shop", api.Route{Host: "shop.internal", Port: 80})}
	g.sync()

	const path = "/.well-known/acme-challenge/"
	for url, want := range map[string]string{
		"http://shop.internal" + path + "token":   "200 shop.internal acme-challenge",
		"http://new.example" + path + "token":     "200 new.example acme-challenge",
		"http://shop.internal" + path + "unknown": "308 ",
		"http://new.example" + path + "unknown":   "404 404 no route for this host and path",
		"http://shop.internal/token":              "308 ",
	} {
		wantResponse(t, g.client(), url, http.Header{"Beckon-Backend": {"probe"}}, want)
	}
	if probes := g.MeshProbes(); len(probes) != 0 {
		t.Errorf("MeshProbes() = %v, want none for challenge peers", probes)
	}
}

func TestMeshPortInUseDoesNotAffectIngress(t *testing.T) {
	t.Parallel()
	g := newGateway(t, []string{"shop"})
	g.network.Address = newMeshAddress()
	l, err := net.Listen("tcp", meshprobe.ListenerAddress(g.network.Address))
	must(t, err)
	g.sync()
	g.deploy("blog", "blog-1", 80)
	wantResponse(t, g.client(), "http://blog.test/", nil, "200 blog-1")
	if h := g.MeshProxyHealth(); h.Reason != api.IngressPortInUse || !strings.Contains(h.Message, "7480") {
		t.Errorf("health = %+v, want port 7480 in use", h)
	}
	l.Close()
	if g.sync(); !g.MeshProxyHealth().Ready {
		t.Errorf("health = %+v, want ready", g.MeshProxyHealth())
	}
}

func TestGatewayKeepsServingWithoutStoredRoutesOrPeers(t *testing.T) {
	t.Parallel()
	member := newTestNode(t, "member")
	g := newGateway(t, []string{"shop"}, member)
	member.deploy("shop", "shop-1", 80)
	g.waitForStatus("shop", "active 1")
	g.stop()
	defer g.startLoad("shop")()

	withoutRoutes, withoutPeers := New(g.cfg), New(g.cfg)
	if withoutRoutes.SetMesh(g.network); withoutRoutes.Enabled() {
		t.Error("Enabled() = true without the server's routing table")
	}
	withoutPeers.SetServerTable(g.serverTable)
	defer withoutPeers.closeLogs()
	if _, err := withoutPeers.reconcile(t.Context(), false); err == nil {
		t.Error("reconcile() = nil without the peers")
	}
}

func TestDeployWarnsIfNoGatewayIsConnected(t *testing.T) {
	t.Parallel()
	member := newTestNode(t, "member")
	member.SetRoutes("shop", []api.AppRoute{routeOf("shop", 80)})
	const want = "no gateway reaches this node over the mesh yet; a new tunnel can take several seconds"
	if got := member.Apply(t.Context(), "shop"); len(got) != 1 || !strings.Contains(got[0], want) {
		t.Errorf("Apply() = %q, want a warning about the gateway", got)
	}
}
