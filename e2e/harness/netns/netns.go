// Package netns creates Linux network namespaces. A child process holds each
// namespace, so the kernel removes it even if the test crashes.
package netns

import (
	"context"
	crand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Namespace is a network namespace. The addresses are empty if it was created by
// [NewIsolated].
type Namespace struct {
	GatewayIP  string // host address reachable from the namespace; proxies listen here
	ExternalIP string // host address unreachable from the namespace; the server listens here
	InternalIP string // address inside the namespace

	pid  int    // the process that holds the namespace open
	path string // /proc/PID/ns/net
}

// New creates a namespace that is connected to the host by a veth pair and lasts
// until the test ends. It requires root.
func New(t testing.TB) *Namespace {
	t.Helper()
	ns := NewIsolated(t)
	if err := ns.createVeth(); err != nil {
		testenv.SkipOrFailInCI(t, "cannot configure the network namespace: "+err.Error())
	}
	return ns
}

// NewIsolated is like [New], but the namespace has only a loopback interface.
func NewIsolated(t testing.TB) *Namespace {
	t.Helper()
	if os.Geteuid() != 0 {
		testenv.SkipOrFailInCI(t, "creating a network namespace requires root")
	}
	holder, err := proc.Start(proc.Spec{
		Name:   "netns",
		LogDir: t.TempDir(),
		Path:   "unshare",
		Args:   []string{"--net", "sleep", "infinity"},
		Env:    proc.Environ(),
	})
	if err != nil {
		testenv.SkipOrFailInCI(t, "this test needs unshare and ip: install util-linux and iproute2: "+err.Error())
	}
	t.Cleanup(holder.Kill)
	ns := &Namespace{pid: holder.PID(), path: fmt.Sprintf("/proc/%d/ns/net", holder.PID())}
	hostNS, err := os.Readlink("/proc/self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	err = wait.Until(wait.Timeout, func() error {
		holderNS, err := os.Readlink(ns.path)
		if err == nil && holderNS == hostNS && holder.Running() {
			err = errors.New("namespace not created yet")
		}
		return err
	})
	if !holder.Running() || err != nil {
		testenv.SkipOrFailInCI(t, "cannot create a network namespace: "+holder.Stderr())
	}
	if _, err := ns.Run("ip link set lo up"); err != nil {
		testenv.SkipOrFailInCI(t, "cannot configure the network namespace: "+err.Error())
	}
	return ns
}

// createVeth connects the namespace to the host. It picks a random subnet of
// 198.18.0.0/16, which RFC 2544 reserves for benchmarks and which Beckon's WireGuard
// mesh does not use by default.
func (ns *Namespace) createVeth() error {
	for inUse := true; inUse; {
		base := net.IPv4(198, 18, byte(rand.N(256)), byte(16*rand.N(16)))
		ns.GatewayIP, ns.InternalIP, ns.ExternalIP = hostIP(base, 1), hostIP(base, 2), hostIP(base, 9)
		listener, err := net.Listen("tcp", ns.GatewayIP+":0")
		if inUse = err == nil; inUse {
			listener.Close()
		}
	}
	veth := "bkn" + strings.ToLower(crand.Text()[:8])
	for _, command := range []string{
		"ip link add " + veth + " type veth peer name uplink netns " + strconv.Itoa(ns.pid),
		"ip address add " + ns.GatewayIP + "/29 dev " + veth,
		"ip address add " + ns.ExternalIP + "/32 dev " + veth,
		"ip link set " + veth + " up",
		"nsenter --net=" + ns.path + " ip address add " + ns.InternalIP + "/29 dev uplink",
		"nsenter --net=" + ns.path + " ip link set uplink up",
	} {
		args := strings.Fields(command)
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", command, err, out)
		}
	}
	return nil
}

// AddRoute makes another address of the host reachable from the namespace.
func (ns *Namespace) AddRoute(ip string) error {
	_, err := ns.Run("ip route add " + ip + " via " + ns.GatewayIP)
	return err
}

// Connect creates a veth pair whose ends are name in ns and peerName in peer.
// Both are up and have no address.
func (ns *Namespace) Connect(name string, peer *Namespace, peerName string) error {
	_, err := ns.Run(fmt.Sprintf("ip link add %s up type veth peer name %s netns %d", name, peerName, peer.pid))
	if err == nil {
		_, err = peer.Run("ip link set " + peerName + " up")
	}
	return err
}

// Run runs a shell script in the namespace, stopping at the first command that
// fails. It returns the trimmed standard output.
func (ns *Namespace) Run(script string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command("nsenter", "--net="+ns.path, "sh", "-ec", script)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", script, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// DialContext connects from the namespace. The address must be IP:PORT, because a
// host name would be resolved and dialed on other threads.
func (ns *Namespace) DialContext(ctx context.Context, network, address string) (conn net.Conn, err error) {
	err = ns.Do(func() error {
		conn, err = new(net.Dialer).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

// Listen listens on a TCP address in the namespace.
func (ns *Namespace) Listen(address string) (listener net.Listener, err error) {
	err = ns.Do(func() error {
		listener, err = net.Listen("tcp4", address)
		return err
	})
	return listener, err
}

func hostIP(base net.IP, n byte) string {
	ip := base.To4()
	return net.IPv4(ip[0], ip[1], ip[2], ip[3]+n).String()
}

// Enter returns a copy of s that runs inside the namespace.
func (ns *Namespace) Enter(s proc.Spec) proc.Spec {
	s.Args = append([]string{"--net=" + ns.path, "--", s.Path}, s.Args...)
	s.Path = "nsenter"
	return s
}
