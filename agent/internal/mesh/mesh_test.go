package mesh

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/ingress"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/agent/internal/wireguard"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

var (
	discard   = slog.New(slog.DiscardHandler)
	meshRange = netip.MustParsePrefix(api.DefaultMeshCIDR)
)

func testPeer(n byte, endpoint string) api.MeshPeer {
	return api.MeshPeer{
		NodeID: fmt.Sprint("node-", n), PublicKey: wireguard.Key{n}.String(),
		Address: fmt.Sprint("198.19.0.", n), Endpoint: endpoint,
	}
}

// testPeersDocument returns the mesh configuration that the server would send to
// node-1: its address and its peers.
func testPeersDocument(peers ...api.MeshPeer) state.Peers {
	return state.Peers{
		NodeID: "node-1", Seq: 1, Settings: api.MeshSettings{Enabled: true}, Address: "198.19.0.1/20", Peers: peers,
	}
}

func TestInvalidPeersAreLeftOut(t *testing.T) {
	valid := testPeer(2, "vps.example.com:51820")
	for name, damage := range map[string]func(*api.MeshPeer){
		"outside the range": func(p *api.MeshPeer) { p.Address = "192.168.1.1" },
		"network address":   func(p *api.MeshPeer) { p.Address = "198.19.0.0" },
		"broadcast address": func(p *api.MeshPeer) { p.Address = "198.19.15.255" },
		"IPv4 in IPv6":      func(p *api.MeshPeer) { p.Address = "::ffff:198.19.0.2" },
		"rule injection":    func(p *api.MeshPeer) { p.Address = "198.19.0.3 -j ACCEPT" },
		"own address":       func(p *api.MeshPeer) { p.Address = "198.19.0.1" },
		"own node ID":       func(p *api.MeshPeer) { p.NodeID = "node-1" },
		"long node ID":      func(p *api.MeshPeer) { p.NodeID = strings.Repeat("x", 65) },
		"duplicate address": func(p *api.MeshPeer) { p.Address = valid.Address },
		"duplicate key":     func(p *api.MeshPeer) { p.PublicKey = valid.PublicKey },
		"duplicate node ID": func(p *api.MeshPeer) { p.NodeID = valid.NodeID },
		"zero key":          func(p *api.MeshPeer) { p.PublicKey = wireguard.Key{}.String() },
		"no port":           func(p *api.MeshPeer) { p.Endpoint = "vps.example.com" },
		"loopback endpoint": func(p *api.MeshPeer) { p.Endpoint = "127.0.0.1:1" },
	} {
		invalid := testPeer(3, "")
		damage(&invalid)
		s := parseDocument(testPeersDocument(valid, invalid))
		if s.err != nil || len(s.peers) != 1 || s.peers[0].MeshPeer != valid || len(s.invalid) != 1 {
			t.Errorf("%s: parseDocument() = %+v, want one valid and one invalid peer", name, s)
		}
	}
}

func TestInvalidAddressStillListsPeers(t *testing.T) {
	for _, address := range []string{"", "198.19.0.1", "8.8.8.8/24", "10.0.0.1/0", "198.19.0.0/20", "fd00::1/64"} {
		doc := testPeersDocument(testPeer(2, ""))
		doc.Address = address
		if s := parseDocument(doc); s.err == nil || len(s.peers) != 1 {
			t.Errorf("address %q: parseDocument() = %+v, want an error and the peer", address, s)
		}
	}
}

func TestCheckRange(t *testing.T) {
	for destination, conflicts := range map[string]bool{
		"0.0.0.0/0": false, "128.0.0.0/1": false, "198.19.16.0/24": false,
		"198.18.0.0/15": true, "198.19.0.0/20": true, "198.19.15.7/32": true,
	} {
		err := checkRange(meshRange, []route{{netip.MustParsePrefix(destination), "eth0"}})
		named := errors.Is(err, errRangeConflict) && strings.Contains(err.Error(), destination+" on interface eth0")
		if named != conflicts || (err != nil) != conflicts {
			t.Errorf("checkRange(%s) = %v, want conflict = %v", destination, err, conflicts)
		}
	}
}

func TestCheckServerAndDNS(t *testing.T) {
	outside, inside := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("198.19.0.53")
	for _, tc := range []struct {
		server     netip.Addr
		resolvConf string
		conflicts  bool
	}{
		{netip.Addr{}, "", false},
		{outside, "nameserver 10.0.0.53\n# nameserver 198.19.0.53\nnameserver", false},
		{inside, "", true},
		{outside, "search lan\nnameserver 10.0.0.53\nnameserver\t198.19.0.53 # VPN\n", true},
	} {
		err := checkServerAndDNS(meshRange, tc.server, tc.resolvConf)
		if errors.Is(err, errRangeConflict) != tc.conflicts {
			t.Errorf("checkServerAndDNS(%v, %q) = %v, want conflict = %v", tc.server, tc.resolvConf, err, tc.conflicts)
		}
	}
}

func TestTunnelMTU(t *testing.T) {
	for _, tc := range [][3]int{{0, 0, 1280}, {0, 1500, 1280}, {0, 1280, 1200}, {0, 600, 576}, {1420, 1280, 1420}} {
		if got := tunnelMTU(tc[0], tc[1]); got != tc[2] {
			t.Errorf("tunnelMTU(%d, %d) = %d, want %d", tc[0], tc[1], got, tc[2])
		}
	}
}

// simulatedPeer drives a peerTracker with one peer.
type simulatedPeer struct {
	t           *testing.T
	tracker     peerTracker
	now         time.Time
	endpoint    string                // the peer's endpoint according to the server
	device      *wireguard.PeerStatus // the peer's state in the WireGuard device; nil if not configured
	dnsErr      error
	probeErr    error
	livenessDue bool
}

func newSimulatedPeer(t *testing.T, endpoint string) *simulatedPeer {
	return &simulatedPeer{t: t, now: time.Now(), endpoint: endpoint}
}

// receive records a handshake from an endpoint.
func (p *simulatedPeer) receive(from string) {
	p.device.Endpoint, p.device.LastHandshake = netip.MustParseAddrPort(from), p.now
	p.device.ReceivedBytes++
}

// check advances the time, reconciles, and compares the peer's status with want,
// which has the form "STATE REASON ENDPOINT" with empty parts omitted.
func (p *simulatedPeer) check(elapsed time.Duration, want string) {
	p.t.Helper()
	p.now = p.now.Add(elapsed)
	s := parseDocument(testPeersDocument(testPeer(2, p.endpoint)))
	current := map[wireguard.Key]wireguard.PeerStatus{}
	if p.device != nil {
		current[wireguard.Key{2}] = *p.device
	} else {
		p.device = new(wireguard.PeerStatus)
	}
	p.tracker.observe(s, current, p.now)
	resolved, _ := netip.ParseAddrPort(p.endpoint)
	peers, livenessTargets := p.tracker.plan(s, map[string]resolution{p.endpoint: {resolved, p.dnsErr}}, p.now)
	if p.livenessDue = len(livenessTargets) > 0; peers[0].Endpoint.IsValid() {
		p.device.Endpoint = peers[0].Endpoint
	}
	status := p.tracker.statuses(s, map[string]error{"node-2": p.probeErr}, p.now)[0]
	got := fmt.Sprint(status.State, " ", status.Reason, " ", p.device.Endpoint)
	if got = strings.Join(strings.Fields(strings.TrimSuffix(got, "invalid AddrPort")), " "); got != want {
		p.t.Fatalf("peer is %q, want %q", got, want)
	}
}

const (
	endpointA = "203.0.113.1:51820"
	endpointB = "203.0.113.2:51820"
	roamed    = "198.51.100.1:4000"
)

func TestPeerStates(t *testing.T) {
	p := newSimulatedPeer(t, endpointA)
	p.check(0, "connecting "+endpointA)
	p.check(connectTimeout, "unreachable NoHandshake "+endpointA)
	p.receive(endpointA)
	p.check(0, "connected "+endpointA)

	p.probeErr = errors.New("timeout")
	p.check(0, "unreachable ProbeFailed "+endpointA)
	p.probeErr = nil
	p.check(silenceTimeout-time.Second, "connected "+endpointA)
	p.check(time.Second, "unreachable NoHandshake "+endpointA)
	if got := p.tracker.countHandshakes(p.now); got != 1 {
		t.Errorf("countHandshakes() = %d, want 1 until the handshake expires", got)
	}

	p.device.ReceivedBytes++ // the peer's handshake requests arrive, but the responses are lost
	p.check(api.MeshHandshakeTimeout, "unreachable NoHandshake "+endpointA)
	if got := p.tracker.countHandshakes(p.now); got != 0 {
		t.Errorf("countHandshakes() = %d, want 0", got)
	}
}

func TestPeerWithoutUsableEndpoint(t *testing.T) {
	newSimulatedPeer(t, "").check(0, "unreachable NoPublicEndpoint")
	p := newSimulatedPeer(t, "vps.example.com:1")
	p.check(0, "connecting")
	p.dnsErr = errors.New("no such host")
	p.check(0, "unreachable DNSFailed")
}

func TestRoamedEndpointIsKeptWhileItWorks(t *testing.T) {
	p := newSimulatedPeer(t, endpointA)
	p.check(0, "connecting "+endpointA)
	p.receive(roamed)
	p.check(0, "connected "+roamed)
	p.tracker = peerTracker{} // the agent restarts
	p.check(time.Second, "connected "+roamed)
	p.endpoint = endpointB
	p.check(time.Second, "connected "+roamed)
	p.check(silenceTimeout, "unreachable NoHandshake "+endpointB)
	p.tracker = peerTracker{}
	p.check(api.MeshHandshakeTimeout, "unreachable NoHandshake "+endpointB)
}

func TestNewEndpointIsTriedAtOnce(t *testing.T) {
	p := newSimulatedPeer(t, endpointA)
	p.check(0, "connecting "+endpointA)
	p.receive(endpointA)
	p.check(0, "connected "+endpointA)
	p.endpoint = endpointB
	p.check(0, "connecting "+endpointB)
}

func TestEndpointSurvivesDriverRestart(t *testing.T) {
	p := newSimulatedPeer(t, "")
	p.check(0, "unreachable NoPublicEndpoint")
	p.receive(roamed)
	p.check(0, "connected "+roamed)
	p.device = nil
	p.check(0, "unreachable NoPublicEndpoint "+roamed)
}

func TestLivenessPacketsAreRateLimited(t *testing.T) {
	p := newSimulatedPeer(t, endpointA)
	var got []bool
	for range 5 {
		p.check(checkInterval, "connecting "+endpointA)
		got = append(got, p.livenessDue)
	}
	if want := []bool{true, false, false, true, false}; !slices.Equal(got, want) {
		t.Errorf("liveness packets = %v, want %v", got, want)
	}
}

func TestResolver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		records := []string{"2001:db8::1", "198.19.0.9", "127.0.0.1", "::ffff:203.0.113.1"}
		r := newResolver(func(ctx context.Context, _, host string) (addresses []netip.Addr, err error) {
			if host == "slow.example.com" {
				<-ctx.Done()
			}
			if ctx.Err() != nil || records == nil {
				return nil, errors.New("lookup failed")
			}
			for _, record := range records {
				addresses = append(addresses, netip.MustParseAddr(record))
			}
			return addresses, nil
		}, loop.NewSignal())
		defer r.wait()
		check := func(elapsed time.Duration, silent bool, want string) {
			t.Helper()
			time.Sleep(elapsed)
			endpoints := map[string]bool{"vps.example.com:7": silent, "slow.example.com:7": true}
			r.resolve(t.Context(), endpoints, meshRange)
			synctest.Wait()
			got := r.resolve(t.Context(), endpoints, meshRange)["vps.example.com:7"]
			if text := fmt.Sprint(got.endpoint, got.err); text != want {
				t.Fatalf("resolution = %q, want %q", text, want)
			}
		}
		check(0, true, "203.0.113.1:7 <nil>")
		check(time.Second, true, "203.0.113.1:7 <nil>")
		check(time.Hour, false, "203.0.113.1:7 <nil>")
		check(0, true, "[2001:db8::1]:7 <nil>")
		records = nil
		check(lookupInterval, true, "[2001:db8::1]:7 lookup failed")
		records = []string{"203.0.113.2"}
		check(lookupInterval, true, "203.0.113.2:7 <nil>")
	})
}

func TestLargestReportFitsInRequestBody(t *testing.T) {
	peer := api.MeshPeerStatus{
		NodeID: strings.Repeat("x", maxNodeID), State: api.PeerUnreachable, Reason: api.PeerNoPublicEndpoint,
		Endpoint: "[2001:1111:2222:3333:4444:5555:6666:7777]:65535",
	}
	for character, wantMessage := range map[string]bool{"x": true, ">": false} { // JSON escapes ">" as six bytes
		peer.Message = strings.Repeat(character, api.MaxPeerMessage)
		r := limitSize(api.MeshReport{Peers: slices.Repeat([]api.MeshPeerStatus{peer}, api.MaxMeshNodes)})
		data, err := json.Marshal(r)
		if err != nil || len(data) >= api.MaxBody || len(r.Peers) != api.MaxMeshNodes ||
			(r.Peers[0].Message != "") != wantMessage {
			t.Errorf("report has %d bytes and %d peers like %+v (error: %v)", len(data), len(r.Peers), r.Peers[0], err)
		}
	}
}

// The network interface and the firewall rules outlive the agent process. If their
// names changed, a new agent version would neither use nor remove the old ones.
func TestNamesAreStable(t *testing.T) {
	got := fmt.Sprint(NewNames("beckon", "d"), NewNames("beckon-2", "d"))
	const want = "{beckon0 BECKON-MESH-ce5731 d /run/beckon-mesh} {beckon967b9a BECKON-MESH-967b9a d /run/beckon-2-mesh}"
	if got != want {
		t.Errorf("names = %s, want %s", got, want)
	}
}

type fakeNode struct {
	id   string
	tier *int
}

func (n *fakeNode) ID() string { return n.id }
func (n *fakeNode) Tier() *int { return n.tier }

type fakeServer struct{ ip atomic.Value }

func (s *fakeServer) DialedIP() netip.Addr {
	ip, _ := s.ip.Load().(netip.Addr)
	return ip
}

const proxyUID = 1234

// fakeProxy is always ready, and sends the mesh network to a channel whenever its
// address or peers change.
type fakeProxy struct {
	last     ingress.MeshNetwork
	networks chan ingress.MeshNetwork
}

func (p *fakeProxy) SetMesh(n ingress.MeshNetwork) {
	if n.Address != p.last.Address || !slices.Equal(n.Peers, p.last.Peers) {
		p.last = n
		p.networks <- n
	}
}
func (*fakeProxy) ProxyUID() (int, error)             { return proxyUID, nil }
func (*fakeProxy) MeshProbes() map[string]error       { return nil }
func (*fakeProxy) MeshProxyHealth() api.IngressHealth { return api.IngressHealth{Ready: true} }

func testConfig(t *testing.T, nodeID string) Config {
	dir, err := state.Open(t.TempDir(), time.Now, discard)
	if err != nil {
		t.Fatal(err)
	}
	return Config{
		Names: NewNames("beckon-test-"+rand.Text(), dir.Path("mesh")),
		State: dir, Node: &fakeNode{id: nodeID}, Proxy: &fakeProxy{networks: make(chan ingress.MeshNetwork, 100)},
		Server: new(fakeServer), Status: status.NewTracker(nil, nil, discard), Heartbeat: loop.NewSignal(), Log: discard,
	}
}

// reconcileOnce applies doc, and returns the report and whether it would be sent.
func reconcileOnce(t *testing.T, m *Manager, doc state.Peers) (_ api.MeshReport, changed bool) {
	s := parseDocument(doc)
	report, err := m.reconcile(t.Context(), s)
	m.publish(s, report, err)
	select {
	case <-m.changed:
		return m.report, true
	default:
		return m.report, false
	}
}

func TestReportIsSentOnlyAfterChangeOrNewPeersDocument(t *testing.T) {
	m, doc := New(testConfig(t, "node-1")), testPeersDocument(testPeer(2, ""))
	doc.Cursor = 7
	r, changed := reconcileOnce(t, m, doc)
	if !changed || r.Cursor != 7 || r.Health.Reason != api.MeshUnavailable ||
		!strings.Contains(r.Health.Message, "--no-mesh") || r.Peers[0].Reason != api.PeerNotReady {
		t.Fatalf("report = %+v with health %+v, changed = %v, want a mention of --no-mesh", r, r.Health, changed)
	}
	if _, changed := reconcileOnce(t, m, doc); changed {
		t.Error("an unchanged report would be sent again")
	}
	doc.Seq++
	if _, changed := reconcileOnce(t, m, doc); !changed {
		t.Error("no report would follow a new document")
	}
}

func TestKeyLifecycle(t *testing.T) {
	cfg, doc := testConfig(t, "node-1"), testPeersDocument()
	m, previous := New(cfg), ""
	expect := func(step string, wantNew bool) {
		t.Helper()
		r, _ := reconcileOnce(t, m, doc)
		if !api.ValidWireGuardKey(r.PublicKey) || (r.PublicKey != previous) != wantNew {
			t.Fatalf("%s: key = %q after %q, want a new one = %v", step, r.PublicKey, previous, wantNew)
		}
		previous = r.PublicKey
	}
	expect("first document", true)
	m = New(cfg)
	expect("restart", false)
	m.rejectedKey.Store(new(previous))
	expect("conflict", true)
	expect("after the conflict", false)
	cfg.Node = &fakeNode{id: "node-9"}
	m = New(cfg)
	expect("rejoin", true)
	for name, corrupt := range durabletest.Corruptions {
		if name != "world-writable" && name != "wrong owner" {
			corrupt(t, cfg.State.Path("mesh-key.json"))
			m = New(cfg)
			expect(name, true)
		}
	}

	r, _ := reconcileOnce(t, m, state.Peers{Seq: 2})
	if _, err := cfg.State.MeshKey(); !errors.Is(err, fs.ErrNotExist) || r.PublicKey != "" || r.Health != nil {
		t.Fatalf("after disabling: report = %+v, MeshKey() = %v, want no key and no health", r, err)
	}
	expect("enabled again", true)
	cfg.Node.(*fakeNode).tier = new(2)
	if r, _ := reconcileOnce(t, m, doc); r.Health.Reason != api.MeshTierTooLow || r.PublicKey != "" {
		t.Errorf("at tier 2: report = %+v with health %+v, want TierTooLow and no key", r, r.Health)
	}
}
