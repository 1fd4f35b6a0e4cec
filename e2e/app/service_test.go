package app

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

func TestReplicasKeepTheirAutomaticPorts(t *testing.T) {
	testenv.SkipUnlessFull(t)
	b := newProject(t, `
name: site
services:
  web:
    image: $BUSYBOX
    command: [sh, -c, "echo $$TEXT >/tmp/index.html; $SERVE"]
    environment: {TEXT: one}
    ports: [80, 443, 53/udp]
    deploy: {replicas: 2}
`)
	b.Beckon("deploy")
	before := latestDeployment(b, "site").Instances
	b.Beckon("app", "env", "set", "site", "TEXT=two")
	after := latestDeployment(b, "site").Instances
	if len(before) != 2 || len(after) != 2 {
		t.Fatalf("got %d and %d instances, want 2 each", len(before), len(after))
	}
	for i, instance := range after {
		expectEqual(t, "ports after a redeploy", fmt.Sprint(instance.Ports), fmt.Sprint(before[i].Ports))
		expectEqual(t, "number of ports", len(instance.Ports), 3)
		bindings := b.Engine.Docker("port", instance.ID)
		for _, port := range instance.Ports {
			suite.ExpectContains(t, bindings, fmt.Sprintf("0.0.0.0:%d", port.Published), "53/udp")
			if port.Target == 80 {
				b.WaitForResponse(port.Published, "two")
			}
		}
	}

	b.Edit("compose.yaml", "TEXT: one", "TEXT: two")
	b.Edit("compose.yaml", "replicas: 2", "replicas: 1")
	b.Beckon("deploy")
	suite.ExpectContains(t, after[0].ID, b.Container("site", "web"))
}

func TestServicesAreOperatedIndividually(t *testing.T) {
	testenv.SkipUnlessFull(t)
	b := newProject(t, `
name: site
services:
  web: {image: $BUSYBOX, command: [sh, -c, "echo from-web; $SERVE"], ports: [80]}
  admin: {image: $BUSYBOX, command: [sh, -c, "echo from-admin; $SERVE"], ports: [80], restart: always}
`)
	b.Beckon("deploy")
	b.Beckon("app", "restart", "site", "web")
	logs := b.Beckon("logs", "site")
	expectEqual(t, "starts of web", strings.Count(logs, "from-web"), 2)
	expectEqual(t, "starts of admin", strings.Count(logs, "from-admin"), 1)
	expectOmits(t, b.Beckon("logs", "site", "admin"), "from-web")
	b.BeckonFails("nope", "app", "stop", "site", "nope")

	// A stopped service stays stopped across a reboot, despite its restart policy.
	b.Beckon("app", "stop", "site", "admin")
	b.Node.Process.Kill()
	b.Engine.Stop()
	b.Engine.Start()
	b.Node.Start("")
	b.Beckon("app", "start", "site", "web")
	expectEqual(t, "running containers", b.Engine.Docker("ps", "--quiet"), b.Container("site", "web"))
	b.Beckon("app", "start", "site", "admin")
	b.WaitForStatus("site", api.AppRunning, 2)
}

func TestUnhealthyServiceDegradesTheApp(t *testing.T) {
	testenv.SkipUnlessFull(t)
	b := newProject(t, `
name: site
services:
  setup: {image: $BUSYBOX, command: ["true"]}
  db:
    image: $BUSYBOX
    healthcheck: {test: "test ! -e /tmp/fail", interval: 500ms, retries: 1}
  web:
    image: $BUSYBOX
    command: [sh, -c, "touch /tmp/ready; $SERVE"]
    x-beckon: {readiness: {http: /ready, port: 80}}
`)
	b.Beckon("deploy")
	b.WaitForStatus("site", api.AppRunning, 2)

	b.Exec("site", "db", "touch /tmp/fail")
	b.WaitForStatus("site", api.AppDegraded, 1)
	suite.ExpectContains(t, b.Beckon("app", "list"), "degraded", "1/2")
	suite.ExpectContains(t, b.Beckon("event", "list", "--app", "site"), "deployment_degraded")
	_, metrics := testfleet.RawCall(t, b.Server, b.Server.Token, http.MethodGet, "/metrics", "text/plain", "")
	suite.ExpectContains(t, string(metrics), `{app="site",state="degraded"} 1`)
	b.Exec("site", "db", "rm /tmp/fail")
	b.WaitForStatus("site", api.AppRunning, 2)

	if testenv.IsFull() { // slow, because the readiness probe must fail several times in a row
		b.Exec("site", "web", "rm /tmp/ready")
		b.WaitForStatus("site", api.AppDegraded, 1)
	}
}

func TestDeployFailsIfAServiceIsNeverReady(t *testing.T) {
	testenv.SkipUnlessFull(t)
	b := newProject(t, `
name: site
services:
  web: {image: $BUSYBOX, command: [sh, -c, "echo working >/tmp/index.html; $SERVE"], ports: ["8080:80"]}
`)
	b.Beckon("deploy")
	const timeout = "x-beckon: {ready_timeout: 3s}"
	for _, test := range []struct{ override, want string }{
		{`command: [httpd, -f, -p, "127.0.0.1:80"], stop_signal: SIGKILL, ` + timeout, "port 80"},
		{`healthcheck: {test: "false"}, ` + timeout, "health check"},
		{`healthcheck: {test: [CMD, curl, localhost], interval: 200ms, retries: 1}`, "curl"},
		{`x-beckon: {readiness: {http: /missing}, ready_timeout: 3s}`, "404"},
	} {
		b.Write("compose.override.yaml", "services: {web: {"+test.override+"}}")
		b.BeckonFails("failed", "deploy")
		suite.ExpectContains(t, latestDeployment(b, "site").Message, test.want)
		b.WaitForResponse(8080, "working")
	}
}

func TestReplacementWaitsForAGracefulStop(t *testing.T) {
	testenv.SkipUnlessFull(t) // the shutdown must outlast Docker's default of 10 seconds
	b := newProject(t, `
name: queue
services:
  worker:
    image: $BUSYBOX
    command: [sh, -c, "trap 'sleep 12; echo saved >>/data/log; exit' USR1; echo started >>/data/log; sleep 86400 & wait"]
    stop_signal: SIGUSR1
    stop_grace_period: 90s
    volumes: ["data:/data"]
volumes: {data: {}}
`)
	b.Beckon("deploy")
	b.Beckon("app", "env", "set", "queue", "A=1")
	b.Beckon("app", "restart", "queue")
	expectEqual(t, "log", b.Exec("queue", "worker", "xargs </data/log"), "started saved started saved started")
}
