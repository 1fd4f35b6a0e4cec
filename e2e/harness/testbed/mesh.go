package testbed

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/connectproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/internet"
	"github.com/beckon-fleet/beckon/e2e/harness/mitmproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

// publicAgentAddr is where the nodes of a [Mesh] reach the server.
const publicAgentAddr = internet.ServiceIP + ":8443"

// Mesh is a testbed for the WireGuard mesh: a Beckon server and a client host on a
// simulated internet. It starts without nodes, so the embedded testbed has no node
// or engine.
type Mesh struct {
	*Testbed
	Internet *internet.Internet
	Client   *internet.Host
}

// NewMesh starts the server from the binaries in binDir. It requires root.
func NewMesh(t testing.TB, binDir string) *Mesh {
	t.Helper()
	m := &Mesh{Internet: internet.New(t), Testbed: &Testbed{Dir: t.TempDir(), t: t}}
	m.Client = m.Internet.AddPublicHost()
	m.Server = testfleet.New(t, testfleet.Config{
		BinDir: binDir, StateRoot: t.TempDir(), AgentAddr: proc.FreeAddr(t), OperatorAddr: proc.FreeAddr(t),
		Flags: []string{
			"--agent-url", "https://" + publicAgentAddr, "--allow-signed", "--trusted-proxies", "127.0.0.1",
		},
	})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(m.Server.Logs())
		}
	})
	m.Server.Start("")

	listener := m.listenOnInternet(publicAgentAddr)
	var wg sync.WaitGroup
	wg.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			wg.Go(func() { m.relayToServer(t.Context(), conn) })
		}
	})
	t.Cleanup(func() { listener.Close(); wg.Wait() })
	return m
}

func (m *Mesh) listenOnInternet(address string) net.Listener {
	m.t.Helper()
	listener, err := m.Internet.Listen(address)
	if err != nil {
		m.t.Fatal(err)
	}
	return listener
}

// relayToServer connects a node to the server, which runs in the host's namespace.
// Unless the fleet has two servers, it passes the node's address in a PROXY protocol
// header.
func (m *Mesh) relayToServer(ctx context.Context, node net.Conn) {
	defer node.Close()
	server, err := net.Dial("tcp", m.Server.AgentAddr)
	if err != nil {
		return
	}
	if m.Server.HA == nil {
		from, to := node.RemoteAddr().(*net.TCPAddr), node.LocalAddr().(*net.TCPAddr)
		fmt.Fprintf(server, "PROXY TCP4 %s %s %d %d\r\n", from.IP, to.IP, from.Port, to.Port)
	}
	closeBoth := func() { node.Close(); server.Close() }
	defer context.AfterFunc(ctx, closeBoth)()
	var wg sync.WaitGroup
	wg.Go(func() { io.Copy(server, node); closeBoth() })
	wg.Go(func() { io.Copy(node, server); closeBoth() })
	wg.Wait()
}

// MeshNodeConfig describes the machine of a [MeshNode].
type MeshNodeConfig struct {
	BehindNAT bool // otherwise it has a public address
	Docker    bool // with the images BusyBox and EchoImage
	Caddy     bool
	// DropInput sets the INPUT policy to DROP, as ufw does. A public machine admits
	// HTTP and HTTPS.
	DropInput bool
	// Proxied sets HTTP_PROXY and HTTPS_PROXY to a proxy that intercepts TLS.
	Proxied bool
}

// MeshNode is a node on its own simulated machine, whose iptables FORWARD policy is
// DROP.
type MeshNode struct {
	*Testbed
	Host    *internet.Host
	Machine *engine.Machine
	Proxy   *mitmproxy.Proxy // nil unless the node is proxied

	config MeshNodeConfig
}

// AddMachine joins a node and starts its agent. It does not enable the mesh.
func (m *Mesh) AddMachine(name string, config MeshNodeConfig) *MeshNode {
	m.t.Helper()
	n := &MeshNode{Testbed: new(*m.Testbed), config: config}
	if config.BehindNAT {
		n.Host = m.Internet.AddPrivateHost()
	} else {
		n.Host = m.Internet.AddPublicHost()
	}
	n.Machine = engine.NewMachine(m.t, n.Host.Namespace)
	n.Engine = n.Machine.Engine
	n.boot()
	if config.Docker {
		importBusyBox(n.Engine)
		n.importEchoImage()
	}

	pathDir := m.t.TempDir()
	if config.Caddy {
		if err := os.Symlink(IngressTool(m.t, "caddy"), filepath.Join(pathDir, "caddy")); err != nil {
			m.t.Fatal(err)
		}
	}
	env, flags := []string{
		"DOCKER_HOST=" + n.Engine.Host, "PATH=" + pathDir + ":/usr/sbin:/sbin",
		"BECKON_NO_MESH=0", "NO_PROXY=", "no_proxy=", "http_proxy=", "https_proxy=",
	}, []string(nil)
	var proxyURL string
	if config.Proxied {
		n.Proxy, proxyURL = m.startProxy()
		flags = []string{"--proxy-ca", n.Proxy.CA}
	}
	n.Node = m.Server.JoinFrom(n.Engine, append(env, "HTTP_PROXY="+proxyURL, "HTTPS_PROXY="+proxyURL), name, flags...)
	n.Node.Start("")
	return n
}

// startProxy starts a forward proxy that intercepts TLS and reaches only the server.
func (m *Mesh) startProxy() (_ *mitmproxy.Proxy, url string) {
	m.t.Helper()
	listener := m.listenOnInternet(internet.ServiceIP + ":0")
	interceptor := mitmproxy.New(m.t, listener, dialer(m.Server.AgentAddr))
	forward := &connectproxy.Proxy{DialInterceptor: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return m.Internet.DialContext(ctx, network, listener.Addr().String())
	}}
	forward.SetRules(connectproxy.Rules{Intercept: true})
	m.t.Cleanup(forward.CloseTunnels)
	return interceptor, "http://" + m.serve(m.listenOnInternet(internet.ServiceIP+":0"), forward)
}

// EnableTunnel enables the mesh on a gateway and another node, and returns the mesh
// address of that node. It does not wait, so the nodes need not have Caddy.
func (m *Mesh) EnableTunnel(gateway, n *MeshNode) (address string) {
	m.t.Helper()
	testfleet.Must(m.Server, api.PutNodeIngress, api.PutNodeIngressRequest{
		Node: gateway.Node.ID, IngressSettings: api.IngressSettings{Enabled: true},
	})
	testfleet.Must(m.Server, api.PutNodeMesh, api.PutNodeMeshRequest{
		Node: gateway.Node.ID, MeshSettings: api.MeshSettings{Enabled: true, Gateway: true},
	})
	return testfleet.Must(m.Server, api.PutNodeMesh, api.PutNodeMeshRequest{
		Node: n.Node.ID, MeshSettings: api.MeshSettings{Enabled: true},
	}).Address
}

// Transport returns an HTTP/1.1 transport that sends every request from the client
// to a node's public address. It trusts the node's internal CA.
func (m *Mesh) Transport(n *MeshNode) *http.Transport {
	m.t.Helper()
	return n.transport(n.Node.ID, m.Client.DialContext, n.Host.PublicIP())
}

func (n *MeshNode) boot() {
	n.t.Helper()
	n.ReloadFirewall()
	if n.config.Docker {
		n.Machine.StartDocker()
	}
}

// ReloadFirewall deletes every firewall rule, including those of Docker and the
// agent, and loads the machine's own rules.
func (n *MeshNode) ReloadFirewall() {
	n.t.Helper()
	rules := []string{"-P FORWARD DROP"}
	if n.config.DropInput {
		rules = append(rules, "-A INPUT -i lo -j ACCEPT",
			"-A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT", "-P INPUT DROP")
		if !n.config.BehindNAT {
			rules = append(rules, "-A INPUT -i eth0 -p tcp -m multiport --dports 80,443 -j ACCEPT")
		}
	}
	n.RunOnNode("nft flush ruleset && iptables " + strings.Join(rules, " && iptables "))
}

// Reboot simulates a power failure. The machine loses its processes, /run, its
// virtual interfaces and its firewall rules. Reboot starts the agent, but does not
// wait for it.
func (n *MeshNode) Reboot() {
	n.t.Helper()
	n.Machine.Kill()
	n.Node.Process.Kill()
	n.Machine.Start()
	// Deleting one interface can delete another, so list them each time.
	n.RunOnNode(`while name=$(ip -brief link | grep -Eo '^[^ @]+' | grep -Evxm1 'lo|eth0'); do
		ip link delete $name || ! ip link show $name || exit; done`)
	n.boot()
	n.Node.StartNoWait()
}
