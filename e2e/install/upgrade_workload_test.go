package install

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/agentbin"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestUpgradeAndRollbackDropNoRequests(t *testing.T) {
	testenv.SkipUnlessFull(t)
	const containerHost, processHost = "container.test", "process.internal"
	b := testbed.NewIngress(t, suite.BinDir(t))
	f := &fleet{Fleet: b.Server, t: t}
	f.addReleases(goodVersion, laterVersion)
	f.addBadRelease()
	f.beckon("release", "add", agentbin.Fake(t, "6.6.8", agentbin.Behavior{Hang: true}))
	n := &fleetNode{Node: b.Node, f: f}
	n.Process.Kill()
	n.start(append([]string{"BECKON_UPGRADE_TIMEOUT=20s"}, upgradeEnv...)...)

	b.Beckon("node", "set", n.Name, "--ingress")
	b.Write("compose.yaml", fmt.Sprintf(`
name: container
services:
  web:
    image: %s
    environment: [VERSION=container]
    x-beckon:
      readiness: {http: /healthz}
      routes: [{host: %s, port: 8080, tls: none}]
`, testbed.EchoImage, containerHost))
	b.Beckon("deploy", "-f", "compose.yaml")
	deployProcess := func(app string, flags ...string) {
		b.Beckon(append([]string{"app", "push", app, "echo", "--command", "./echoapp", "--node", n.Name}, flags...)...)
		b.Beckon("deploy", app)
	}
	deployProcess("process", "--route", processHost, "--env", "VERSION=process")
	client := http.Client{Transport: b.Transport()}
	wait.For(t, "the certificate", func() error {
		res, err := client.Get("https://" + processHost)
		if err != nil {
			return err
		}
		return res.Body.Close()
	})
	pids := func() []string {
		p := b.StartOnNode("pidof echoapp caddy")
		_, err := p.Wait(wait.Timeout)
		f.must(err)
		return slices.Sorted(slices.Values(strings.Fields(p.Stdout())))
	}
	wantPIDs := func(want []string) {
		t.Helper()
		if got := pids(); !slices.Equal(got, want) {
			t.Errorf("PIDs of the apps and Caddy = %v, want %v", got, want)
		}
	}
	before := pids()
	if len(before) != 3 {
		t.Fatalf("PIDs = %v, want those of two apps and Caddy", before)
	}

	stop := b.StartLoad(containerHost, processHost)
	n.upgrade(goodVersion)
	wantPIDs(before)

	// An app that the upgraded agent starts must also survive later upgrades. The app
	// has no route, because adding one reloads Caddy, which closes connections.
	deployProcess("later", "--env", "PORT=9090")
	after := pids()
	if len(after) != 4 {
		t.Fatalf("PIDs = %v, want those of three apps and Caddy", after)
	}
	for _, version := range []string{badVersion, "6.6.8"} {
		n.wantOutcome(n.requestUpgrade(version), api.UpgradeRolledBack, goodVersion)
	}
	n.upgrade(laterVersion)
	n.wantConnected(laterVersion)
	for _, app := range []string{"container", "process", "later"} {
		b.WaitForStatus(app, api.AppRunning, 1)
	}
	wantPIDs(after)

	r := stop()
	if len(r.Failures) > 0 || r.Versions["container"] == 0 || r.Versions["process"] == 0 {
		t.Errorf("%d of %d requests failed; responses by app = %v:\n%s",
			len(r.Failures), r.Sent, r.Versions, strings.Join(r.Failures[:min(len(r.Failures), 20)], "\n"))
	}
}
