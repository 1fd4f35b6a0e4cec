package mesh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/process"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/wireguard"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/netns"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// TestMain lets the test binary act as the supervisor and the WireGuard process.
func TestMain(m *testing.M) {
	var err error
	switch {
	case len(os.Args) == 3 && os.Args[1] == "supervise":
		err = process.Supervise(os.Args[2], slog.Default())
	case len(os.Args) > 1 && os.Args[1] == wireguard.ServeCommand:
		err = wireguard.Serve(os.Args[2:])
	default:
		m.Run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// A machine runs a Manager in its own network namespace.
type machine struct {
	*netns.Namespace
	t       *testing.T
	cfg     Config
	doc     state.Peers
	manager *Manager
	stop    func()
}

// newMachine returns a machine with the mesh address 198.19.0.n. Its agent is stopped.
func newMachine(t *testing.T, n int) *machine {
	testenv.Tools(t, "iptables")
	m := &machine{Namespace: netns.NewIsolated(t), t: t, cfg: testConfig(t, fmt.Sprint("node-", n)), stop: func() {}}
	m.cfg.Allowed = true
	m.doc = state.Peers{
		NodeID: m.cfg.Node.ID(), Settings: api.MeshSettings{Enabled: true}, Address: fmt.Sprintf("198.19.0.%d/20", n),
	}
	t.Cleanup(func() {
		m.stop()
		m.uninstall()
	})
	return m
}

func (m *machine) uninstall() {
	if err := m.Do(func() error { return Uninstall(context.Background(), m.cfg.Names) }); err != nil {
		m.t.Error(err)
	}
}

func (m *machine) start() {
	ctx, cancel := context.WithCancel(m.t.Context())
	var wg sync.WaitGroup
	m.manager, m.stop = New(m.cfg), func() { cancel(); wg.Wait() }
	m.send()
	wg.Go(func() {
		if err := m.Do(func() error { return m.manager.Run(ctx) }); err != nil {
			m.t.Error(err)
		}
	})
}

// send passes a new version of m.doc to the Manager.
func (m *machine) send() {
	m.doc.Seq++
	m.doc.Cursor++
	doc := m.doc
	doc.Peers = slices.Clone(doc.Peers)
	if err := m.Do(func() error { m.manager.SetDocument(doc); return nil }); err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) sh(script string) string {
	m.t.Helper()
	out, err := m.Run(script)
	if err != nil {
		m.t.Fatal(err)
	}
	return out
}

// waitFor waits until the Manager confirms the last document with the given reason
// and peer states.
func (m *machine) waitFor(reason api.MeshReason, states ...api.PeerState) (r api.MeshReport) {
	m.t.Helper()
	err := wait.Until(time.Minute, func() error { // less than WireGuard takes to rekey
		m.manager.mu.Lock()
		defer m.manager.mu.Unlock()
		r = m.manager.report
		hasState := func(p api.MeshPeerStatus, s api.PeerState) bool { return p.State == s }
		if r.Cursor != m.doc.Cursor || reasonOf(r.Health) != reason || !slices.EqualFunc(r.Peers, states, hasState) {
			return fmt.Errorf("got %+v with health %+v, want %q and %v", r, r.Health, reason, states)
		}
		return nil
	})
	if err != nil {
		m.t.Fatal(err)
	}
	return r
}

// serveEcho listens on the given ports of all addresses.
func (m *machine) serveEcho(ports ...int) {
	for _, port := range ports {
		listener, err := m.Listen(fmt.Sprint(":", port))
		if err != nil {
			m.t.Fatal(err)
		}
		m.t.Cleanup(func() { listener.Close() })
		go func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				context.AfterFunc(m.t.Context(), func() { conn.Close() })
				go io.Copy(conn, conn)
			}
		}()
	}
}

func (m *machine) connect(address string) net.Conn {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), wait.Timeout)
	defer cancel()
	conn, err := m.DialContext(ctx, "tcp", address)
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { conn.Close() })
	return conn
}

// wantDropped checks that a connection attempt gets no response.
func (m *machine) wantDropped(address string) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), 500*time.Millisecond)
	defer cancel()
	_, err := m.DialContext(ctx, "tcp", address)
	if netErr, ok := errors.AsType[net.Error](err); !ok || !netErr.Timeout() {
		m.t.Errorf("connecting to %s = %v, want a timeout", address, err)
	}
}

func echo(conn net.Conn, timeout time.Duration) error {
	conn.SetDeadline(time.Now().Add(timeout))
	_, writeErr := conn.Write([]byte{0})
	_, readErr := conn.Read(make([]byte, 1))
	return errors.Join(writeErr, readErr)
}

const memberProxy = "198.19.0.2:7480"

// newMesh returns a connected gateway and member. Both drop input by default, like ufw.
func newMesh(t *testing.T) (gateway, member *machine) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	gateway, member = newMachine(t, 1), newMachine(t, 2)
	if err := gateway.Connect("eth0", member.Namespace, "eth0"); err != nil {
		t.Fatal(err)
	}
	gateway.doc.Settings.Gateway = true
	var peers []api.MeshPeer
	for i, m := range []*machine{gateway, member} {
		m.sh(fmt.Sprintf(`ip address add 203.0.113.%d/24 dev eth0; ip route add default via 203.0.113.254
			iptables -P INPUT DROP; iptables -A INPUT -i eth0 -m conntrack --ctstate ESTABLISHED -j ACCEPT`, i+1))
		m.serveEcho(api.MeshProxyPort, 22)
		m.start()
		peer := testPeer(byte(i+1), "")
		peer.PublicKey = m.waitFor(api.MeshConfigured).PublicKey
		peers = append(peers, peer)
	}
	peers[0].Endpoint, peers[0].Gateway = "203.0.113.1:51820", true
	gateway.doc.Peers, member.doc.Peers = peers[1:], peers[:1]
	gateway.send()
	gateway.waitFor(api.MeshConfigured, api.PeerConnecting)
	member.send()
	member.waitFor(api.MeshConfigured, api.PeerConnected)
	gateway.waitFor(api.MeshConfigured, api.PeerConnected)
	return gateway, member
}

func TestFirewallAdmitsOnlyIngressTraffic(t *testing.T) {
	gateway, member := newMesh(t)
	conn := gateway.connect(memberProxy)

	// The mesh's firewall must drop packets even if the host's own rules accept them.
	container := newMachine(t, 3)
	if err := member.Connect("br0", container.Namespace, "eth0"); err != nil {
		t.Fatal(err)
	}
	container.sh("ip address add 172.17.0.2/24 dev eth0; ip route add default via 172.17.0.1")
	container.serveEcho(80)
	gateway.sh("iptables -I INPUT -j ACCEPT")
	member.sh(`ip address add 172.17.0.1/24 dev br0; echo 1 >/proc/sys/net/ipv4/ip_forward; iptables -I INPUT -j ACCEPT
		iptables -t nat -A PREROUTING -p tcp --dport 8080 -j DNAT --to 172.17.0.2:80
		iptables -t nat -A POSTROUTING -s 172.17.0.0/24 -j MASQUERADE`)
	gateway.connect("203.0.113.2:8080")
	container.connect("203.0.113.1:22")
	member.connect(memberProxy)

	gateway.wantDropped("198.19.0.2:22")
	gateway.wantDropped("198.19.0.2:8080")
	member.wantDropped("198.19.0.1:7480")
	container.wantDropped(memberProxy)
	container.wantDropped("198.19.0.1:7480")

	for uid, want := range map[int]bool{proxyUID: true, proxyUID + 1: false} {
		script := fmt.Sprintf("timeout 3 setpriv --reuid %d bash -c ': </dev/tcp/198.19.0.2/7480'", uid)
		if _, err := gateway.Run(script); (err == nil) != want {
			t.Errorf("connecting as user %d = %v, want success = %v", uid, err, want)
		}
	}

	member.sh("iptables -t mangle -F")
	wait.For(t, "the repair", func() error {
		_, err := member.Run("iptables -t mangle -S PREROUTING | grep BECKON-MESH")
		return err
	})
	gateway.wantDropped("198.19.0.2:22")

	if err := echo(conn, wait.Timeout); err != nil {
		t.Fatal(err)
	}
	member.doc.Peers[0].Gateway = false
	member.send()
	member.waitFor(api.MeshConfigured, api.PeerConnected)
	if echo(conn, time.Second) == nil {
		t.Error("the connection of a former gateway still works")
	}
}

func TestNothingIsForwardedIntoTheMesh(t *testing.T) {
	gateway, member := newMesh(t)
	container := newMachine(t, 3)
	if err := gateway.Connect("br0", container.Namespace, "eth0"); err != nil {
		t.Fatal(err)
	}
	container.sh("ip address add 172.17.0.2/24 dev eth0; ip route add default via 172.17.0.1")
	gateway.sh(`ip address add 172.17.0.1/24 dev br0; echo 1 >/proc/sys/net/ipv4/ip_forward
		iptables -t nat -A POSTROUTING -s 172.17.0.0/24 -j MASQUERADE`)
	member.sh("iptables -A INPUT -p tcp --dport 7480 -j ACCEPT")
	container.connect("203.0.113.2:7480")
	container.wantDropped(memberProxy)
}

func TestPeerRemovalTakesEffectDespiteOtherErrors(t *testing.T) {
	for name, tc := range map[string]struct {
		damage func(*machine)
		reason api.MeshReason
	}{
		"invalid address": {func(m *machine) { m.doc.Address = "invalid" }, api.MeshUnavailable},
		"range conflict": {func(m *machine) {
			m.sh("ip route add 10.1.0.0/16 dev eth0")
			m.doc.Address = "10.1.2.3/24"
		}, api.MeshRangeConflict},
		"port in use": {func(m *machine) {
			m.doc.Settings.ListenPort = 5000
			if err := m.Do(func() error {
				conn, err := net.ListenPacket("udp", ":5000")
				m.t.Cleanup(func() { conn.Close() })
				return err
			}); err != nil {
				m.t.Fatal(err)
			}
		}, api.MeshPortInUse},
	} {
		t.Run(name, func(t *testing.T) {
			gateway, _ := newMesh(t)
			conn := gateway.connect(memberProxy)
			tc.damage(gateway)
			if tc.reason != api.MeshRangeConflict { // a range conflict removes the interface
				gateway.send()
				gateway.waitFor(tc.reason, api.PeerConnected)
				if err := echo(conn, wait.Timeout); err != nil {
					t.Fatalf("the remaining peer stopped working: %v", err)
				}
			}
			if rules := gateway.sh("iptables -S"); !strings.Contains(rules, "51820") || strings.Contains(rules, "5000") {
				t.Errorf("rules = %s, want only the current listen port to be open", rules)
			}
			gateway.doc.Peers = nil
			gateway.send()
			gateway.waitFor(tc.reason)
			if echo(conn, time.Second) == nil {
				t.Error("the connection to a removed peer still works")
			}
		})
	}
}

func TestInterfaceIsRemovedIfRulesCannotBeInstalled(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	m := newMachine(t, 1)
	m.start()
	m.waitFor(api.MeshConfigured)
	// The kernel refuses the owner match in a chain that INPUT leads to.
	m.stop()
	m.sh(fmt.Sprintf(`iptables -t mangle -F; iptables -t mangle -N other
		iptables -t mangle -A INPUT -j other; iptables -t mangle -A other -g %s-OUT`, m.cfg.Names.Chain))
	m.start()
	wait.For(t, "the removal", func() error {
		if out, err := m.Run("ip link show " + m.cfg.Names.Interface); err == nil {
			return errors.New(out)
		}
		return nil
	})
	m.sh("iptables -t mangle -F other")
	m.waitFor(api.MeshConfigured)
}

func TestRestartLeavesTunnelAlone(t *testing.T) {
	gateway, member := newMesh(t)
	const sent = 100_000 // a peer's byte counter restarts at zero if the peer is added again
	conn := gateway.connect(memberProxy)
	go conn.Write(make([]byte, sent))
	if _, err := io.CopyN(io.Discard, conn, sent); err != nil {
		t.Fatal(err)
	}
	snapshot := func() (text string) {
		err := member.Do(func() error {
			s, err := member.cfg.Names.device().Status()
			for _, p := range s.Peers {
				text += fmt.Sprint(s.ListenPort, p.Peer, p.ReceivedBytes >= sent)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return text + member.sh("ip -o link show "+member.cfg.Names.Interface+" | cut -d: -f1; iptables -S")
	}
	before := snapshot()
	member.stop()
	proxy := testConfig(t, "").Proxy.(*fakeProxy)
	member.cfg.Proxy = proxy
	member.manager = New(member.cfg)
	if member.send(); len(proxy.networks) != 1 {
		t.Error("the proxy did not get the network before Run")
	}
	member.start()
	member.waitFor(api.MeshConfigured, api.PeerConnected)
	if after := snapshot(); after != before || len(proxy.networks) != 1 {
		t.Errorf("after %d network changes, the state is\n%s\nwant\n%s", len(proxy.networks), after, before)
	}
}

// The agent must restore the tunnel quickly. In each case, WireGuard's own timers would
// take about two minutes to do so.
func TestIdleNodeReconnects(t *testing.T) {
	for name, fault := range map[string]func(gateway, member *machine){
		"gateway reboot": func(gateway, _ *machine) {
			gateway.stop()
			gateway.uninstall()
			gateway.start()
		},
		"gateway reboot and new address": func(gateway, member *machine) {
			gateway.stop()
			gateway.uninstall()
			member.sh("ip address flush dev eth0; ip address add 203.0.113.77/24 dev eth0")
			gateway.start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			gateway, member := newMesh(t)
			fault(gateway, member)
			gateway.waitFor(api.MeshConfigured, api.PeerConnected)
			gateway.connect(memberProxy)
		})
	}
}

func TestRangeConflictAndDisableLeaveNothingBehind(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	m := newMachine(t, 1)
	m.sh(`ip link add eth0 mtu 1300 up type veth peer name eth1; ip link set eth1 up
		ip address add 203.0.113.1/24 dev eth0; ip route add default via 203.0.113.254`)
	const snapshot = "ip -o link | cut -d: -f2; iptables -S; iptables -t mangle -S; ip6tables -S"
	before := m.sh(snapshot)
	wantUnchanged := func() {
		t.Helper()
		_, err := os.Stat(m.cfg.Names.RuntimeDir)
		if after := m.sh(snapshot); after != before || m.cfg.Names.inUse() || err == nil {
			t.Errorf("files remain, or the machine has\n%s\nwant\n%s", after, before)
		}
	}

	m.sh("ip route add 198.19.4.0/24 dev eth0 table 52")
	m.start()
	if r := m.waitFor(api.MeshRangeConflict); !strings.Contains(r.Health.Message, "198.19.4.0/24 on interface eth0") {
		t.Errorf("message = %q, want the route", r.Health.Message)
	}
	wantUnchanged()

	m.sh("ip route flush table 52")
	if r := m.waitFor(api.MeshConfigured); r.MTU != 1220 || r.LocalAddress != "203.0.113.1" {
		t.Errorf("report = %+v, want MTU 1220 and local address 203.0.113.1", r)
	}

	server := m.cfg.Server.(*fakeServer)
	server.ip.Store(netip.MustParseAddr("198.19.3.3"))
	m.send()
	m.waitFor(api.MeshRangeConflict)
	wantUnchanged()
	server.ip.Store(netip.Addr{})
	m.send()
	m.waitFor(api.MeshConfigured)

	m.stop()
	if err := os.RemoveAll(m.cfg.Names.Dir); err != nil {
		t.Fatal(err)
	}
	m.doc.Settings = api.MeshSettings{}
	m.start()
	m.waitFor("")
	wantUnchanged()
}
