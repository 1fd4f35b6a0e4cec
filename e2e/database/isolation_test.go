package database

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/netns"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// isolationFixture is a node whose network isolation a test examines.
type isolationFixture struct {
	*testbed.Database
	t *testing.T
}

func newIsolationFixture(t *testing.T) isolationFixture {
	t.Helper()
	testenv.SkipUnlessFull(t)
	t.Parallel()
	return isolationFixture{testbed.NewDatabase(t, suite.BinDir(t), testbed.DatabaseConfig{}), t}
}

// deployWeb deploys an HTTP server on port 80 and returns its container.
func (b isolationFixture) deployWeb(app, extraSettings string) string {
	b.t.Helper()
	b.Write(app+".yaml", fmt.Sprintf(`
name: %s
services:
  web:
    image: %s
    command: [sh, -c, "echo %[1]s >/tmp/index.html; httpd -h /tmp; trap exit TERM; sleep 86400 & wait"]
    %[3]s
`, app, testbed.BusyBox, extraSettings))
	b.Beckon("deploy", "-f", app+".yaml")
	return b.Container(app, "web")
}

func (b isolationFixture) inspect(object, format string) string {
	b.t.Helper()
	return b.Engine.Docker("inspect", "--format", format, object)
}

// inNetworkOf runs a command as root in a container's network namespace.
func (b isolationFixture) inNetworkOf(container, command string) string {
	b.t.Helper()
	return b.Shell(fmt.Sprintf("nsenter --net --target %s sh -ec %q", b.inspect(container, "{{.State.Pid}}"), command))
}

// connects reports whether a container can open a TCP connection.
func (b isolationFixture) connects(container, ip, port string) bool {
	b.t.Helper()
	return b.inNetworkOf(container,
		fmt.Sprintf("timeout 3 bash -c ': </dev/tcp/%s/%s' && echo yes || echo no", ip, port)) == "yes"
}

func (b isolationFixture) stopAgent() {
	b.t.Helper()
	b.Shell("kill $(pidof beckon-agent)") // a signal to Node.Process would reach only nsenter
	if code, err := b.Node.Process.Wait(wait.Timeout); code != 0 || err != nil {
		b.t.Fatalf("agent exit code = %d (error: %v)", code, err)
	}
}

// waitForIsolationError waits until the node stops offering the features that need
// isolation, and reports an isolation error that contains want.
func waitForIsolationError(t *testing.T, b *testbed.Testbed, want string) {
	t.Helper()
	wait.For(t, "the isolation error "+want, func() error {
		h := testfleet.Must(b.Server, api.GetNode, api.NodeRequest{Node: b.Node.ID}).Health
		needsIsolation := func(feature string) bool { return feature != api.FeatureStaticSites }
		if h == nil || slices.ContainsFunc(h.Features, needsIsolation) || !strings.Contains(h.IsolationError, want) {
			return fmt.Errorf("health is %+v", h)
		}
		return nil
	})
}

func TestDatabaseNetworkIsIsolated(t *testing.T) {
	b := newIsolationFixture(t)
	b.CreateDatabase("shop", "--allow", "one", "--allow", "two")
	db := b.Engine.Docker("ps", "--quiet", "--filter", "label=beckon.service=beckon-postgres")
	network := b.inspect(db, "{{range $name, $_ := .NetworkSettings.Networks}}{{$name}}{{end}}")
	onNetwork := fmt.Sprintf("{{(index .NetworkSettings.Networks %q).IPAddress}}", network)
	dbIP, gateway := b.inspect(db, onNetwork), b.inspect(network, "{{(index .IPAM.Config 0).Gateway}}")
	one := b.deployWeb("one", "x-beckon: {databases: [shop]}\n    ports: ['8081:80']")
	two := b.deployWeb("two", "x-beckon: {databases: [shop]}")
	unlinked := b.deployWeb("unlinked", "")
	unlinkedIP := b.inspect(unlinked, "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}")

	outside, err := net.Listen("tcp", b.Engine.Network.GatewayIP+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer outside.Close()
	outsideIP, outsidePort, _ := net.SplitHostPort(outside.Addr().String())
	b.Shell("busybox httpd -p 8099 -h /dev/shm")
	nodeIP := b.Engine.Network.InternalIP

	// Add the default route and IPv6 address that an attacker who controls the database's
	// container could configure.
	b.inNetworkOf(db, "ip route replace default via "+gateway+"; cd /proc/sys/net/ipv6/conf/eth0; "+
		"echo 0 >accept_dad; echo 0 >disable_ipv6")
	bridge := b.inspect(network, `{{index .Options "com.docker.network.bridge.name"}}`)
	linkLocal := b.Shell("ip -6 -brief address show "+bridge+" | grep -o 'fe80[^/]*' | head -n 1") + "%eth0"

	for _, c := range []struct {
		name, from, ip, port string
		want                 bool
	}{
		{"linked app to database", one, dbIP, "5432", true},
		{"linked app to outside", one, outsideIP, outsidePort, true},
		{"linked app to node", one, nodeIP, "8099", true},
		{"linked app to itself", two, b.inspect(two, onNetwork), "80", true},
		{"linked app to other linked app", one, b.inspect(two, onNetwork), "80", false},
		{"unlinked app to itself", unlinked, unlinkedIP, "80", true},
		{"unlinked app to database", unlinked, dbIP, "5432", false},
		{"database to linked app", db, b.inspect(two, onNetwork), "80", false},
		{"database to unlinked app", db, unlinkedIP, "80", false},
		{"database to published port", db, nodeIP, "8081", false},
		{"database to outside", db, outsideIP, outsidePort, false},
	} {
		if got := b.connects(c.from, c.ip, c.port); got != c.want {
			t.Errorf("%s: connected = %v, want %v", c.name, got, c.want)
		}
	}
	for container, want := range map[string]bool{one: true, unlinked: false} {
		_, err := b.Engine.TryDocker("exec", container, "sh", "-c",
			"nc -w 3 "+api.DatabaseHost("shop")+" 5432 -e true")
		if (err == nil) != want {
			t.Errorf("connecting by name: error = %v, want success = %v", err, want)
		}
	}
	b.WaitForResponse(8081, "one")
	if ports := b.Engine.Docker("port", db); ports != "" {
		t.Errorf("the database publishes %s", ports)
	}
	// The node itself may connect to a database's network.
	if got := b.Shell("curl -sS -m 10 --noproxy '*' http://" + b.inspect(two, onNetwork)); got != "two" {
		t.Errorf("response to the node = %q, want two", got)
	}

	expectNodeAccess := func(when string, want bool) {
		t.Helper()
		for _, ip := range []string{gateway, nodeIP, linkLocal} {
			if got := b.connects(db, ip, "8099"); got != want {
				t.Errorf("%s: database connected to the node at %s = %v, want %v", when, ip, got, want)
			}
		}
	}
	const list, flush = "iptables -t mangle -S; ip6tables -t mangle -S", "iptables -t mangle -F; ip6tables -t mangle -F"
	rules := b.Shell(list)
	waitForRules := func() {
		t.Helper()
		wait.For(t, "the rules to be repaired", func() error {
			if got := b.Shell(list); got != rules {
				return errors.New(got)
			}
			return nil
		})
	}
	b.Shell(flush)
	waitForRules()
	b.stopAgent()
	expectNodeAccess("after a repair, with the agent stopped", false)
	b.Shell(flush)
	expectNodeAccess("without the rules", true)
	b.Node.Start("")
	waitForRules()
}

func TestFeaturesAreDisabledWhileFirewallIsBroken(t *testing.T) {
	b := newIsolationFixture(t)
	doctor := func() string {
		return b.Shell(fmt.Sprintf("%s doctor --state %s --docker %s --stream-duration 1s || true",
			filepath.Join(b.Server.BinDir, "beckon-agent"), b.Node.State, b.Engine.Host))
	}
	if out := doctor(); !strings.Contains(out, "the isolation self-check passed") {
		t.Errorf("doctor does not report success:\n%s", out)
	}

	t.Log("the rules cannot be repaired")
	const binary = "$(readlink -f $(command -v iptables))"
	b.Shell("iptables -t mangle -F && mount --bind /bin/false " + binary)
	waitForIsolationError(t, b.Testbed, "iptables failed")
	_, err := testfleet.Call(b.Server, api.CreateDatabase, api.CreateDatabaseRequest{Name: "shop", Version: b.Version})
	if e, ok := errors.AsType[*api.Error](err); !ok || e.Status != http.StatusServiceUnavailable ||
		!strings.Contains(e.Detail, "does not offer managed databases") {
		t.Errorf("create database: %v, want status 503 and the missing feature", err)
	}
	b.BeckonFails("does not offer managed databases", "db", "create", "shop")
	for _, out := range []string{b.Beckon("node", "show", b.Node.Name), doctor()} {
		if !strings.Contains(out, "unavailable: iptables failed") {
			t.Errorf("output lacks the reason:\n%s", out)
		}
	}
	b.Shell("umount " + binary)
	b.WaitForDatabaseFeature()

	t.Log("an administrator's rule allows traffic between all networks")
	b.Shell("iptables -I DOCKER-USER -j ACCEPT")
	waitForIsolationError(t, b.Testbed, "probe unlinked-app can connect to probe linked-app")
	t.Log("an administrator's rule blocks everything, which must not count as isolation")
	b.Shell("iptables -R DOCKER-USER 1 -j DROP")
	waitForIsolationError(t, b.Testbed, "probe linked-app cannot connect to probe database")
	b.Shell("iptables -D DOCKER-USER 1")
	b.WaitForDatabaseFeature()

	t.Log("Docker's rules for an existing network are flushed")
	b.deployWeb("web", "")
	b.Shell("iptables -F")
	waitForIsolationError(t, b.Testbed, "_web_default are missing")

	t.Log("the node reboots")
	b.Engine.Kill()
	b.Engine.Start()
	b.Shell("iptables -t mangle -F && iptables -t mangle -X")
	b.Node.Start("")
	b.WaitForDatabaseFeature()
}

func TestSelfCheckLeavesNothingBehind(t *testing.T) {
	b := newIsolationFixture(t)
	resources := func() []string {
		return slices.Sorted(slices.Values(strings.Fields(b.Engine.Docker("ps", "--all", "--format", "{{.Names}}") + " " +
			b.Engine.Docker("network", "ls", "--filter", "type=custom", "--format", "{{.Name}}") + " " +
			b.Engine.Docker("images", "--all", "--format", "{{.Repository}}:{{.Tag}}"))))
	}
	want := []string{testbed.BusyBox, fmt.Sprint("postgres:", b.Version)}
	expectNoProbes := func(when string) {
		t.Helper()
		if got := resources(); !slices.Equal(got, want) {
			t.Errorf("%s: engine has %q, want %q", when, got, want)
		}
	}
	restart := func() {
		t.Helper()
		b.Node.Start("")
		wait.For(t, "the self-check", func() error {
			if log := b.Node.Process.Stderr(); !strings.Contains(log, "self-check passed") {
				return errors.New(log)
			}
			return nil
		})
	}
	expectNoProbes("after the first self-check")

	b.stopAgent()
	if rules := b.Shell("iptables-save; ip6tables-save"); strings.Contains(rules, "BECKON") {
		t.Errorf("an agent without databases left rules:\n%s", rules)
	}
	since := b.Shell("date +%s.%N")
	restart()
	if events := b.Engine.Docker("events", "--since", since, "--until", b.Shell("date +%s.%N")); events != "" {
		t.Errorf("the restarted agent repeated the self-check although nothing had changed:\n%s", events)
	}

	b.Shell("iptables -A FORWARD -s 192.0.2.1 -j DROP")
	wait.For(t, "a probe container", func() error {
		if b.Engine.Docker("ps", "--quiet") == "" {
			return errors.New("none is running")
		}
		return nil
	})
	b.Shell("kill -KILL $(pidof beckon-agent); iptables -D FORWARD -s 192.0.2.1 -j DROP")
	if slices.Equal(resources(), want) {
		t.Fatal("the agent was not killed during a self-check")
	}
	restart()
	expectNoProbes("after a crash")
}

func TestSelfCheckOnOtherEnginesAndNetworkSetups(t *testing.T) {
	testenv.SkipUnlessFull(t)
	for name, c := range map[string]struct {
		kind      engine.Kind
		legacy    bool // the agent uses iptables-legacy, while Docker uses the default
		container bool // the agent has a network namespace other than Docker's
		wantError string
	}{
		"Docker 26":       {kind: engine.Docker26},
		"iptables-legacy": {kind: engine.Docker, legacy: true},
		"Podman":          {kind: engine.Podman, wantError: "Podman is not supported"},
		"container":       {kind: engine.Docker, container: true, wantError: "not in a container"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := testbed.New(t, suite.BinDir(t), c.kind)
			b.Node.Process.Kill()
			b.Node.Env = append(b.Node.Env, "BECKON_NO_DATABASES=0")
			if c.legacy {
				b.Node.Env = append(b.Node.Env, "PATH="+legacyIPTables(t)+":"+os.Getenv("PATH"))
			}
			if c.container {
				other := netns.New(t)
				if err := other.AddRoute(b.Engine.Network.GatewayIP); err != nil {
					t.Fatal(err)
				}
				b.Node.Namespace = other
			}
			b.Node.Start("")
			if c.wantError != "" {
				waitForIsolationError(t, b, c.wantError)
				return
			}
			wait.For(t, "the self-check", func() error {
				if h := testfleet.Must(b.Server, api.GetNode, api.NodeRequest{Node: b.Node.ID}).Health; h == nil ||
					!slices.Contains(h.Features, api.FeatureTenantIsolation) {
					return fmt.Errorf("health is %+v", h)
				}
				return nil
			})
		})
	}
}

// legacyIPTables returns a directory whose iptables commands use the legacy backend.
func legacyIPTables(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range []string{"iptables", "iptables-restore", "ip6tables", "ip6tables-restore"} {
		if err := os.Symlink("/usr/sbin/xtables-legacy-multi", filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}
