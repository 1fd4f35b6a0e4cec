package journey

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/agentbin"
	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/proxyenv"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/systemd"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestMain(m *testing.M) { suite.Main(m) }

const (
	baseImage = "example.test/base:1" // runs the echo app, and contains psql
	plainHost = "shop.test"
	tlsHost   = "shop.internal" // gets a certificate from the node's internal CA
)

// fleet is a server, a Squid forward proxy, and a host that runs machines which can
// reach the server only through that proxy.
type fleet struct {
	t        *testing.T
	operator *testbed.Testbed
	host     *systemd.Host
	postgres int // major version
	base     engine.Image
}

// newFleet starts Squid and a server that bundles agent 1.0.0.
func newFleet(t *testing.T) *fleet {
	t.Helper()
	host := systemd.NewHost(t)
	address := host.Network.ExternalIP + ":8443"
	server := testfleet.New(t, testfleet.Config{
		BinDir: agentbin.Bundle(t, suite.BinDir(t), "1.0.0"), AgentAddr: address, OperatorAddr: proc.FreeAddr(t),
		Flags: []string{"--agent-url", "https://" + address}, Env: []string{"BECKON_AGENT_BINARIES="},
	})
	server.Start("")
	proxies := proxyenv.Attach(t, host.Network, server)
	proxies.CreateCertificate()
	proxies.StartSquid()

	echoApp := filepath.Join(t.TempDir(), "echoapp")
	if err := build.Static("./e2e/harness/testbed/echoapp", echoApp); err != nil {
		t.Fatal(err)
	}
	f := &fleet{t: t, operator: testbed.Attach(t, server), host: host, postgres: engine.InstalledPostgres(t)}
	f.base = engine.Image{
		Name: baseImage, Instructions: []string{`CMD ["echoapp"]`},
		Binaries: map[string]string{
			"echoapp": echoApp, "psql": fmt.Sprintf("/usr/lib/postgresql/%d/bin/psql", f.postgres),
		},
	}
	return f
}

// beckon runs and logs a CLI command, whose arguments must not contain spaces.
func (f *fleet) beckon(format string, args ...any) string {
	f.t.Helper()
	command := fmt.Sprintf(format, args...)
	out := f.operator.Beckon(strings.Fields(command)...)
	f.t.Logf("$ beckon %s\n%s", command, out)
	return out
}

// wantOutput runs a CLI command and returns the first match of pattern in its output.
func (f *fleet) wantOutput(pattern, command string) string {
	f.t.Helper()
	return f.mustMatch(pattern, f.beckon("%s", command))
}

func (f *fleet) mustMatch(pattern, output string) string {
	f.t.Helper()
	match := regexp.MustCompile(pattern).FindString(output)
	if match == "" {
		f.t.Fatalf("output does not match %q:\n%s", pattern, output)
	}
	return match
}

// node is a machine with systemd, Docker and Caddy.
type node struct {
	*systemd.Machine
	f      *fleet
	engine *engine.Engine
}

// addNode boots a machine, runs the install command on it and approves it.
// The machine binds ports 80 and 443 of the host, which simulates pointing DNS at
// it, so the previous machine must have been destroyed.
func (f *fleet) addNode(name string) *node {
	f.t.Helper()
	n := &node{f: f}
	n.Machine, n.engine = f.host.BootWithDocker(f.t, name, "--publish", "80:80", "--publish", "443:443")
	n.Copy(testbed.IngressTool(f.t, "caddy"), "/usr/local/bin/caddy")
	n.engine.Import(f.base) // there is no public registry to pull from
	n.engine.ImportPostgres(f.postgres)
	n.Run("mkdir /etc/beckon && echo BECKON_UPGRADE_TRIAL_PERIOD=3s >/etc/beckon/agent.env")

	proxy := url.URL{Scheme: "http", Host: f.host.Network.GatewayIP + ":3128"}
	n.wantNoConnection("", "Couldn't connect")
	n.wantNoConnection(proxy.String(), "407")
	proxy.User = url.UserPassword("node", "p@ss word")

	install := f.wantOutput(`(?m)^.*curl.*$`, "token create --name "+name)
	out := n.Run("HTTPS_PROXY=" + proxy.String() + " " + install)
	f.t.Logf("%s# %s\n%s", name, install, out)
	f.beckon("%s", f.mustMatch(`node approve \S+ --code \S+`, out))
	n.waitUntilReady("1.0.0")
	return n
}

// wantNoConnection checks that curl fails to reach the server through a proxy,
// or directly if proxy is empty, with an error that matches pattern.
func (n *node) wantNoConnection(proxy, pattern string) {
	n.f.t.Helper()
	n.f.mustMatch(pattern, n.Run(fmt.Sprintf("! curl -ksS --proxy '%s' https://%s", proxy,
		n.f.operator.Server.AgentAddr)))
}

// waitUntilReady waits until the node is online with an agent version and offers
// managed databases.
func (n *node) waitUntilReady(version string) {
	n.f.t.Helper()
	wait.For(n.f.t, "node "+n.Name, func() error {
		got := testfleet.Must(n.f.operator.Server, api.GetNode, api.NodeRequest{Node: n.Name})
		if got.Presence != api.Online || got.AgentVersion != version || got.Health == nil ||
			!slices.Contains(got.Health.Features, api.FeatureManagedDatabases) {
			return fmt.Errorf("node is %s with version %s and health %+v", got.Presence, got.AgentVersion, got.Health)
		}
		return nil
	})
}

// containers returns the ID and start time of each of the node's app and database
// containers.
func (n *node) containers() string {
	n.f.t.Helper()
	ids := strings.Fields(n.engine.Docker("ps", "--quiet", "--filter", "name=shop", "--filter", "name=_db_"))
	if len(ids) != 3 {
		n.f.t.Fatalf("want two services and a database:\n%s", n.engine.Docker("ps"))
	}
	return n.engine.Docker(append([]string{"inspect", "--format", "{{.Id}} {{.State.StartedAt}}"}, ids...)...)
}

// exec runs a shell command in a service of the app.
func (n *node) exec(service, command string) string {
	n.f.t.Helper()
	b := *n.f.operator
	b.Engine = n.engine
	return b.Exec("shop", service, command)
}

// sql runs a statement with the credentials that the app receives.
func (n *node) sql(statement string) string {
	n.f.t.Helper()
	return n.exec("web", `psql -XqAt "$DATABASE_URL" -c "`+statement+`"`)
}

// addData adds random rows to the database and a random file to the volume.
func (n *node) addData() {
	n.f.t.Helper()
	n.sql("INSERT INTO orders SELECT FROM generate_series(1, 10000)")
	n.exec("files", "head -c 3000000 /dev/urandom >$(mktemp -p /uploads)")
}

// dataChecksums returns checksums of the database and the volume.
func (n *node) dataChecksums() string {
	n.f.t.Helper()
	return n.sql("SELECT count(*), md5(string_agg(orders::text, '' ORDER BY id)) FROM orders") + "\n" +
		n.exec("files", "sha256sum /uploads/*")
}

func (n *node) transport() *http.Transport {
	n.f.t.Helper()
	return n.f.operator.TransportTo(n.Name, n.f.host.Network.InternalIP)
}

// waitForVersion waits until the app responds over HTTPS with a version.
func (n *node) waitForVersion(version string) {
	n.f.t.Helper()
	wait.For(n.f.t, "version "+version, func() error {
		client := http.Client{Transport: n.transport()} // the node may not have reported its CA yet
		res, err := client.Get("https://" + tlsHost)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err == nil && !strings.HasPrefix(string(body), version+" ") {
			err = fmt.Errorf("response is %s: %q", res.Status, body)
		}
		return err
	})
}

// load is a stream of requests to the app's routes.
type load struct {
	t    *testing.T
	stop func() testbed.LoadResult
}

func (n *node) startLoad() load {
	n.f.t.Helper()
	return load{n.f.t, testbed.StartLoad(n.f.t, n.transport(), 100, plainHost, tlsHost)}
}

// stopAndWantVersions checks that no request failed, and that exactly the given versions
// of the app responded.
func (l load) stopAndWantVersions(versions ...string) {
	l.t.Helper()
	r := l.stop()
	l.t.Logf("%d requests; responses by version: %v", r.Sent, r.Versions)
	if len(r.Failures) > 0 {
		l.t.Fatalf("%d requests failed:\n%s", len(r.Failures), strings.Join(r.Failures[:min(len(r.Failures), 20)], "\n"))
	}
	if got := slices.Sorted(maps.Keys(r.Versions)); !slices.Equal(got, versions) {
		l.t.Fatalf("versions = %v, want %v", got, versions)
	}
}
