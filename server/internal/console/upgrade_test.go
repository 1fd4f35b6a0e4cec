package console_test

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/url"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakeupgrade"
	"github.com/beckon-fleet/beckon/e2e/harness/releasetest"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

const uploadURL = "/actions/release/upload"

// uploadBinary sends an agent binary as the console's JavaScript does.
func (u user) uploadBinary(query string, binary []byte, headers ...string) response {
	u.t.Helper()
	headers = append(headers, "Content-Type", "application/octet-stream")
	return u.sendBody(http.MethodPost, uploadURL+query, string(binary), headers...)
}

// startUpgradableNode starts an agent of version 1.0.0 that has the label site=edge.
func startUpgradableNode(sim *simfleet.Fleet, name string) (*fakeupgrade.Node, *simfleet.Agent) {
	cfg, _ := sim.JoinWithToken(api.CreateJoinTokenRequest{
		Name: name, Labels: api.Labels{"site": "edge"}, AutoApprove: true, AllowMachineReuse: true,
	}, agent.Config{})
	node, wrap := new(fakeupgrade.Node), cfg.WrapTransport
	cfg.Version = "1.0.0"
	cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper { return node.Wrap(wrap(next)) }
	running := sim.StartAgent(cfg)
	time.Sleep(5 * time.Second)
	return node, running
}

func (a *actionTester) testReleases() {
	const ok = http.StatusOK
	a.expectText("/upgrades", "No releases yet")
	a.admin.get("/actions/node/upgrade?node=web-1").expect(http.StatusNotFound, "no agent release")

	a.untested = slices.DeleteFunc(a.untested, func(name string) bool { return name == "release/upload" })
	dialog := a.admin.get("/upgrades").attributes("data-dialog", uploadURL)[0]
	a.admin.get(dialog).expect(ok, "Upload an agent binary")
	binary := releasetest.Binary("1.1.0", runtime.GOARCH)
	a.reader.uploadBinary("", binary).expect(http.StatusForbidden, "scope")
	a.admin.uploadBinary("", binary, "Origin", origin+":8081").expect(http.StatusForbidden, "")
	a.admin.uploadBinary("", []byte("#!/bin/sh")).expect(api.Invalid.Status(), "")
	a.admin.post(uploadURL, url.Values{"curl": {""}, "version": {"1.1.0"}}).
		expect(ok, origin+"/api/v1/releases?version=1.1.0").expect(ok, "--data-binary")
	a.expectText("/upgrades", "No releases yet")

	a.admin.uploadBinary("", binary).expect(ok, "Added linux/"+runtime.GOARCH+" to release 1.1.0")
	a.admin.uploadBinary("", binary).expect(ok, "Release 1.1.0 already has")
	a.expectText("/upgrades", fmt.Sprintf("linux/%s sha256:%.6x", runtime.GOARCH, sha256.Sum256(binary)))
	a.do("/connect", "join-token/create").expect(ok, "sha256sum").expect(ok, "beckon-agent join")

	largerThanAnyForm := append(releasetest.Binary("", "riscv64"), make([]byte, 3*api.MaxBody)...)
	a.admin.uploadBinary("?version=0.9.0", largerThanAnyForm).expect(ok, "Added linux/riscv64 to release 0.9.0")
	a.do("/upgrades", "release/remove").expect(ok, "Removed release 0.9.0")
	if page := a.admin.get("/upgrades"); strings.Contains(page.body, "0.9.0") {
		a.t.Errorf("the removed release is still listed: %s", textOf(page.doc))
	}
}

func (a *actionTester) testUpgrades() {
	const ok, start = http.StatusOK, "/actions/upgrade/start"
	edge1, agent1 := startUpgradableNode(a.sim, "edge-1")
	edge2, agent2 := startUpgradableNode(a.sim, "edge-2")

	a.expectText("/nodes/web-1", "Cannot be upgraded remotely")
	a.expectText("/nodes?q=web-1", "No remote upgrades")
	a.admin.post(start, url.Values{"version": {"1.1.0"}}).
		expect(ok, "Nothing has changed yet").expect(ok, "Upgrade to 1.1.0: 2 nodes Skip web-1, web-2:")
	a.admin.post("/actions/node/upgrade?node=edge-1&node=web-1", url.Values{"version": {"1.1.0"}}).
		expect(ok, "Upgrade to 1.1.0: 1 node Skip web-1:")
	a.admin.post("/actions/node/upgrade", url.Values{"version": {"1.1.0"}}).expect(api.Invalid.Status(), "required")
	a.expectText("/upgrades", "No upgrades yet")

	a.do("/upgrades", "upgrade/start", "labels=site=edge", "parallel=1", "failures=2", "healthy=1")
	rollout := a.firstLink("/upgrades", "/rollouts/")
	a.expectText(rollout, "Rollout of agent 1.1.0 In batches of 1; pause after 2 failures")
	upgrade := edge1.Next(a.t)
	upgrade.Report(api.UpgradeDownloading, "")
	a.expectText("/nodes", "1.0.0 Upgrading to 1.1.0")
	upgrade.Report(api.UpgradeRolledBack, "exit status 3")
	waitForAgents()
	a.admin.get("/nodes/edge-1").expect(ok, "Upgrade to 1.1.0 rolled back").expect(ok, "exit status 3")
	a.admin.get(rollout).expect(ok, "Upgrade to 1.1.0 Paused").expect(ok, "exit status 3")
	a.expectText("/", "of agent 1.1.0")
	for _, page := range []string{"/", "/events", rollout} {
		links := a.admin.get(page).attributes("href", "/")
		if !slices.Contains(links, rollout) || slices.Contains(links, "/apps/") {
			a.t.Errorf("%s links to %v, want %s and no unnamed app", page, links, rollout)
		}
	}
	deployer := signInWithScope(a.sim, "deployer", api.ScopeDeploy)
	got := deployer.get(rollout).attributes("data-dialog", "")
	if len(got) != 1 || !strings.HasPrefix(got[0], "/actions/rollout/cancel") {
		a.t.Errorf("actions for a deploy token = %v, want only cancel", got)
	}

	a.do(rollout, "rollout/resume")
	upgrade = edge1.Next(a.t)
	a.do(rollout, "rollout/pause")
	upgrade.Succeed()
	waitForAgents()
	a.expectText("/", "The rollout of agent 1.1.0 is paused")
	a.do(rollout, "rollout/cancel")
	a.expectText("/upgrades", "Agent 1.1.0 1 of 2 nodes Canceled")
	a.admin.post(start, url.Values{"version": {"1.1.0"}, "nodes": {"edge-1"}}).
		expect(api.NoEligibleNode.Status(), "nothing to upgrade Already on 1.1.0: 1 node")

	a.do("/nodes/edge-2", "node/upgrade")
	edge2.Next(a.t).Succeed()
	waitForAgents()
	a.expectText("/nodes/edge-2", "Agent version 1.1.0 Upgrade Last upgrade Upgraded to 1.1.0")

	agent1.Stop()
	agent2.Stop()
	a.do("/nodes/edge-1/settings", "node/remove")
	a.do("/nodes/edge-2/settings", "node/remove")
}
