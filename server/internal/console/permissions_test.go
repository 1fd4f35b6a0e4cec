package console_test

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/console"
)

// Every page allows exactly the expected scopes. Actions are not tested here:
// they only call the API with the user's session, which the server's
// TestRoutePermissions covers.
func TestPagePermissions(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	scopes := []api.Scope{api.ScopeRead, api.ScopeOperate, api.ScopeDeploy, api.ScopeAdmin}
	required := map[api.Scope][]string{ // all other pages need the read scope
		api.ScopeDeploy: {"/deploy", "/deploy/git", "/deploy/service", "/apps/{app}/edit", "/builds/{id}/download"},
		api.ScopeAdmin: {
			"/connect", "/connect/{node}", "/connect-cluster", "/audit", "/audit/verify", "/audit/download",
			"/tokens", "/tokens/sessions", "/transfers/{id}", "/transfers/{id}/content",
		},
	}
	forLimitedTokens := regexp.MustCompile(
		`^/(\{\$\}$|apps|deploy|rollouts|builds|images|routes|volumes|commands|batches/|events)`)
	patterns := append(console.PagePatterns(), "/apps/{app}/logs/download", "/builds/{id}/download",
		"/audit/download", "/transfers/{id}", "/transfers/{id}/content")
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		startNodes(sim, "web-1")
		sim.DeployDefinition("shop", api.AppDefinition{Compose: shopCompose})
		check := func(name string, rank int, apps ...string) {
			u := signInWithScope(sim, name, scopes[rank], apps...)
			for _, pattern := range patterns {
				want := apps == nil || forLimitedTokens.MatchString(pattern)
				for _, higher := range scopes[rank+1:] {
					want = want && !slices.Contains(required[higher], pattern)
				}
				path := regexp.MustCompile(`\{\w+\}`).ReplaceAllString(strings.TrimSuffix(pattern, "{$}"), "shop")
				if got := u.get(path).StatusCode; (got != http.StatusForbidden) != want || got >= 500 {
					t.Errorf("GET %s as %s = %d, want allowed: %t", pattern, name, got, want)
				}
			}
		}
		for rank, scope := range scopes {
			check(string(scope)+"-unlimited", rank)
			if scope != api.ScopeAdmin {
				check(string(scope)+"-limited", rank, "shop")
			}
		}
	})
}

// Some actions, such as editing a privileged app, need the admin scope although their
// endpoint accepts a lower scope. The console must offer them only to admins.
func TestAdminActionsAreHiddenFromDeployTokens(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		startNodes(sim, "web-1")
		for _, image := range []string{"web:1", "web:2"} {
			sim.Deploy("shop", image)
			sim.DeployDefinition("monitor", api.AppDefinition{
				Compose: `services: {web: {image: "` + image + `", privileged: true}}`,
			})
			waitForAgents()
		}
		admin, deployer := signIn(sim, sim.Token), signInWithScope(sim, "deployer", api.ScopeDeploy)
		for _, test := range []struct {
			page, target string
			want         bool
		}{
			{"/nodes", "data-select=", true},
			{"/nodes", "/actions/node/label", false},
			{"/nodes/web-1", "/actions/node/cordon", true},
			{"/nodes/web-1", "/actions/node/label", false},
			{"/nodes/web-1/settings", "/actions/node/rename", false},
			{"/apps/shop", "/apps/shop/edit", true},
			{"/apps/monitor", "/actions/app/restart", true},
			{"/apps/monitor", "/apps/monitor/edit", false},
			{"/apps/monitor", "/actions/app/remove", false},
			{"/apps/monitor/revisions", "/actions/app/rollback", false},
			{"/rollouts/monitor", "/actions/app/rollback", false},
			{"/tokens/join", "/tokens/sessions", false},
		} {
			if !strings.Contains(admin.get(test.page).body, test.target) {
				t.Errorf("%s does not offer %s to an admin", test.page, test.target)
			}
			page := deployer.get(test.page).expect(http.StatusOK, "")
			if got := strings.Contains(page.body, test.target); got != test.want {
				t.Errorf("%s offers %s to a deploy token: %t, want %t", test.page, test.target, got, test.want)
			}
		}
	})
}
