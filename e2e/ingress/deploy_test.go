package ingress

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestDeploysDropNoRequests(t *testing.T) {
	f := newFixture(t)
	f.deploy("shop", "VERSION=0", shopRoutes)
	finish := f.startLoad()
	for i := 1; i <= 20; i++ {
		f.deploy("shop", fmt.Sprint("VERSION=", i), shopRoutes, fmt.Sprintf("deploy: {replicas: %d}", 1+i%3))
		f.wantResponse("http://shop.test", fmt.Sprintf("200 %d ", i))
		if i%4 == 0 {
			f.Beckon("app", "rollback", "shop")
			f.wantResponse("http://shop.test", fmt.Sprintf("200 %d ", i-1))
		}
		if i == 10 {
			f.BeckonFails("status 500", "deploy", "-f", f.writeCompose("shop", "BROKEN=1", shopRoutes))
			f.wantResponse("http://shop.test", "200 10 ")
		}
	}
	if got := finish().Versions; len(got) != 21 {
		t.Errorf("responses by version = %v, want 21 versions", got)
	}
}

func TestAgentKillsDropNoRequests(t *testing.T) {
	f := newFixture(t)
	f.deploy("shop", "VERSION=first", shopRoutes)
	finish := f.startLoad()
	deployAndCrash := func(point, env string) error {
		f.Node.CrashAt(point)
		file, done := f.writeCompose("shop", env, shopRoutes), make(chan error, 1)
		go func() {
			out, err := f.TryBeckon("deploy", "-f", file)
			if err != nil {
				err = errors.New(out)
			}
			done <- err
		}()
		if _, err := f.Node.Process.Wait(wait.Timeout); err != nil {
			t.Fatalf("the agent did not reach %q: %v", point, err)
		}
		f.wantResponse("http://shop.test", "200")
		f.Node.Start("")
		return <-done
	}
	for i, point := range append(repofile.CrashPoints(t, "agent/internal/ingress"),
		"deploy prepared", "deploy begun", "before instance create", "after instance create", "before instance start",
		"after instance start", "deploy ready", "deploy committed", "before instance remove", "after instance remove",
		"deploy retired", "app cleanup",
	) {
		if err := deployAndCrash(point, fmt.Sprint("VERSION=", i)); err != nil {
			t.Fatalf("deploy with a crash at %q: %v", point, err)
		}
		f.wantResponse("http://shop.test", fmt.Sprintf("200 %d %s", i, f.Container("shop", "web")))
	}
	for _, point := range []string{"deploy failed", "deploy reverted", "deploy restored"} {
		if err := deployAndCrash(point, "PORT=invalid"); err == nil {
			t.Errorf("a broken deploy with a crash at %q succeeded", point)
		}
	}
	finish()
}

func TestRequestsWaitDuringStopFirstDeploy(t *testing.T) {
	f := newFixture(t)
	f.deploy("shop", "VERSION=1", shopRoutes, "volumes: [/data]")
	finish := f.startLoad()
	f.deploy("shop", "VERSION=2", shopRoutes, "volumes: [/data]")
	f.Beckon("app", "restart", "shop")
	if r := finish(); r.Delayed == 0 || r.Versions["2"] == 0 {
		t.Errorf("result = %+v, want delayed requests and responses from version 2", r)
	}
	f.Beckon("app", "stop", "shop")
	f.wantResponse("http://shop.test", "503")
	f.waitForRoute(plainHost, func(r api.RouteSummary, _ api.CertificateStatus) bool {
		return r.State == api.RouteUnavailable && strings.Contains(r.Message, "stopped")
	})
	f.Beckon("app", "start", "shop")
	f.wantResponse("http://shop.test", "200 2 ")
}

func TestProcessDeploysDropNoRequests(t *testing.T) {
	f := newFixture(t)
	deploy := func(version int) {
		f.Beckon("app", "push", "shop", "echo", "--command", "./echoapp", "--node", "node-1",
			"--route", "http://"+plainHost, "--route", tlsHost, "--env", fmt.Sprint("VERSION=", version))
		f.Beckon("deploy", "shop")
		f.wantResponse("http://shop.test", fmt.Sprintf("200 %d ", version))
	}
	deploy(0)
	finish := f.startLoad()
	for i := 1; i <= 3; i++ {
		deploy(i)
	}
	before := f.RunOnNode("pidof echoapp")
	f.Beckon("deploy", "shop")
	if after := f.RunOnNode("pidof echoapp"); after != before {
		t.Errorf("PID after deploying no change = %s, want %s", after, before)
	}
	finish()
}

func TestOnlyHealthyReplicasReceiveRequests(t *testing.T) {
	f := newFixture(t)
	f.deploy("shop", "VERSION=1", shopRoutes, "deploy: {replicas: 3}")
	ids := f.Containers("shop", "web")
	waitForBalance := func(ids []string) {
		t.Helper()
		wait.For(t, "even load", func() error {
			var responses strings.Builder
			for range 12 {
				responses.WriteString(f.get("http://shop.test"))
			}
			for _, id := range ids {
				if strings.Count(responses.String(), id) != 12/len(ids) {
					return fmt.Errorf("responses = %q, want an equal share from %v", &responses, ids)
				}
			}
			return nil
		})
	}
	waitForBalance(ids)
	f.Engine.Docker("exec", ids[0], "touch", "/tmp/broken")
	waitForBalance(ids[1:])
	f.Engine.Docker("exec", ids[0], "rm", "/tmp/broken")
	waitForBalance(ids)

	f.Node.Process.Kill()
	f.Engine.Docker("rm", "--force", ids[0])
	for range 6 {
		f.wantResponse("http://shop.test", "200")
	}
}

func TestStreamsSurviveChangesToOtherApps(t *testing.T) {
	f := newFixture(t)
	f.deploy("chat", "", plainRoute("chat.test"))
	open := func(path string, header http.Header) io.ReadCloser {
		req, err := http.NewRequest(http.MethodGet, "http://chat.test"+path, nil)
		must(t, err)
		req.Header = header
		res, err := f.Transport().RoundTrip(req)
		must(t, err)
		t.Cleanup(func() { res.Body.Close() })
		return res.Body
	}
	socket := open("/socket", http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}).(io.ReadWriter)
	events := open("/events", http.Header{})

	f.deploy("shop", "VERSION=1", shopRoutes)
	f.deploy("shop", "VERSION=2", shopRoutes)
	f.Beckon("app", "remove", "shop")
	f.waitForResponse("http://shop.test", "404")

	fmt.Fprintln(socket, "ping")
	if got, err := bufio.NewReader(socket).ReadString('\n'); got != "ping\n" {
		t.Errorf("WebSocket echo = %q, %v; want ping", got, err)
	}
	lines := bufio.NewScanner(events)
	for now := fmt.Sprint("data: ", time.Now().UnixNano()); lines.Text() < now; {
		if !lines.Scan() {
			t.Fatalf("the event stream was closed: %v", lines.Err())
		}
	}

	// Open streams delay a deploy of their own app only until the drain timeout.
	file := f.writeCompose("chat", "VERSION=2", plainRoute("chat.test"))
	f.Edit(file, "ready_timeout: 15s", "drain_timeout: 1s")
	f.Beckon("deploy", "-f", file)
	f.waitForOutput("after 1s with requests or streams still open: 2", "event", "list")
}
