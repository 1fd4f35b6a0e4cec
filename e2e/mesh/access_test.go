package mesh

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// A node can send packets only to its current mesh peers, and loses that access after a
// label change or a revocation. Each site has its own gateway. Before a node loses
// access, its agent is suspended, so that it keeps its keys as a compromised machine would.
func TestOnlyCurrentPeersHaveAccess(t *testing.T) {
	f := newFixture(t)
	vps := f.addGateway("vps", publicMachine, "--mesh-gateway-label", "site=a")
	other := f.addGateway("other", publicMachine, "--mesh-gateway-label", "site=b")
	home := f.addMember("home", privateMachine, "site=a")
	f.deploy("shop", "1", "--node", "home")
	c, otherClient := f.waitForApp(vps, "shop", "1"), f.clientOf(other)
	vpsIP, otherIP, homeIP := f.nodeMesh(vps).Address, f.nodeMesh(other).Address, f.nodeMesh(home).Address
	wantPackets := func(from, to *node, address string, want bool) {
		t.Helper()
		if got := f.receivesPackets(from, to, address); got != want {
			t.Errorf("%s receives packets from %s: %t, want %t", to.Node.Name, from.Node.Name, got, want)
		}
	}

	f.step("unrelated node", func() {
		wantPackets(home, vps, vpsIP, true)
		wantPackets(vps, home, homeIP, true)
		wantPackets(other, vps, vpsIP, false)
		wantPackets(other, home, homeIP, false)
		wantPackets(home, other, otherIP, false)
		otherClient.want("http://shop.test", "404")
		for _, n := range []*node{vps, home} {
			other.RunOnNode("! grep -rFs -- " + f.nodeMesh(n).PublicKey + " " + other.Node.State + "* | grep .")
		}
	})
	f.step("node that is not a gateway", func() {
		for _, port := range []int{80, api.MeshProxyPort} {
			f.must(connect(vps.Host, vpsIP, port))
			f.wantBlocked("home", home.Host, vpsIP, port)
		}
	})
	f.step("label change", func() {
		resume := f.freezeAgent(vps)
		f.Beckon("node", "label", "home", "site=b")
		otherClient.waitFor("http://shop.test", "200 1 ")
		wait.For(t, "home to confirm", func() error { return f.checkPending("vps") })
		f.wantMatch("beckon mesh status", f.meshStatus(), `(?m)^changes not applied on: +vps$`)
		wantPackets(vps, home, homeIP, false)
		c.want("http://shop.test", "50[23]")

		resume()
		f.waitForPeersApplied()
		c.waitFor("http://shop.test", "404")
	})
	f.step("revoked gateway", func() {
		f.Beckon("node", "set", "vps", "--mesh-gateway-label", "site=b")
		c.waitFor("http://shop.test", "200 1 ")
		f.waitForConnection(other, vpsIP, api.MeshProxyPort)
		f.waitForConnection(other, homeIP, api.MeshProxyPort)

		f.freezeAgent(other)
		testfleet.Must(f.Server, api.RevokeNode, api.RevokeNodeRequest{Node: "other"})
		f.waitForPeersApplied()
		wantPackets(other, vps, vpsIP, false)
		wantPackets(other, home, homeIP, false)
		otherClient.want("http://shop.test", "50[23]")
		c.want("http://shop.test", "200 1 ")
	})
	f.step("revoked node", func() {
		resume := f.freezeAgent(home)
		wantPackets(home, vps, vpsIP, true)
		testfleet.Must(f.Server, api.RevokeNode, api.RevokeNodeRequest{Node: "home"})
		f.waitForPeersApplied()
		wantPackets(home, vps, vpsIP, false)
		c.waitFor("http://shop.test", "(404|503)")

		resume()
		_, err := home.Node.Process.Wait(wait.Timeout)
		f.must(err)
		f.must(checkMeshRemoved(home))
		waitForSupervisorsToExit(t, home)
	})
}
