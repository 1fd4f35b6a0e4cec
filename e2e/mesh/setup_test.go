package mesh

import (
	"fmt"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestUnreachablePairsAreReported(t *testing.T) {
	f := newFixture(t)
	edge := f.addGateway("edge", machine{Caddy: true, BehindNAT: true})
	edge.Host.NAT.ForwardPort("tcp", 80)
	edge.Host.NAT.ForwardPort("tcp", 443)
	home := f.addMember("home", privateMachine)
	c := f.clientOf(edge)
	wantUnreachable := func(version string) {
		t.Helper()
		tunnel := f.waitForTunnel(edge, home, api.PeerUnreachable, api.PeerNoHandshake)
		f.wantMatch("the tunnel's message", tunnel.Message, "UDP")
		f.wantMatch("beckon mesh status", f.meshStatus(), "(?s)unreachable.*UDP")

		f.deploy("shop", version, "--node", "home") // works because agents reach the server without the mesh
		f.waitForRoute("shop.test", inState(api.RouteUnavailable))
		c.want("http://shop.test", "503")
	}

	f.step("both behind NAT", func() {
		wantUnreachable("1")
		f.waitForPeers(home, 1, 0)
	})
	f.step("forwarded port", func() {
		edge.Host.NAT.ForwardPort("udp", api.DefaultMeshListenPort)
		f.waitForApp(edge, "shop", "1")
		// Traffic flows before the server learns that the tunnel is connected. Wait for
		// that report, so that the next step does not mistake the earlier unreachable
		// status for a new one.
		f.waitForTunnel(edge, home, api.PeerConnected, "")
		if got, want := f.nodeMesh(edge).Endpoint, edge.Host.NAT.IP+":51820"; got != want {
			t.Errorf("detected endpoint = %s, want %s", got, want)
		}
	})
	f.step("UDP blocked", func() {
		restore := home.Host.NAT.Drop("ip protocol udp")
		wantUnreachable("2")
		restore()
		f.waitForApp(edge, "shop", "2")
	})
}

func TestRangeConflictAndDisabling(t *testing.T) {
	f := newFixture(t)
	vps, home := f.addMachine("vps", machine{Caddy: true, DropInput: true}), f.addMachine("home", privateMachine)
	f.deploy("shop", "1", "--node", "home")
	home.RunOnNode("ip route add 198.19.8.0/24 dev eth0")
	before := map[*node]string{vps: networkState(vps), home: networkState(home)}
	wantUnchanged := func(n *node) {
		t.Helper()
		if got := networkState(n); got != before[n] {
			t.Errorf("network state of %s:\n%s\nwant:\n%s", n.Node.Name, got, before[n])
		}
	}
	f.Beckon("node", "set", "vps", "--mesh-gateway")

	f.step("range conflict", func() {
		f.BeckonFails("198.19.8.0/24", "node", "set", "home", "--mesh")
		if health := f.nodeMesh(home).Health; health == nil || health.Reason != api.MeshRangeConflict {
			t.Errorf("health = %+v, want the reason %s", health, api.MeshRangeConflict)
		}
		wantUnchanged(home)
	})
	f.step("new range", func() {
		f.Beckon("mesh", "set", "--cidr", "10.240.0.0/24", "--yes")
		f.waitForApp(vps, "shop", "1")
		f.wantMatch("the addresses of vps", vps.RunOnNode("ip -brief address"), `beckon.* 10\.240\.0\.`)
	})
	f.step("disable", func() {
		key := f.nodeMesh(home).PublicKey
		for _, n := range []*node{home, vps} {
			if checkMeshRemoved(n) == nil {
				t.Fatalf("found no trace of the mesh on %s", n.Node.Name)
			}
		}
		f.Beckon("node", "set", "home", "--mesh=false")
		f.clientOf(vps).waitFor("http://shop.test", "404")
		f.Beckon("node", "set", "vps", "--mesh=false", "--ingress=false")
		for _, n := range []*node{home, vps} {
			wait.For(t, "the removal of the mesh", func() error { return checkMeshRemoved(n) })
			waitForSupervisorsToExit(t, n)
			wantUnchanged(n)
		}

		f.Beckon("node", "set", "home", "--mesh")
		if got := f.nodeMesh(home).PublicKey; got == key || got == "" {
			t.Errorf("public key after enabling the mesh again = %q, want a new one", got)
		}
	})
}

// networkState lists a machine's IPv4 addresses, routes and firewall rules.
func networkState(n *node) string {
	return n.RunOnNode(`ip -4 -brief address; ip -4 route show table all
		for table in filter mangle nat raw; do iptables -t $table -S; ip6tables -t $table -S; done`)
}

// checkMeshRemoved returns an error if a machine has the mesh's interface, rules,
// key or processes.
func checkMeshRemoved(n *node) error {
	found := n.RunOnNode(fmt.Sprintf(`ip -brief link | grep ^beckon; nft list ruleset 2>&1 | grep BECKON-MESH
		ls -d %[1]s/mesh-key.json %[1]s-mesh /run/*-mesh; true`, n.Node.State))
	if found != "" {
		return fmt.Errorf("%s has:\n%s", n.Node.Name, found)
	}
	return checkNoProcess(n, tunnelProcess+"|"+caddyProcess)
}

func checkNoProcess(n *node, pattern string) error {
	if len(pids(n, pattern)) > 0 {
		return fmt.Errorf("processes on %s = %q", n.Node.Name, n.Machine.Processes())
	}
	return nil
}

// waitForSupervisorsToExit waits until a node has no supervisor processes, under which
// userspace WireGuard and Caddy run. It is separate from checkMeshRemoved because a
// supervisor can briefly outlive the mesh: the agent waits only until the supervisor
// releases its lock. With the race detector, the supervisor exits a second later.
func waitForSupervisorsToExit(t *testing.T, n *node) {
	t.Helper()
	wait.For(t, "the supervisors to exit", func() error { return checkNoProcess(n, " supervise ") })
}
