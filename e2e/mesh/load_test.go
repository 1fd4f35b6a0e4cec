package mesh

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestNoRequestFailsDuringFleetChanges(t *testing.T) {
	f := newFixture(t)
	vps := f.addGateway("vps", machine{Caddy: true, Proxied: true})
	home := f.addMember("home", privateMachine, "role=web")
	apps := []string{"shop", "blog"}
	for _, app := range apps {
		f.deploy(app, "1", "--label", "role=web", "--count", "1")
	}
	f.waitForApp(vps, "shop", "1")
	c := f.waitForApp(vps, "blog", "1")
	underLoad := func(name string, change func()) (versions map[string]int) {
		t.Helper()
		f.step(name, func() { versions = f.withoutFailures(c, apps, change) })
		return versions
	}

	var office *node
	underLoad("new node", func() {
		office = f.addMember("office", privateMachine, "role=web")
		f.waitForTunnel(vps, office, api.PeerConnected, "")
	})
	underLoad("drain", func() {
		f.Beckon("node", "drain", "home")
		for _, app := range apps {
			f.waitForBalance(c, app, office)
			if ids := home.Containers(app, "web"); len(ids) > 0 {
				t.Errorf("containers of %s on the drained node = %v, want none", app, ids)
			}
		}
	})
	underLoad("scale out", func() {
		f.Beckon("node", "uncordon", "home")
		f.deploy("shop", "1", "--label", "role=web", "--count", "2")
		f.waitForBalance(c, "shop", home, office)
	})
	versions := underLoad("rollouts", func() {
		for _, version := range []string{"2", "3"} {
			f.deploy("shop", version)
			c.want("http://shop.test", "200 "+version+" ")
		}
		f.deploy("blog", "4")
	})
	if len(versions) != 4 {
		t.Errorf("responses by version = %v, want 4 versions", versions)
	}
	underLoad("stop-first restart", func() { f.Beckon("app", "restart", "blog") })
	underLoad("agent restarts", func() {
		for _, n := range []*node{vps, home, office} {
			for _, signal := range []string{"TERM", "KILL"} {
				f.stopAgent(n, signal)
				time.Sleep(2 * time.Second)
				n.Node.Start("")
				f.Beckon("node", "set", n.Node.Name, "--mesh") // waits until the mesh is ready
			}
		}
		f.waitForBalance(c, "shop", home, office)
	})
	underLoad("server outage", func() {
		f.Server.Stop()
		for _, n := range []*node{vps, office} {
			f.stopAgent(n, "KILL")
			n.Node.StartNoWait()
		}
		time.Sleep(20 * time.Second) // longer than a probe and the keepalive interval
	})
	f.step("failover without the server", func() { f.checkFailover(c, home, office) })
}

// waitForBalance waits until exactly the given nodes share an app's requests.
func (f *fixture) waitForBalance(c client, app string, nodes ...*node) {
	f.t.Helper()
	var containers []string
	for _, n := range nodes {
		containers = append(containers, n.Container(app, "web"))
	}
	wait.For(f.t, "balanced requests", func() error {
		const requests = 40
		var responses strings.Builder
		for range requests {
			responses.WriteString(c.get("http://" + app + ".test"))
		}
		total := 0
		for _, id := range containers {
			n := strings.Count(responses.String(), id)
			if total += n; n < requests/len(nodes)/2 {
				return fmt.Errorf("container %s sent %d of the responses %q", id, n, &responses)
			}
		}
		if total != requests {
			return fmt.Errorf("responses = %q, want all from %v", &responses, containers)
		}
		return nil
	})
}

// checkFailover takes each of the two nodes that run the app "shop" out of service in
// turn, and checks that requests move to the other node.
func (f *fixture) checkFailover(c client, home, office *node) {
	container := office.Container("shop", "web")
	f.withoutFailures(c, []string{"shop"}, func() {
		office.Engine.Docker("exec", container, "touch", "/tmp/broken")
		f.waitForBalance(c, "shop", home)
		office.Engine.Docker("exec", container, "rm", "/tmp/broken")
		f.waitForBalance(c, "shop", home, office)
	})

	// Disconnect home outside withoutFailures, because requests that are sent to a node
	// as it goes offline do fail.
	restore := home.Host.NAT.Drop("")
	f.waitForBalance(c, "shop", office)
	f.withoutFailures(c, []string{"shop"}, func() {
		restore()
		f.waitForBalance(c, "shop", home, office)
	})
}
