package console_test

import (
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/server/internal/console"
)

// crawl follows every link from the home page and returns the pages by URL.
func (u user) crawl() map[string]response {
	u.t.Helper()
	pages := map[string]response{}
	for queue := []string{"/"}; len(queue) > 0; queue = queue[1:] {
		if _, visited := pages[queue[0]]; visited {
			continue
		}
		page := u.get(queue[0]).expect(http.StatusOK, "")
		if queue[0] == "/openapi.yaml" {
			continue // served by the API
		}
		pages[queue[0]] = page
		queue = append(queue, page.attributes("href", "/")...)
	}
	return pages
}

func TestPagesRespectScopes(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		startNodes(sim, "web-1")
		sim.DeployDefinition("shop", api.AppDefinition{Compose: shopCompose})
		sim.DeployDefinition("payroll", api.AppDefinition{
			Compose: `services: {web: {image: web, x-beckon: {routes: [{host: a.test, redirect: "http://b.test"}]}}}`,
		})
		reportInventory(t, joinCluster(sim, "prod", true))
		createDatabase(sim, "orders")
		simfleet.Must(sim, api.BackupDatabase, api.DatabaseActionRequest{Database: "orders"})
		simfleet.Must(sim, api.ExportDatabase, api.ExportDatabaseRequest{DatabaseActionRequest: orders})
		simfleet.Must(sim, api.PutBackupSchedule, api.PutBackupScheduleRequest{
			Name: "server", Server: true, Passphrase: "hunter2-in-secret",
			BackupPolicy: api.BackupPolicy{Cron: "@yearly"},
		})
		sim.SetSecret("db", "hunter2-in-secret", "web-1")
		waitForAgents()
		sim.DeployDefinition("shop", api.AppDefinition{Compose: strings.Replace(shopCompose, "-env", "-diff", 1)})
		waitForAgents()

		for path, page := range signIn(sim, sim.Token).crawl() {
			if strings.Contains(page.body, "hunter2-in-secret") {
				t.Errorf("%s shows a secret value", path)
			}
			if csp := page.Header.Get("Content-Security-Policy"); !strings.HasPrefix(csp, "default-src 'none'") {
				t.Errorf("%s: Content-Security-Policy = %q, want a default of none", path, csp)
			}
		}

		if denied := simfleet.Must(sim, api.ListAudit, api.ListAuditRequest{Denied: true}).Items; len(denied) > 0 {
			t.Errorf("viewing the pages was audited as %+v, want no denied requests", denied)
		}

		reader := signInWithScope(sim, "reader", api.ScopeRead)
		for path, page := range reader.crawl() {
			if strings.Contains(page.body, "hunter2") || len(page.attributes("data-dialog", "")) > 0 {
				t.Errorf("%s shows a confidential value or an action to a read token", path)
			}
		}
		paths := []string{
			"/apps/shop/edit", "/actions/app/rollback?app=shop", "/audit/download", "/tokens", "/transfers/x/content",
		}
		for _, path := range paths {
			reader.get(path).expect(http.StatusForbidden, "scope")
		}

		limited := signInWithScope(sim, "limited", api.ScopeDeploy, "shop")
		for path, page := range limited.crawl() {
			if strings.Contains(page.body, "payroll") {
				t.Errorf("%s shows another app to a limited token", path)
			}
		}
		limited.get("/apps/payroll/logs/stream").expect(http.StatusForbidden, "limited")
	})
}

func TestEveryRouteIsDeniedAfterSignOut(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		u := signIn(sim, sim.Token)
		u.get("/api/v1/nodes").expect(http.StatusUnauthorized, "operator_token_missing")

		time.AfterFunc(25*time.Second, func() { u.post("/sign-out", nil) })
		start := time.Now()
		u.get("/live").expect(http.StatusOK, "data: refresh data: refresh")
		if elapsed := time.Since(start); elapsed > 31*time.Second {
			t.Errorf("the stream closed after %v, want it closed by the first token check after the sign-out at 25s", elapsed)
		}

		streams := []string{
			"/live", "/apps/x/logs/stream", "/apps/x/logs/download", "/audit/download", "/transfers/x/content",
			"/builds/x/stream", "/builds/x/download",
		}
		for _, pattern := range slices.Concat(console.PagePatterns(), streams) {
			path := regexp.MustCompile(`\{\w+\}`).ReplaceAllString(strings.TrimSuffix(pattern, "{$}"), "x")
			if next := u.get(path).expect(http.StatusOK, "Operator token").formValues().Get("next"); next != path {
				t.Errorf("the sign-in form returns to %q, want %q", next, path)
			}
		}
		for _, name := range console.ActionNames() {
			u.post("/actions/"+name, nil).expect(http.StatusUnauthorized, "signed out")
		}
	})
}

func TestSignInRedirectsOnlyToLocalPaths(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		u := signIn(sim, sim.Token)
		for next, want := range map[string]string{
			"/nodes?q=a": "/nodes?q=a", "//evil.test": "/", `/\evil.test`: "/", "/\t/evil.test": "/",
			"http://evil.test": "/", `/a/../\evil.test`: "/",
		} {
			got := u.post("/sign-in", url.Values{"token": {sim.Token}, "next": {next}}).Request.URL
			if got.String() != origin+want {
				t.Errorf("sign-in with next=%q led to %s, want %s", next, got, origin+want)
			}
		}
	})
}

func TestFiltersAcceptUnknownNames(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		u := signIn(sim, sim.Token)
		u.get("/nodes?label=site").expect(api.Invalid.Status(), "(example: site=berlin) Clear the filters")
		for _, page := range []string{
			"/nodes", "/builds", "/images", "/routes", "/mesh/tunnels", "/volumes", "/backups", "/backups/schedules",
			"/operations", "/commands", "/events", "/audit",
		} {
			for _, name := range []string{"q", "app", "node", "database", "repository", "actor"} {
				if u.get(page).formValues().Has(name) {
					u.get(page+"?"+name+"=+missing+").expect(http.StatusOK, "No matches")
				}
			}
		}
	})
}
