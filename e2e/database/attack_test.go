package database

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

// The attacker has a deploy token for the app "evil" and controls its container. The
// app shares one database with the app "victim", which also has a private one.
func TestHostileAppCannotAttackOtherApps(t *testing.T) {
	b := newIsolationFixture(t)
	b.enableIngress()
	b.CreateDatabase("shared", "--allow", "victim", "--allow", "evil")
	b.CreateDatabase("private", "--allow", "victim")
	victim := b.deployWeb("victim", `ports: ["127.0.0.1:8081:80"]
    x-beckon: {databases: [shared, private], routes: [{host: victim.test, tls: none}]}`)
	attacker := isolationFixture{new(*b.Database), t}
	attacker.Testbed = new(*b.Testbed)
	attacker.Env = []string{"BECKON_TOKEN=" + testfleet.Must(b.Server, api.CreateOperatorToken,
		api.CreateOperatorTokenRequest{Name: "evil", Scope: api.ScopeDeploy, Apps: []string{"evil"}}).Token}

	attacker.tryDNSHijack(victim)
	attacker.tryProbeRedirect()

	evil := attacker.deployWeb("evil", `container_name: web
    x-beckon:
      databases: [shared]
      routes: [{host: evil.test, port: 80, tls: none}, {host: xn--0.test, port: 80, tls: none}]`)
	b.deployWeb("later", "x-beckon: {routes: [{host: later.test, port: 80, tls: none}]}")
	b.expectResponse("after a route with invalid Punycode", "later.test", "later")
	if got := b.Exec("victim", "web", "timeout 5 wget -qO- http://web/ || true"); got != "victim" {
		t.Errorf("response from the victim's own service = %q, want victim", got)
	}

	b.spoofARP(evil, b.addressOf(evil, "shared"), b.addressOf(victim, "shared"))
	b.expectResponse("after ARP spoofing on the database's network", "victim.test", "victim")

	b.checkReachablePorts(evil, victim)
}

func (b isolationFixture) enableIngress() {
	b.t.Helper()
	b.stopAgent()
	b.Node.Env = append(b.Node.Env, "PATH="+filepath.Dir(testbed.IngressTool(b.t, "caddy"))+":"+os.Getenv("PATH"))
	b.Node.Start("")
	b.WaitForDatabaseFeature()
	b.Beckon("node", "set", b.Node.Name, "--ingress")
}

func (b isolationFixture) expectResponse(when, host, want string) {
	b.t.Helper()
	if got := b.Shell("curl -sS -m 10 --noproxy '*' -H 'Host: " + host + "' http://127.0.0.1/ 2>&1 || true"); got != want {
		b.t.Errorf("%s: response from %s = %q, want %q", when, host, got, want)
	}
}

// addressOf returns a container's address on the network of a database or an app.
func (b isolationFixture) addressOf(container, owner string) string {
	b.t.Helper()
	if db, err := testfleet.Call(b.Server, api.GetDatabase, api.DatabaseRequest{Database: owner}); err == nil {
		owner = db.ID
	}
	network := b.Engine.Docker("network", "ls", "--format", "{{.Name}}", "--filter", "label=beckon.app="+owner)
	return b.inspect(container, fmt.Sprintf("{{(index .NetworkSettings.Networks %q).IPAddress}}", network))
}

// tryDNSHijack checks that an app cannot name its container after an external host.
// Docker's DNS server resolves the names of all containers that share a network, so the
// victim's lookups of that host would return the attacker's address.
func (b isolationFixture) tryDNSHijack(victim string) {
	b.t.Helper()
	const name = "db.example.com"
	for _, field := range []string{"container_name", "hostname"} {
		b.Write("evil.yaml", fmt.Sprintf(
			"name: evil\nservices: {web: {image: %s, %s: %s, x-beckon: {databases: [shared]}}}",
			testbed.BusyBox, field, name))
		if out, err := b.TryBeckon("deploy", "-f", "evil.yaml"); err == nil || !strings.Contains(out, "a dot") {
			answer, _ := b.Engine.TryDocker("exec", victim, "nslookup", "-type=a", name)
			b.t.Errorf("deploy with %s %s: error = %v, want a refusal\n%s\nlookup by the victim:\n%s",
				field, name, err, out, answer)
		}
	}
}

// tryProbeRedirect checks that an app cannot direct the agent's readiness probes to
// another machine. Docker ignores the ports of a container without a network, so such
// a container can claim to publish a port on any address.
func (b isolationFixture) tryProbeRedirect() {
	b.t.Helper()
	listener, err := net.Listen("tcp", b.Engine.Network.GatewayIP+":0")
	if err != nil {
		b.t.Fatal(err)
	}
	var requests atomic.Int32
	server := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) })}
	go server.Serve(listener)
	defer server.Close()
	b.Write("evil.yaml", fmt.Sprintf(`
name: evil
services:
  web:
    image: %s
    network_mode: none
    ports: ["%s:80"]
    x-beckon: {readiness: {http: /admin}, ready_timeout: 3s}
`, testbed.BusyBox, listener.Addr()))
	out, _ := b.TryBeckon("deploy", "-f", "evil.yaml")
	if n := requests.Load(); n != 0 || !strings.Contains(out, "the agent cannot reach port 80") {
		b.t.Errorf("another machine received %d probes, want 0 and a failed deploy:\n%s", n, out)
	}
}

// spoofARP makes a container take over an address on one of its networks. The test
// simply adds the address to the interface. A real attacker could get the same effect
// by running a TCP stack on a raw socket, which any container can open.
func (b isolationFixture) spoofARP(container, ownIP, targetIP string) {
	b.t.Helper()
	device := strings.Fields(b.inNetworkOf(container, "ip -oneline address show to "+ownIP))[1]
	b.inNetworkOf(container, fmt.Sprintf("ip address add %s dev %s; busybox arping -U -c 3 -I %[2]s %[1]s || true",
		targetIP, device))
	if got := b.Shell("curl -sS -m 10 --noproxy '*' http://" + targetIP); got != "evil" {
		b.t.Fatalf("response from the spoofed address = %q, want evil", got)
	}
}

func (b isolationFixture) checkReachablePorts(evil, victim string) {
	b.t.Helper()
	if got := b.Shell("ss -Hltun | awk '{print $5}' | grep -v ^127 | sort | xargs"); got != "*:443 *:80" {
		b.t.Errorf("the node listens on %q, want only HTTP and HTTPS", got)
	}
	if got := b.inspect(evil, "{{len .Mounts}}"); got != "0" {
		b.t.Errorf("the container has %s mounts, want 0", got)
	}
	b.Shell("busybox httpd -p 127.0.0.1:8099 -h /dev/shm")
	gateway := strings.Fields(b.inNetworkOf(evil, "ip route show default"))[2]
	// A raw socket could send the same packets without these changes.
	b.inNetworkOf(evil, "echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet; ip address flush dev lo; "+
		"ip route add 127.0.0.0/8 via "+gateway)
	database := func(name string) string {
		id := testfleet.Must(b.Server, api.GetDatabase, api.DatabaseRequest{Database: name}).ID
		return b.addressOf(b.Container(id, "beckon-postgres"), name)
	}
	for _, c := range []struct {
		name, ip, port string
		want           bool
	}{
		{"the proxy", gateway, "80", true},
		{"the shared database", database("shared"), "5432", true},
		{"the private database", database("private"), "5432", false},
		{"the victim on its own network", b.addressOf(victim, "victim"), "80", false},
		{"the victim on the private database's network", b.addressOf(victim, "private"), "80", false},
		{"a port published on loopback", "127.0.0.1", "8081", false},
		{"the same port at the node's address", gateway, "8081", false},
		{"a loopback service of the node", "127.0.0.1", "8099", false},
	} {
		if got := b.connects(evil, c.ip, c.port); got != c.want {
			b.t.Errorf("connected to %s = %t, want %t", c.name, got, c.want)
		}
	}
	b.Shell("echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet")
	if !b.connects(evil, "127.0.0.1", "8099") {
		b.t.Error("the loopback attack fails even with route_localnet on, so the cases above prove nothing")
	}
}
