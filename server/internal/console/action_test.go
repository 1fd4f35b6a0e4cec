package console_test

import (
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakebuilder"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testcert"
	"github.com/beckon-fleet/beckon/server/internal/console"
)

const (
	publicKey   = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOu/CcNEkOOdvTPaQvbTZX2rpWEKzYSyDPlkN+3mSIH7 ana"
	shopCompose = `services:
  web: {image: "web:1", environment: {PASSWORD: hunter2-in-env}, volumes: ["data:/data"]}
volumes: {data: {}}
`
)

// TestEveryAction performs each action from its page and checks the effect. It
// first sends the same request with a read token and from another origin, and
// asks for its curl command. None of these may change anything.
func TestEveryAction(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		a := &actionTester{t: t, sim: sim, untested: console.ActionNames()}
		agents := startBuilders(sim, &a.builder, "web-1", "web-2")
		a.admin, a.reader = signIn(sim, sim.Token), signInWithScope(sim, "reader", api.ScopeRead)
		a.testNodes()
		a.testClusters()
		a.testReleases()
		a.testUpgrades()
		a.testApps()
		a.testBuilds()
		a.testImages()
		a.testGitCredentials()
		a.testIngress()
		a.testMesh()
		a.testDatabases()
		a.testVolumeBackups()
		a.testServerBackups()
		a.testCredentials()
		a.testSettings()
		a.testCommands(agents[1])
		a.testRecovery()
		if len(a.untested) > 0 {
			t.Errorf("untested actions: %v", a.untested)
		}
	})
}

type actionTester struct {
	t             *testing.T
	sim           *simfleet.Fleet
	admin, reader user
	untested      []string
	builder       fakebuilder.Builder
}

// do performs an action as the admin. It opens the dialog of the first button for the
// action on page, or uses the page's own form if there is no such button. It then sets
// the fields, given as name=value, and submits the form.
func (a *actionTester) do(page, action string, fields ...string) response {
	a.t.Helper()
	a.untested = slices.DeleteFunc(a.untested, func(name string) bool { return name == action })
	target, form := "/actions/"+action, a.admin.get(page).expect(http.StatusOK, "")
	if buttons := form.attributes("data-dialog", target+"?"); len(buttons) > 0 {
		form = a.admin.get(buttons[0]).expect(http.StatusOK, "")
		target = form.attributes("action", "/actions/")[0]
	} else if len(form.attributes("data-form", "")) == 0 {
		a.t.Fatalf("%s does not offer %s: %s", page, action, textOf(form.doc))
	}
	values := form.formValues()
	for _, field := range fields {
		name, value, _ := strings.Cut(field, "=")
		if !values.Has(name) {
			a.t.Fatalf("the form of %s has no field %q", action, name)
		}
		values.Set(name, value)
	}
	values.Set("confirmed", "")

	before := a.lastChange()
	a.reader.post(target, values).expect(http.StatusForbidden, "scope")
	a.admin.send(http.MethodPost, target, values, "Origin", origin+":8081").expect(http.StatusForbidden, "")
	values.Set("curl", "")
	curl := a.admin.post(target, values).expect(http.StatusOK, origin+"/api/v1/")
	if strings.Contains(curl.body, "s3cret") || strings.Contains(curl.body, "PRIVATE KEY") {
		a.t.Errorf("the curl command of %s contains a secret: %s", action, curl.body)
	}
	if a.lastChange() != before {
		a.t.Fatalf("a rejected request for %s made a change", action)
	}

	values.Del("curl")
	res := a.admin.post(target, values).expect(http.StatusOK, "")
	if audited := a.lastChange() != before; audited != (action != "app/plan") {
		a.t.Errorf("%s: audited = %t, want %t", action, audited, !audited)
	}
	return res
}

// lastChange returns the sequence number of the last successful audited request.
func (a *actionTester) lastChange() int64 {
	entries := simfleet.Must(a.sim, api.ListAudit, api.ListAuditRequest{NewestFirst: true}).Items
	return entries[slices.IndexFunc(entries, func(e api.AuditEntry) bool { return e.Outcome == api.AuditOK })].Seq
}

func (a *actionTester) expectText(page, want string) {
	a.t.Helper()
	a.admin.get(page).expect(http.StatusOK, want)
}

// firstLink returns the first link on page that starts with prefix.
func (a *actionTester) firstLink(page, prefix string) string {
	return a.admin.get(page).attributes("href", prefix)[0]
}

// waitForAgents advances the fake clock until queued commands have finished.
func waitForAgents() { time.Sleep(40 * time.Second) }

func (a *actionTester) testNodes() {
	a.do("/connect", "join-token/create", "name=spare").expect(http.StatusOK, "beckon-agent join")
	a.do("/tokens/join", "join-token/revoke")
	a.expectText("/nodes?status=pending", "No matches")

	_, joined := a.sim.JoinWithToken(api.CreateJoinTokenRequest{Name: "new", AllowMachineReuse: true}, agent.Config{})
	a.expectText("/", "1 node awaiting approval")
	a.do("/nodes", "node/approve", "code="+joined.ApprovalCode)
	a.do("/nodes/new/settings", "node/rename", "name=edge")
	const node, settings = "/nodes/edge", "/nodes/edge/settings"
	a.do(node, "node/label", "set=role=db, zone=1")
	a.do(node, "node/cordon")
	a.expectText(node, "Cordoned role=db zone=1")
	a.do(node, "node/drain")
	a.expectText(node, "Draining")
	a.do(node, "node/uncordon")
	a.expectText(node, "Cordon Drain")
	a.do(settings, "node/settings", "tier=0", "interval=60")
	a.do(settings, "node/settings", "level=debug")
	a.expectText(settings, "0: observe (read-only) Metrics interval 60 seconds Log level Debug")
	a.do(settings, "node/signed", "signed=true")
	a.expectText(settings, "TLS interception Allowed")
	a.do(settings, "node/revoke")
	a.expectText(settings, "edge Revoked")
	a.do(settings, "node/remove")
	a.admin.get(node).expect(http.StatusNotFound, "")
}

func (a *actionTester) testApps() {
	const app = "/apps/shop"
	definition := []string{"app=shop", "compose=" + shopCompose, "labels=site=a"}
	a.do("/deploy", "app/plan", definition...).expect(http.StatusOK, "Deploy to 2 nodes")
	a.do("/deploy", "app/deploy", definition...)
	a.do(app, "rollout/pause")
	a.expectText("/", "The rollout of shop is paused")
	a.do(app, "rollout/resume")
	waitForAgents()
	a.expectText(app, "2 of 2 instances ready on 2 nodes")

	a.do(app+"/edit", "app/plan").expect(http.StatusOK, "Service web Unchanged")
	a.do(app+"/edit", "app/deploy", "compose="+strings.Replace(shopCompose, "hunter2", "$NEW", 1), "variables=NEW=v2")
	a.expectText(app+"/edit", "v2-in-env")
	a.do(app, "rollout/cancel")
	a.expectText(app, "Rollout of revision 2 Canceled")
	a.do(app+"/revisions", "app/rollback")
	waitForAgents()
	a.expectText(app+"/revisions", "Revision 3 Rollback to revision 1 2 running")

	for _, step := range []struct{ action, state string }{{"stop", "Stopped"}, {"start", "Running"}} {
		a.do(app, "app/"+step.action)
		waitForAgents()
		a.expectText(app, "shop "+step.state)
	}
	a.do(app, "app/stop", "service=web", "node=web-1")
	waitForAgents()
	a.do(app, "app/start")
	a.do(app, "app/restart", "service=web", "node=web-2")
	waitForAgents()
	a.expectText(a.firstLink("/commands", "/commands/"), "Restart shop on web-2 View app Status Succeeded")
	a.do(app, "app/remove")
	waitForAgents()
	a.expectText("/apps", "No apps yet")
	a.do("/volumes?node=web-1", "volume/remove")
	waitForAgents()
	a.expectText("/volumes?node=web-1", "No matches")
}

func (a *actionTester) testIngress() {
	// The agent is stopped, so that it does not start a proxy.
	startNodes(a.sim, "proxy")[0].Stop()
	const node = "/nodes/proxy/ingress"
	a.expectText(node, "Ingress Disabled")
	cert, key := testcert.New(a.t, "Test CA", time.Now().Add(50*time.Hour), "*.site.test")
	want := api.IngressSettings{
		Enabled: true, HTTPAddress: ":81", HTTPSAddress: ":8443", RetryTimeoutS: 7, Image: "caddy:3",
		TrustedProxies: []string{"10.0.0.0/8", "::1/128"},
		ACMEEmail:      "ana@site.test", ACMEDirectory: "https://ca.test", ACMERoots: cert,
	}
	a.do(node, "node/ingress", "enabled=true", "http=:81", "https=:8443", "timeout=7", "image=caddy:3",
		"proxies=10.0.0.0/8, ::1/128", "email=ana@site.test", "directory=https://ca.test", "roots="+cert)
	a.do(node, "node/ingress") // must preserve every setting
	got := simfleet.Must(a.sim, api.GetNodeIngress, api.NodeRequest{Node: "proxy"}).Settings
	if !reflect.DeepEqual(got, want) {
		a.t.Errorf("ingress settings = %+v, want %+v", got, want)
	}
	a.expectText(node, "Ingress Waiting for the node")

	a.do("/certificates", "certificate/upload", "name=site", "certificate="+cert, "private_key="+key)
	a.expectText("/certificates", "site *.site.test Expires soon Expiry in 2 days Test CA")
	a.do("/certificates", "certificate/remove")
	a.expectText("/certificates", "No uploaded certificates")

	_, example, _ := strings.Cut(a.admin.get("/routes").expect(http.StatusOK, "No routes yet").body, "<pre>")
	example, _, _ = strings.Cut(example, "</pre>")
	definition := []string{"app=site", "node=proxy", "compose=" + example}
	a.do("/deploy", "app/plan", definition...).expect(http.StatusOK, "Adds route shop.example.com")
	a.do("/deploy", "app/deploy", definition...)
	for _, page := range []string{"/routes", "/apps/site", node} {
		a.admin.get(page).expect(http.StatusOK, "https://shop.example.com:8443").
			expect(http.StatusOK, "site web:80 Pending")
	}
	a.expectText("/apps/site", "Mean latency No data in this range")
	a.expectText("/routes?app=missing", "No matches")
	a.do(node, "route/sync")
	a.do("/routes", "route/sync", "node=proxy")
	a.expectText(a.firstLink("/commands", "/commands/"), "Sync routes on proxy")

	a.do("/nodes/proxy/settings", "node/remove", "force=true")
	a.do("/apps/site", "app/remove")
}

func (a *actionTester) testMesh() {
	// The agents are stopped, so that they do not start a proxy.
	for _, n := range startNodes(a.sim, "home", "vps") {
		n.Stop()
	}
	const home, vps = "/nodes/home/mesh", "/nodes/vps/mesh"
	a.expectText("/mesh", "No mesh nodes yet")
	a.expectText(home, "Mesh Disabled")
	a.do(home, "node/mesh", "role=member")
	a.expectText(home, "No gateway serves this node")
	a.expectText("/mesh", "The mesh has no gateway")

	a.do("/nodes/vps/ingress", "node/ingress", "enabled=true")
	a.do(vps, "node/mesh", "role=gateway", "labels=site=a", "endpoint=vps.test", "port=4500", "mtu=1400")
	a.admin.post("/actions/node/mesh?node=vps", url.Values{"role": {"gateway"}}).
		expect(http.StatusOK, "every current and future mesh node")
	a.do(vps, "node/mesh") // must preserve every setting
	want := api.MeshSettings{
		Enabled: true, Gateway: true, GatewayLabels: api.Labels{"site": "a"},
		Endpoint: "vps.test", ListenPort: 4500, MTU: 1400,
	}
	got := simfleet.Must(a.sim, api.GetNodeMesh, api.NodeRequest{Node: "vps"}).Settings
	if !reflect.DeepEqual(got, want) {
		a.t.Errorf("mesh settings = %+v, want %+v", got, want)
	}
	a.expectText(vps, "UDP port 4500 must be open")
	a.expectText("/mesh", "may still have a peer that was removed: home, vps")
	a.expectText("/mesh/tunnels?node=home", "vps home to vps")
	a.expectText("/mesh/tunnels?state=connected", "No matches")
	a.expectText("/mesh/tunnels?node=missing", "No matches")

	a.admin.post("/actions/mesh/range", url.Values{"cidr": {"10.240.0.0/20"}}).expect(http.StatusOK, "Move 2 nodes")
	a.expectText("/mesh", "Address range "+api.DefaultMeshCIDR)
	a.do("/mesh", "mesh/range", "cidr=10.240.0.0/20")
	a.expectText(home, "Address 10.240.0.")

	a.do(vps, "node/mesh", "role=disabled")
	a.expectText(vps, "Mesh Disabling")
	for _, name := range []string{"home", "vps"} {
		a.do("/nodes/"+name+"/settings", "node/remove", "force=true")
	}
}

func (a *actionTester) testCredentials() {
	const secret = "/secrets/db"
	a.do("/secrets", "secret/set", "secret=db", "key=KEY", "value= s3cret\r\n")
	a.expectText(secret, "KEY 8 B")
	a.do(secret, "secret/access", "apps=shop, blog", "nodes=web-1")
	a.do(secret, "secret/access", "apps=")
	a.expectText(secret, "Any app Used by No app Assigned nodes web-1")
	a.do(secret, "secret/set", "key=OTHER", "value=s3cret")
	a.do(secret, "secret/unset")
	a.expectText(secret, "Changed in OTHER")
	a.do(secret, "secret/remove")
	a.expectText("/secrets", "No secrets yet")

	a.do("/access", "access/grant", "user=deploy", "key="+publicKey, "all=true")
	a.expectText("/access", "deploy All nodes in 8 hours")
	a.do("/access", "access/revoke")
	a.expectText("/access", "No active grants")

	words := strings.Fields(textOf(a.do("/tokens", "token/create", "name=ci", "scope=deploy").doc))
	token := words[slices.IndexFunc(words, func(w string) bool { return strings.HasPrefix(w, "bkn_op_") })]
	steps := []struct{ page, action string }{{"/tokens/sessions", "session/revoke"}, {"/tokens", "token/revoke"}}
	for _, step := range steps {
		ci := signIn(a.sim, token)
		ci.get("/apps").expect(http.StatusOK, "ci Deploy scope")
		a.do(step.page, step.action)
		ci.get("/apps").expect(http.StatusOK, "Sign in Operator token")
	}
}

func (a *actionTester) testSettings() {
	a.do("/settings", "settings/edit", "level=warn")
	a.expectText("/settings", "Log level Warn")
	a.do("/settings", "registry/login", "host=example.test", "username=ana", "password=s3cret")
	a.expectText("/settings", "example.test ana Not verified")
	a.do("/settings", "registry/logout")
	a.expectText("/settings", "No registry logins")

	const alerts = "/alerts/settings"
	a.do(alerts, "alert-rule/edit", "enabled=", "delay=77")
	a.expectText(alerts, "Disabled After 77 seconds")
	a.do(alerts, "alert-channel/add", "name=ops", "url=generic://127.0.0.1:1/s3cret")
	a.do(alerts, "alert-channel/test").expect(http.StatusOK, "refused")
	a.expectText(alerts, "ops webhook Failed")
	a.expectText("/", "Notifications to ops are failing")
	a.do(alerts, "alert-channel/remove")
	a.expectText(alerts, "No channels yet")
}

func (a *actionTester) testCommands(web2 *simfleet.Agent) {
	a.do("/nodes/web-2/diagnostics", "node/diagnose")
	time.Sleep(2 * time.Second)
	web2.Stop()
	waitForAgents()
	command := a.firstLink("/commands?state=acked", "/commands/")
	a.expectText(command, "Waiting for web-2 (offline since")
	a.expectText("/nodes?status=offline", "% (stale)")
	a.do(command, "command/abandon", "reason=powered off")
	a.expectText(command, "Abandoned powered off")

	a.do("/commands", "command/send", "node=web-2")
	command = a.firstLink("/commands", "/commands/")
	a.do(command, "command/cancel")
	a.expectText(command, "The command never ran")
	if got := a.firstLink("/events?node=web-2", "/commands/"); got != command {
		a.t.Errorf("the newest command event links to %s, want %s", got, command)
	}

	a.do("/batches", "batch/create", "labels=site=a", "parallel=1")
}

func (a *actionTester) testRecovery() {
	cluster := joinCluster(a.sim, "restored", true)
	backup := a.sim.Backup()
	a.sim.Deploy("blog", "web:1")
	a.sim.Deploy("wiki", "web:1")
	waitForAgents()
	a.sim.Restore(backup)
	waitForAgents()
	a.admin, a.reader = signIn(a.sim, a.sim.Token), signInWithScope(a.sim, "reader-2", api.ScopeRead)
	a.expectText("/", "paused after a restore")
	a.expectText("/recovery", "collection will resume at tier 2")
	simfleet.Must(a.sim, api.DeleteNode, api.DeleteNodeRequest{Node: cluster.ID})

	batch := a.firstLink("/batches", "/batches/")
	a.do(batch, "batch/resume")
	a.do(batch, "batch/cancel")
	a.expectText(batch, "Batch Canceled")

	a.do("/recovery", "orphan/adopt")
	a.do("/recovery", "orphan/remove")
	waitForAgents()
	a.expectText("/recovery", "No orphans")
	a.do("/recovery", "fleet/resume")
	a.expectText("/", "Needs attention 1 node offline")
	a.expectText("/", "pod in a Kubernetes cluster")
}

func TestBulkActions(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		startNodes(sim, "web-1", "web-2")
		admin := signIn(sim, sim.Token)
		admin.post("/actions/app/deploy", url.Values{"app": {"shop"}, "compose": {shopCompose}, "labels": {"site=a"}})
		waitForAgents()

		admin.post("/actions/node/label?node=web-1&node=web-2", url.Values{"unset": {"site"}}).
			expect(http.StatusOK, "Remove: shop on web-1").expect(http.StatusOK, "Remove: shop on web-2")
		if labels := sim.Node("web-1").Labels; labels["site"] != "a" {
			t.Errorf("labels before confirmation = %v, want site=a", labels)
		}

		const revoke = "/actions/node/revoke?node=web-1&node=missing&node=web-2"
		admin.get(revoke).expect(http.StatusOK, "Revoke web-1, missing, web-2?")
		admin.post(revoke, nil).expect(http.StatusNotFound, "2 succeeded and 1 failed: missing:")
		admin.get("/nodes").expect(http.StatusOK, "No nodes yet")
	})
}

func TestEditorDoesNotOverwriteOtherDeploys(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		startNodes(sim, "web-1")
		sim.DeployDefinition("shop", api.AppDefinition{Compose: shopCompose})
		waitForAgents()
		admin := signIn(sim, sim.Token)
		edit := admin.get("/apps/shop/edit").formValues()
		edit.Set("compose", strings.Replace(shopCompose, "hunter2", "new", 1))
		admin.post("/actions/app/plan", edit).expect(http.StatusOK, "new-in-env")

		sim.Deploy("shop", "web:2")
		admin.post("/actions/app/deploy", edit).expect(http.StatusConflict, "changed from revision 1 to 2")
		admin.post("/actions/app/deploy", url.Values{"app": {"shop"}, "compose": {shopCompose}}).
			expect(http.StatusConflict, "already exists")
		admin.get("/apps/shop/edit").expect(http.StatusOK, "web:2")
	})
}

func TestNodeDialogsSurviveNameReuse(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		startNodes(sim, "web-1", "web-2")
		admin, id := signIn(sim, sim.Token), sim.Node("web-1").ID
		for _, tab := range []string{"", "/ingress", "/mesh", "/diagnostics", "/settings"} {
			for _, target := range admin.get("/nodes/web-1"+tab).attributes("data-dialog", "") {
				if !strings.Contains(target, id) {
					t.Errorf("%s does not identify the node by ID", target)
				}
			}
		}
		if got := admin.get("/nodes?q=web-1").attributes("value", id); len(got) != 1 {
			t.Errorf("row selection = %q, want %s", got, id)
		}

		cordon := admin.get("/nodes/web-1").attributes("data-dialog", "/actions/node/cordon")[0]
		admin.get(cordon).expect(http.StatusOK, "Cordon web-1?")
		simfleet.Must(sim, api.UpdateNode, api.UpdateNodeRequest{Node: "web-1", Name: "old"})
		simfleet.Must(sim, api.UpdateNode, api.UpdateNodeRequest{Node: "web-2", Name: "web-1"})
		admin.post(cordon, nil).expect(http.StatusOK, "Cordoned web-1")
		if got := sim.Node("old").Availability; got != api.Cordoned {
			t.Errorf("availability of the original node = %s, want cordoned", got)
		}
	})
}

func TestNoRollbackToTheRunningRevision(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		startNodes(sim, "web-1")
		admin := signIn(sim, sim.Token)
		const broken = `{image: missing, pull_policy: never}`
		for i, step := range []struct {
			service string
			buttons int
		}{{`{image: "web:1"}`, 0}, {broken, 0}, {`{image: "web:2"}`, 1}} {
			sim.DeployDefinition("shop", api.AppDefinition{Compose: "services: {web: " + step.service + "}"})
			waitForAgents()
			for _, page := range []string{"/apps/shop", "/apps/shop/revisions", "/rollouts/shop"} {
				got := admin.get(page).expect(http.StatusOK, "").attributes("data-dialog", "/actions/app/rollback")
				if len(got) != step.buttons {
					t.Errorf("at revision %d, %s offers %v, want %d rollbacks", i+1, page, got, step.buttons)
				}
			}
		}
	})
}
