package wireguard

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/beckon-fleet/beckon/agent/internal/process"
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
	case len(os.Args) > 1 && os.Args[1] == ServeCommand:
		err = Serve(os.Args[2:])
	default:
		m.Run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// A node is a Device in its own network namespace.
type node struct {
	t        *testing.T
	ns       *netns.Namespace
	opts     Options
	device   *Device
	cfg      Config
	underlay netip.Addr
}

func newNode(t *testing.T, n byte, driver Driver) *node {
	runtimeDir, err := os.MkdirTemp("", "wg") // short enough for a socket
	if err != nil {
		t.Fatal(err)
	}
	nd := &node{
		t: t, ns: netns.NewIsolated(t), underlay: netip.AddrFrom4([4]byte{203, 0, 113, n}),
		opts: Options{Name: "wg0", Dir: t.TempDir(), RuntimeDir: runtimeDir},
		cfg: Config{
			PrivateKey: newKey(t), ListenPort: 443, MTU: 1280,
			Address: netip.PrefixFrom(netip.AddrFrom4([4]byte{198, 19, 0, n}), 20),
		},
	}
	nd.device = NewDevice(nd.opts)
	nd.device.forceUserspace = driver == Userspace
	t.Cleanup(func() { nd.do(func() error { return nd.device.Remove(context.Background()) }) })
	switch got := nd.up().Driver; {
	case got != driver && os.Getenv(inVMEnv) == "":
		t.Skip("this kernel has no WireGuard module; TestKernelDriverInVM covers it")
	case got != driver:
		t.Fatalf("driver = %s, want %s", got, driver)
	}
	return nd
}

func newKey(t *testing.T) Key {
	key, err := GenerateKey()
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func (n *node) do(fn func() error) {
	n.t.Helper()
	if err := n.ns.Do(fn); err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) up() (s Status) {
	n.t.Helper()
	n.do(func() (err error) {
		s, err = n.device.Up(n.t.Context(), n.cfg)
		return err
	})
	return s
}

func (n *node) setPeers(peers ...Peer) {
	n.t.Helper()
	current := n.up()
	n.do(func() error { return n.device.SetPeers(current, peers) })
}

func (n *node) asPeer() Peer {
	return Peer{PublicKey: n.cfg.PrivateKey.PublicKey(), Address: n.cfg.Address.Addr()}
}

func (n *node) asGateway() Peer {
	p := n.asPeer()
	p.Endpoint, p.Keepalive = netip.AddrPortFrom(n.underlay, uint16(n.cfg.ListenPort)), 15*time.Second
	return p
}

// pid returns the ID of the userspace process.
func (n *node) pid() int {
	n.t.Helper()
	all, err := n.device.userspace.processes.List("")
	if err != nil || len(all) != 1 || all[0].PID == 0 {
		n.t.Fatalf("processes = %+v, %v, want a running one", all, err)
	}
	return all[0].PID
}

// newPair returns a gateway that uses driver, and a userspace client that is
// connected to an echo server on it.
func newPair(t *testing.T, driver Driver) (gateway, client *node, conn net.Conn) {
	gateway, client = newNode(t, 1, driver), newNode(t, 2, Userspace)
	var clientNS *os.File
	client.do(func() (err error) {
		clientNS, err = os.Open("/proc/thread-self/ns/net")
		return err
	})
	defer clientNS.Close()
	gateway.do(func() error { // uses netlink, because the VM's BusyBox cannot create this veth pair
		veth := netlink.NewVeth(netlink.NewLinkAttrs())
		veth.Name, veth.PeerName, veth.PeerNamespace = "eth0", "eth0", netlink.NsFd(clientNS.Fd())
		return netlink.LinkAdd(veth)
	})
	for _, n := range []*node{gateway, client} {
		script := fmt.Sprintf("ip address add %s/24 dev eth0; ip link set eth0 up", n.underlay)
		if _, err := n.ns.Run(script); err != nil {
			t.Fatal(err)
		}
	}
	gateway.setPeers(client.asPeer())
	client.setPeers(gateway.asGateway())

	listener, err := gateway.ns.Listen("198.19.0.1:80")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			io.Copy(conn, conn)
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Timeout)
	defer cancel()
	if conn, err = client.ns.DialContext(ctx, "tcp", "198.19.0.1:80"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return gateway, client, conn
}

// echo sends size bytes to the echo server and reads them back.
func echo(conn net.Conn, size int, timeout time.Duration) error {
	conn.SetDeadline(time.Now().Add(timeout))
	go conn.Write(make([]byte, size))
	_, err := io.CopyN(io.Discard, conn, int64(size))
	return err
}

func wantEcho(t *testing.T, conn net.Conn) {
	t.Helper()
	if err := echo(conn, 1<<20, wait.Timeout); err != nil {
		t.Fatalf("echo through the tunnel: %v", err)
	}
}

func forEachDriver(t *testing.T, test func(*testing.T, Driver)) {
	testenv.SkipUnlessFull(t)
	for _, driver := range []Driver{Kernel, Userspace} {
		t.Run(string(driver), func(t *testing.T) { test(t, driver) })
	}
}

func TestPeerChangesPreserveOtherSessions(t *testing.T) {
	forEachDriver(t, func(t *testing.T, driver Driver) {
		gateway, client, conn := newPair(t, driver)
		wantEcho(t, conn)
		key := client.asPeer().PublicKey
		before := gateway.up().Peers[key]
		if before.Endpoint != client.asGateway().Endpoint || time.Since(before.LastHandshake) > time.Minute ||
			before.ReceivedBytes < 1<<20 {
			t.Fatalf("status = %+v, want the client's endpoint, a handshake and its bytes", before)
		}

		peers := []Peer{client.asPeer()}
		for i := range 300 { // more than fit in a netlink message
			address := netip.AddrFrom4([4]byte{198, 19, byte(1 + i/200), byte(i % 200)})
			peers = append(peers, Peer{PublicKey: newKey(t).PublicKey(), Address: address})
		}
		peers[1].Endpoint, peers[1].Keepalive = netip.MustParseAddrPort("[2001:db8::1]:1"), time.Minute
		gateway.setPeers(peers...)
		peers[1].Endpoint, peers[1].Keepalive = netip.MustParseAddrPort("203.0.113.9:1"), 0
		peers[2].Address, peers[3].Address = peers[3].Address, peers[2].Address
		peers = peers[:100]
		gateway.device = NewDevice(gateway.opts) // as after a restart of the agent
		gateway.setPeers(peers...)

		after := gateway.up().Peers
		if diff := diffPeers(after, peers); len(diff.set)+len(diff.remove) > 0 {
			t.Errorf("peers still to set = %v and to remove = %v, want none", diff.set, diff.remove)
		}
		if got := after[key]; got.ReceivedBytes < before.ReceivedBytes || got.Endpoint != before.Endpoint {
			t.Errorf("status = %+v, want the session of %+v", got, before)
		}
		wantEcho(t, conn)

		gateway.setPeers(peers[1:]...)
		if err := echo(conn, 1, time.Second); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("echo from a removed peer = %v, want a timeout", err)
		}
	})
}

func TestUpAppliesAndRepairsSettings(t *testing.T) {
	forEachDriver(t, func(t *testing.T, driver Driver) {
		n := newNode(t, 1, driver)
		n.cfg = Config{
			PrivateKey: newKey(t), ListenPort: 51820, Address: netip.MustParsePrefix("198.19.0.7/20"), MTU: 1000,
		}
		for _, damage := range []string{"true", "ip link set wg0 down", "ip address flush dev wg0", "ip link del wg0"} {
			if _, err := n.ns.Run(damage); err != nil {
				t.Fatal(err)
			}
			s := n.up()
			if s.Driver != driver || s.PublicKey != n.cfg.PrivateKey.PublicKey() || s.ListenPort != 51820 {
				t.Errorf("after %q: status = %+v, want the new key and port", damage, s)
			}
			out, err := n.ns.Run("ip address show wg0")
			if err != nil || !strings.Contains(out, ",UP") || !strings.Contains(out, "mtu 1000") ||
				!strings.Contains(out, "inet 198.19.0.7/20") || strings.Count(out, "inet ") != 1 {
				t.Errorf("after %q: interface = %s, %v", damage, out, err)
			}
		}
		n.do(func() error { return errors.Join(n.device.Remove(t.Context()), n.device.Remove(t.Context())) })
		if out, err := n.ns.Run("ip link show wg0"); err == nil {
			t.Errorf("the interface remains: %s", out)
		}
		n.do(func() error { return checkPort(t.Context(), 51820) })
	})
}

func TestPortInUseLeavesTunnelWorking(t *testing.T) {
	forEachDriver(t, func(t *testing.T, driver Driver) {
		gateway, _, conn := newPair(t, driver)
		gateway.cfg.ListenPort = 5000
		gateway.do(func() error {
			other, err := net.ListenPacket("udp4", "127.0.0.1:5000")
			if err != nil {
				return err
			}
			defer other.Close()
			if _, err := gateway.device.Up(t.Context(), gateway.cfg); !errors.Is(err, ErrPortInUse) {
				t.Errorf("Up() = %v, want ErrPortInUse", err)
			}
			return nil
		})
		wantEcho(t, conn)
	})
}

func TestUserspaceProcessIsUnprivileged(t *testing.T) {
	testenv.SkipUnlessFull(t)
	n := newNode(t, 1, Userspace)
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", n.pid()))
	if len(threads) == 0 {
		t.Fatal("the process has no threads")
	}
	for _, thread := range threads {
		status, err := os.ReadFile(thread)
		if text := string(status); err != nil || strings.Contains(text, "\nUid:\t0") ||
			strings.Contains(text, "\nGid:\t0") || !strings.Contains(text, "CapPrm:\t0000000000000000") {
			t.Fatalf("%s = %s, %v, want no privileges", thread, status, err)
		}
	}
}

func TestUserspaceProcessRecoversWithoutAgent(t *testing.T) {
	testenv.SkipUnlessFull(t)
	gateway, client, conn := newPair(t, Userspace)
	removed := Peer{PublicKey: newKey(t).PublicKey(), Address: netip.MustParseAddr("198.19.0.9")}
	client.setPeers(gateway.asGateway(), removed)
	client.setPeers(gateway.asGateway())
	if err := syscall.Kill(client.pid(), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	wantEcho(t, conn)
	if s, err := client.device.userspace.status(); err != nil || len(s.Peers) != 1 {
		t.Errorf("status() = %+v, %v, want only the gateway", s, err)
	}
}

func TestUpReplacesHungProcess(t *testing.T) {
	testenv.SkipUnlessFull(t)
	n := newNode(t, 1, Userspace)
	hung := n.pid()
	if err := syscall.Kill(hung, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	if s := n.up(); n.pid() == hung || s.ListenPort != n.cfg.ListenPort {
		t.Errorf("Up() = %+v with process %d, want a new process on the same port", s, n.pid())
	}
}

// The process outlives upgrades of the agent, and rereads this file after a crash.
func TestConfigFormatIsStable(t *testing.T) {
	peer := Peer{Key{2}, netip.MustParseAddr("198.19.0.2"), netip.MustParseAddrPort("[::1]:3"), time.Minute}
	got := socketFile + " " + configFile + "\n" + formatSettings(Config{PrivateKey: Key{1}, ListenPort: 7}) +
		formatPeers(nil, []Peer{peer})
	zeros := strings.Repeat("0", 62)
	want := "wireguard.sock wireguard.conf\nlisten_port=7\nprivate_key=01" + zeros + "\npublic_key=02" + zeros +
		"\npersistent_keepalive_interval=60\nreplace_allowed_ips=true\nallowed_ip=198.19.0.2/32\nendpoint=[::1]:3\n"
	if got != want {
		t.Errorf("files and configuration = %q, want %q", got, want)
	}
}
