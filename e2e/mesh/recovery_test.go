package mesh

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestTrafficRecovers(t *testing.T) {
	f := newFixture(t)
	vps := f.addGateway("vps", machine{Caddy: true, DropInput: true})
	home := f.addMember("home", machine{Caddy: true, Docker: true, BehindNAT: true, DropInput: true})
	f.deploy("shop", "1", "--node", "home")
	c := f.waitForApp(vps, "shop", "1")
	homeIP := f.nodeMesh(home).Address
	recovers := func(name string, fault func()) {
		t.Helper()
		f.step(name, func() {
			fault()
			c.waitFor("https://shop.internal", "200 1 ")
		})
	}

	recovers("partition", func() {
		restore := home.Host.NAT.Drop("")
		f.waitForRoute("shop.test", inState(api.RouteUnavailable))
		c.want("http://shop.test", "503")
		restore()
	})
	recovers("address change", func() {
		home.Host.NAT.ChangeAddress()
		wait.For(t, "the new endpoint", func() error {
			tunnel := f.waitForTunnel(vps, home, api.PeerConnected, "")
			if !strings.HasPrefix(tunnel.Endpoint, home.Host.NAT.IP+":") {
				return fmt.Errorf("tunnel = %+v", tunnel)
			}
			return nil
		})
	})

	f.Server.Stop() // the remaining recoveries must work without the server
	for _, n := range []*node{home, vps} {
		recovers("tunnel crash on "+n.Node.Name, func() {
			if len(pids(n, tunnelProcess)) == 0 && n.RunOnNode("ip link show type wireguard") != "" {
				t.Log("kernel WireGuard has no process to kill")
				return
			}
			f.signal(n, tunnelProcess, "KILL")
		})
	}
	recovers("firewall reload and Docker restart", func() {
		home.Machine.StopDocker()
		home.ReloadFirewall()
		vps.ReloadFirewall()
		home.Machine.StartDocker()
		f.waitForConnection(vps, homeIP, api.MeshProxyPort)

		// Set the INPUT policy to ACCEPT, so that only the agent's firewall rules can
		// block the port.
		f.listen(home, 2222)
		home.RunOnNode("iptables -P INPUT ACCEPT")
		f.wantBlocked("the gateway", vps.Host, homeIP, 2222)
	})
	recovers("gateway reboot", vps.Reboot)
	recovers("node reboot", home.Reboot)
}

func TestRestoreChangesNoTunnelsUntilResume(t *testing.T) {
	f := newFixture(t)
	vps, home := f.addGateway("vps", publicMachine), f.addMember("home", privateMachine)
	office := f.addMachine("office", privateMachine)
	f.deploy("shop", "1", "--node", "home")
	f.waitForApp(vps, "shop", "1")
	f.Beckon("backup", "--data", f.Server.DataDir, "before.backup")
	f.Beckon("node", "set", "office", "--mesh")
	f.deploy("blog", "1", "--node", "office")
	c := f.waitForApp(vps, "blog", "1")
	vpsIP, officeIP := f.nodeMesh(vps).Address, f.nodeMesh(office).Address

	f.withoutFailures(c, []string{"shop", "blog"}, func() {
		f.Server.Stop()
		f.Beckon("restore", "--data", f.Server.DataDir, "--replace", "before.backup")
		f.Server.Start("")
		wait.For(t, "the difference", func() error {
			if out := f.Beckon("fleet", "diff"); !strings.Contains(out, "(mesh)") {
				return errors.New(out)
			}
			return nil
		})
		f.waitForPeers(vps, 2, 2)
	})

	f.step("revocation while paused", func() {
		f.freezeAgent(home)
		testfleet.Must(f.Server, api.RevokeNode, api.RevokeNodeRequest{Node: "home"})
		f.waitForPeers(vps, 1, 1)
		if f.receivesPackets(home, vps, vpsIP) {
			t.Error("the gateway receives packets from the revoked node")
		}
		c.want("http://blog.test", "200 1 ")
	})
	f.step("resume", func() {
		f.Beckon("fleet", "resume")
		f.waitForPeers(vps, 0, 0)
		f.waitForPeersApplied()
		f.wantBlocked("the gateway", vps.Host, officeIP, api.MeshProxyPort)
		c.waitFor("http://blog.test", "404")

		f.Beckon("node", "set", "office", "--mesh")
		f.deploy("news", "1", "--node", "office")
		f.waitForApp(vps, "news", "1")
	})
}
