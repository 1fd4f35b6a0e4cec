package console

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/browser"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

const shopImage = "shop:1"

// newFleetWithShopApp returns a browser that is not signed in, and a fleet that
// has run the app "shop" for ten minutes on web-1 and web-2. web-3 went offline
// after it acknowledged a command to restart the app.
func newFleetWithShopApp(t *testing.T) (*fleet, *browser.Browser) {
	testenv.SkipUnlessFull(t)
	f := newFleet(t, 10*time.Minute, func(f *fleet) {
		for _, name := range []string{"web-1", "web-2", "web-3"} {
			f.add(machine{name: name, site: "berlin", role: "web", cores: 2, cpu: 0.5, memory: 0.5, disk: 0.5})
		}
		f.waitForUsage()
		f.deploy("shop", "web", `services: {web: {image: "`+shopImage+`"}}`)
		f.powerOffDuringRestart("web-3", "shop")
	})
	return f, browser.New(t, serveOnLoopback(t, f.Fleet))
}

// openConsoleWithShopApp is like newFleetWithShopApp, but opens path as an
// administrator.
func openConsoleWithShopApp(t *testing.T, path string) (*fleet, *browser.Browser) {
	f, b := newFleetWithShopApp(t)
	b.Open(path)
	signIn(b, f.Token)
	return f, b
}

func TestLogsOfSeveralNodesAreMerged(t *testing.T) {
	f, b := openConsoleWithShopApp(t, "/")
	for i, node := range []string{"web-1", "web-2", "web-1", "web-2"} {
		f.machines[node].docker.Print(shopImage, fmt.Sprint("step", i))
		time.Sleep(2 * time.Millisecond) // the page compares whole milliseconds
	}
	b.Open("/apps/shop/logs")
	const lines = `$$("#log-lines span", "step").map((el) => el.textContent)`
	b.Until(lines + ".length === 4")
	if got, want := browser.Eval[string](b, lines+".join()"), "step0,step1,step2,step3"; got != want {
		t.Errorf("log lines = %s, want %s", got, want)
	}
}

func TestRevokingTokenClosesStreams(t *testing.T) {
	f, b := newFleetWithShopApp(t)
	token := simfleet.Must(f.Fleet, api.CreateOperatorToken,
		api.CreateOperatorTokenRequest{Name: "guest", Scope: api.ScopeRead})
	b.Open("/apps/shop/logs")
	signIn(b, token.Token)
	f.machines["web-1"].docker.Print(shopImage, "before revocation")
	b.WaitForText("#log-lines", "before revocation")

	b.Allow("status of 401", "/logs/stream")
	simfleet.Must(f.Fleet, api.RevokeOperatorToken, api.RevokeOperatorTokenRequest{Token: token.ID})
	b.WaitForText("#connection-banner a", "Sign in again")
	b.WaitForText("#log-lines", "signed out")
	f.machines["web-1"].docker.Print(shopImage, "after revocation")
	b.Click("Resume")
	b.Until(`$$("#log-lines > *", "signed out").length === 2`)
	if text := b.WaitForText("#log-lines", ""); strings.Contains(text, "after revocation") {
		t.Errorf("a revoked token received a log line:\n%s", text)
	}

	b.Click("Sign in again")
	signIn(b, f.Token)
	b.WaitForText("#log-lines", "after revocation")
}

func TestLostConnectionIsShownAndRecovers(t *testing.T) {
	f, b := openConsoleWithShopApp(t, "/apps/shop/logs")
	f.machines["web-1"].docker.Print(shopImage, "before the outage")
	b.WaitForText("#log-lines", "before the outage")

	b.Allow("Failed to load resource")
	f.StopServer()
	b.WaitForText("#connection-banner", "Live connection lost")
	b.WaitForText("#connection", "Not live")
	b.WaitForText("#log-status", "Connection lost")
	f.machines["web-1"].docker.Print(shopImage, "during the outage")

	f.StartServer()
	waitUntilLive(b)
	b.Until(`$$("#connection-banner").length === 0`)
	if text := b.WaitForText("#log-lines", "during the outage"); strings.Count(text, "the outage") != 2 {
		t.Errorf("logs after reconnecting:\n%s\nwant each line once", text)
	}
}

func TestLiveUpdatesPreserveInput(t *testing.T) {
	f, b := openConsoleWithShopApp(t, "/nodes")
	updateAndCheckInput := func(req api.UpdateNodeRequest, text string) {
		t.Helper()
		const state = `JSON.stringify([scrollY, document.activeElement.outerHTML, document.activeElement.value,
			document.activeElement.selectionStart, $$("[data-select]:checked").map((box) => box.value)])`
		before := browser.Eval[string](b, state)
		simfleet.Must(f.Fleet, api.UpdateNode, req)
		b.WaitForText("main", text)
		if after := browser.Eval[string](b, state); after != before {
			t.Errorf("state after showing %s = %.300s, want %.300s", text, after, before)
		}
	}
	relabel := func(site string) {
		t.Helper()
		updateAndCheckInput(api.UpdateNodeRequest{Node: "web-1", SetLabels: api.Labels{"site": site}}, site)
	}

	selectNodes(b, "web-2")
	updateAndCheckInput(api.UpdateNodeRequest{Node: "web-1", Name: "web-9"}, "web-9") // reorders the rows
	updateAndCheckInput(api.UpdateNodeRequest{Node: "web-9", Name: "web-1"}, "web-1")

	b.ClickOn("[name=q]")
	b.Type("unfinished" + browser.ArrowLeft)
	relabel("lisbon")

	b.Click("Edit labels")
	b.Fill("#dialog [name=set]", "rack=")
	relabel("madrid")

	b.Open("/nodes/web-1")
	b.ClickOn("figure:last-of-type [data-chart]")
	b.Until("scrollY > 0")
	relabel("vienna")
}

func TestCommandOnOfflineNodeIsWaiting(t *testing.T) {
	f, b := openConsoleWithShopApp(t, "/commands")
	b.WaitForText("td", "Waiting for web-3 (offline since ")
	b.Click("Restart shop")
	b.WaitForText("h1", "Restart")
	b.WaitForText("main", "Waiting for web-3 (offline since ")

	f.powerOn("web-3")
	b.WaitForText(".status", "Succeeded")
	b.Until(`$$("main", "Waiting for").length === 0`)
}
