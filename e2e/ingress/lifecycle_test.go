package ingress

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestServesWithoutAgentAndServer(t *testing.T) {
	for _, mode := range []string{"binary", "image"} {
		t.Run(mode, func(t *testing.T) {
			f := newFixtureWithoutIngress(t)
			if mode == "image" {
				must(t, os.Remove(filepath.Join(f.PathDir, "caddy")))
				caddy := filepath.Join(f.Dir, "caddy") // with the same capability as in the official image
				f.RunOnNode(fmt.Sprintf("cp %s %s && /sbin/setcap cap_net_bind_service=+ep %[2]s",
					testbed.IngressTool(t, "caddy"), caddy))
				f.Engine.Import(engine.Image{
					Name: api.DefaultCaddyImage, Binaries: map[string]string{"caddy": caddy},
				})
			}
			f.enableIngress("--ingress-http", ":800", "--ingress-https", ":8443")
			f.deploy("shop", "VERSION=1", shopRoutes)
			const url = "https://shop.internal:8443/"
			f.waitForResponse(url, "200 1 ")
			f.wantResponse("http://shop.internal:800", "308 "+url)
			if uid := f.RunOnNode("stat -c %u /proc/$(pidof caddy)"); uid == "0" {
				t.Error("Caddy runs as root")
			}
			if got := f.RunOnNode("ss -Hltunp | grep -c caddy"); got != "2" {
				t.Errorf("Caddy listens on %s ports, want only HTTP and HTTPS", got)
			}
			f.RunOnNode("! setpriv --reuid 65534 --regid 65534 --clear-groups ls /run/beckon-*-ingress/caddy.json")

			f.Server.Stop()
			f.Node.Process.Kill()
			f.wantResponse(url, "200 1 ")
			f.RunOnNode("pid=$(pidof caddy); kill -9 $pid; while [ -e /proc/$pid ]; do sleep 0.1; done")
			f.waitForResponse(url, "200 1 ")

			f.Engine.Kill()
			f.Engine.Start()
			f.Node.StartNoWait()
			f.waitForResponse(url, "200 1 ") // with the same internal CA

			f.Server.Start("")
			f.waitForCondition(api.IngressServing)
			f.Beckon("node", "set", "node-1", "--ingress=false")
			f.waitForResponse(url, ".*refused")
			f.Beckon("node", "set", "node-1", "--ingress")
			f.waitForResponse(url, "200 1 ")

			testfleet.Must(f.Server, api.RevokeNode, api.RevokeNodeRequest{Node: "node-1"})
			_, err := f.Node.Process.Wait(wait.Timeout)
			must(t, err)
			f.wantResponse(url, ".*refused")
			f.RunOnNode(fmt.Sprintf(
				"! ls -d /run/beckon-*-ingress %[1]s-ingress %[1]s/routes.json | grep .", f.Node.State))
		})
	}
}

func TestSwappedContainerIPsDoNotMisrouteRequests(t *testing.T) {
	f := newFixtureWithoutIngress(t)
	f.enableIngress("--ingress-retry-timeout", "1s")
	f.deploy("a", "VERSION=a", plainRoute("a.test"), "network_mode: bridge")
	f.deploy("b", "VERSION=b", plainRoute("b.test"), "network_mode: bridge")
	a, b := f.Container("a", "web"), f.Container("b", "web")
	address := func(id string) string {
		return f.Engine.Docker("inspect", "--format", "{{.NetworkSettings.Networks.bridge.IPAddress}}", id)
	}
	old := address(a)

	f.Node.Process.Kill()
	f.Engine.Docker("stop", a, b)
	f.Engine.Docker("start", b, a)
	if got := address(b); got != old {
		t.Fatalf("address of b = %s, want the old address of a, %s", got, old)
	}
	f.wantResponse("http://a.test", "503")
	f.wantResponse("http://b.test", "503")
	f.Node.Start("")
	f.waitForResponse("http://a.test", "200 a ")
	f.waitForResponse("http://b.test", "200 b ")

	// A running container is disconnected from its network and connected to another.
	f.Engine.Docker("network", "disconnect", "bridge", a)
	f.waitForRoute("a.test", func(r api.RouteSummary, _ api.CertificateStatus) bool {
		return r.State == api.RouteUnavailable && strings.Contains(r.Message, "cannot reach")
	})
	f.Engine.Docker("network", "create", "other")
	f.Engine.Docker("network", "connect", "other", a)
	f.waitForResponse("http://a.test", "200 a ")
}

func TestIngressFailuresReportCauseAndFix(t *testing.T) {
	f := newFixtureWithoutIngress(t)
	caddy := filepath.Join(f.PathDir, "caddy")
	must(t, os.Rename(caddy, caddy+".new"))
	must(t, os.WriteFile(caddy, []byte("#!/bin/sh\necho 2.6.2\n"), 0o755))
	f.BeckonFails("install Caddy 2.11", "node", "set", "node-1", "--ingress", "--ingress-image", "127.0.0.1:1/caddy")
	f.waitForCondition(api.IngressCaddyTooOld)

	f.Engine.Import(engine.Image{Name: "example.test/caddy:old", Binaries: map[string]string{"caddy": caddy}})
	f.BeckonFails("caddy:old is too old", "node", "set", "node-1", "--ingress-image", "example.test/caddy:old")

	occupant := f.StartOnNode("PORT=80 exec " + filepath.Join(f.Dir, "echo", "echoapp"))
	f.transport = f.Transport()
	f.waitForResponse("http://any.test", "200")
	must(t, os.Rename(caddy+".new", caddy))
	f.BeckonFails("port 80 is already in use", "route", "sync")
	f.waitForCondition(api.IngressPortInUse)
	out := f.Beckon("deploy", "-f", f.writeCompose("shop", "VERSION=1", shopRoutes))
	if !strings.Contains(out, "port 80") {
		t.Errorf("deploy did not warn about the port:\n%s", out)
	}
	occupant.Kill()
	f.waitForCondition(api.IngressServing)
	f.enableIngress()
	f.wantResponse("http://shop.test", "200 1 ")

	f.BeckonFails("belong to the node", "node", "set", "node-1", "--ingress-https", "192.0.2.1:8443")
	f.waitForCondition(api.IngressConfigRejected)
	f.BeckonFails("cannot change routes", "deploy", "-f",
		f.writeCompose("shop", "VERSION=2, PORT=9090", "{host: shop.test, port: 9090, tls: none}"))
	for range 20 {
		f.wantResponse("http://shop.test", "200 1 ")
	}
	f.enableIngress("--ingress-https", ":443")
	f.deploy("blog", "VERSION=blog", plainRoute("blog.test"))
	for range 20 { // the rejected configuration left no listener behind
		f.wantResponse("http://blog.test", "200 blog ")
	}

	f.Beckon("node", "set", "node-1", "--tier", "2")
	f.waitForCondition(api.IngressTierTooLow)
	f.wantResponse("http://shop.test", ".*refused")
}

func TestRestoreLeavesRoutesAloneUntilResume(t *testing.T) {
	f := newFixtureWithoutIngress(t)
	f.Beckon("backup", "--data", f.Server.DataDir, "before.backup")
	f.enableIngress()
	f.deploy("shop", "VERSION=1", shopRoutes)
	f.Server.Stop()
	f.Beckon("restore", "--data", f.Server.DataDir, "--replace", "before.backup")
	f.Server.Start("")
	f.waitForOutput("(?i)ingress", "fleet", "diff")
	f.wantResponse("http://shop.test", "200 1 ")

	// The restored server has no record of the app, but the node keeps its routes.
	testfleet.Must(f.Server, api.PutNodeIngress, api.PutNodeIngressRequest{
		Node: "node-1", IngressSettings: api.IngressSettings{Enabled: true, HTTPAddress: ":8000"},
	})
	f.BeckonFails("paused", "route", "sync", "node-1")
	f.wantResponse("http://shop.test", "200 1 ")
	f.Beckon("fleet", "resume")
	f.waitForResponse("http://shop.test:8000", "200 1 ")
}
