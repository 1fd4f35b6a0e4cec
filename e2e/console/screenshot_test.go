package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/browser"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// A scene is a page in a state that is worth a screenshot.
type scene struct {
	name, path string
	prepare    func(*browser.Browser) // optional; runs after the page has loaded
}

func (s *showcase) scenes() []scene {
	return []scene{
		{"overview", "/", nil},
		{"nodes", "/nodes", nil},
		{"nodes-selected", "/nodes", func(b *browser.Browser) { selectNodes(b, "web-1", "web-2") }},
		{"node", "/nodes/web-1", nil},
		{"node-offline", "/nodes/store-osaka", nil},
		{"node-ingress", "/nodes/web-1/ingress", nil},
		{"node-ingress-mesh", "/nodes/ops-1/ingress", nil},
		{"node-mesh", "/nodes/web-3/mesh", nil},
		{"node-mesh-conflict", "/nodes/store-austin/mesh", nil},
		{"node-mesh-disabled", "/nodes/web-1/mesh", nil},
		{"node-commands", "/nodes/store-osaka/commands", nil},
		{"node-diagnostics", "/nodes/web-1/diagnostics", nil},
		{"node-settings", "/nodes/web-1/settings", nil},
		{"upgrades", "/upgrades", nil},
		{"upgrade-upload", "/upgrades", clickAndWaitFor("Upload binary", "#dialog")},
		{"upgrade-plan", "/upgrades", func(b *browser.Browser) {
			b.Click("Upgrade nodes")
			b.ClickOn("#dialog .primary")
			b.WaitForText("[data-preview]", "Skip db-1")
		}},
		{"upgrade-rollout", "/rollouts/" + s.upgradeID, nil},
		{"upgrade-node", "/nodes/store-berlin", nil},
		{"upgrade-unavailable", "/nodes/db-1", nil},
		{"clusters", "/clusters", nil},
		{"cluster", "/clusters/k8s-prod", nil},
		{"cluster-stale", "/clusters/k8s-lab", nil},
		{"cluster-awaiting", "/clusters/k8s-new", nil},
		{"cluster-resources", "/clusters/k8s-prod/resources", nil},
		{"cluster-pods", "/clusters/k8s-prod/resources?kind=Pod", nil},
		{"cluster-nodes-stale", "/clusters/k8s-lab/resources?kind=Node", nil},
		{"cluster-not-collected", "/clusters/k8s-lab/resources?kind=Pod", nil},
		{"cluster-settings", "/clusters/k8s-prod/settings", nil},
		{"cluster-scope", "/clusters/k8s-prod", func(b *browser.Browser) {
			clickAndWaitFor("Edit scope", "#dialog")(b)
			b.ClickOn("#dialog [name=pods]")
			clickAndWaitFor("Save", "[data-preview]")(b)
		}},
		{"cluster-reconnect", "/clusters/k8s-lab/settings", func(b *browser.Browser) {
			clickAndWaitFor("Reconnect", "#dialog")(b)
			clickAndWaitFor("Create command", "#join-progress > *")(b)
		}},
		{"cluster-connect", "/connect-cluster", nil},
		{"cluster-connect-command", "/connect-cluster", func(b *browser.Browser) {
			b.Fill("[name=name]", "k8s-edge")
			clickAndWaitFor("Create command", "#join-progress > *")(b)
		}},
		{"cluster-connect-approve", "/connect/k8s-new", nil},
		{"apps", "/apps", nil},
		{"app", "/apps/shop", func(b *browser.Browser) {
			b.Until(`$("#traffic .line") && $("#traffic .markers") && $$("#routes td", "NXDOMAIN").length`)
		}},
		{"app-paused", "/apps/checkout", nil},
		{"app-logs", "/apps/shop/logs", func(b *browser.Browser) {
			b.Until(`$$("#log-lines > *", "ms").length >= 45`)
		}},
		{"app-metrics", "/apps/shop/metrics", nil},
		{"app-revisions", "/apps/shop/revisions", nil},
		{"app-placement", "/apps/shop/placement", nil},
		{"rollout", "/rollouts/" + s.rolloutID, nil},
		{"builds", "/builds", nil},
		{"build-running", "/builds/" + s.builds.running, waitForBuildLog},
		{"build-failed", "/builds/" + s.builds.failed, waitForBuildLog},
		{"build-succeeded", "/builds/" + s.builds.succeeded, waitForBuildLog},
		{"build-app", "/apps/docs", nil},
		{"build-revisions", "/apps/docs/revisions", nil},
		{"build-webhook", "/apps/docs", func(b *browser.Browser) {
			b.Click("Set webhook")
			clickAndWaitFor("Save", "#dialog .copyable")(b)
		}},
		{"builder-settings", "/nodes/ops-1/settings", nil},
		{"builder-dialog", "/builds", clickAndWaitFor("Edit builder", "#dialog")},
		{"images", "/images", nil},
		{"git-credentials", "/git-credentials", nil},
		{"routes", "/routes", nil},
		{"certificates", "/certificates", nil},
		{"mesh", "/mesh", nil},
		{"mesh-tunnels", "/mesh/tunnels", nil},
		{"mesh-range", "/mesh", func(b *browser.Browser) {
			clickAndWaitFor("Change range", "#dialog")(b)
			b.Fill("[name=cidr]", "10.240.0.0/20")
			clickAndWaitFor("Save", "[data-preview]")(b)
		}},
		{"volumes", "/volumes", nil},
		{"volume", "/volumes/grafana/ops-1?key=data", nil},
		{"databases", "/databases", nil},
		{"database", "/databases/catalog", nil},
		{"database-read-only", "/databases/analytics", nil},
		{"database-removed", "/databases/legacy", nil},
		{"database-backups", "/databases/catalog/backups", nil},
		{"database-operations", "/databases/catalog/operations", nil},
		{"database-logs", "/databases/catalog/logs", nil},
		{"database-app", "/apps/search", nil},
		{"database-node", "/nodes/db-1", nil},
		{"backups", "/backups", nil},
		{"backup", "/backups/" + s.backupID, nil},
		{"backup-schedules", "/backups/schedules", nil},
		{"operations", "/operations", nil},
		{"operation", "/operations/" + s.operationID, nil},
		{"alerts", "/alerts", nil},
		{"alert-settings", "/alerts/settings", nil},
		{"commands", "/commands", nil},
		{"command", "/commands/" + s.commandID, nil},
		{"batches", "/batches", nil},
		{"batch", "/batches/" + s.batchID, nil},
		{"events", "/events", nil},
		{"audit", "/audit", nil},
		{"audit-verify", "/audit/verify", nil},
		{"secrets", "/secrets", nil},
		{"secret", "/secrets/payments", nil},
		{"access", "/access", nil},
		{"tokens", "/tokens", nil},
		{"sessions", "/tokens/sessions", nil},
		{"settings", "/settings", nil},
		{"dialog", "/tokens", clickAndWaitFor("Create token", "#dialog")},
		{"dialog-rollback", "/apps/shop", clickAndWaitFor("Roll back", "#dialog")},
		{"dialog-ingress", "/nodes/web-1/ingress", clickAndWaitFor("Edit settings", "#dialog")},
		{"dialog-mesh", "/nodes/web-3/mesh", clickAndWaitFor("Edit settings", "#dialog")},
		{"dialog-certificate", "/certificates", clickAndWaitFor("Upload certificate", "#dialog")},
		{"dialog-database", "/databases", clickAndWaitFor("Create database", "#dialog")},
		{"dialog-import", "/databases/catalog", clickAndWaitFor("Import a file", "#dialog")},
		{"dialog-restore", "/databases/catalog/backups", clickAndWaitFor("Restore", "#dialog")},
		{"dialog-schedule", "/databases/catalog/backups", clickAndWaitFor("Add schedule", "#dialog")},
		{"connect", "/connect", nil},
		{"connect-command", "/connect", clickAndWaitFor("Create command", "#join-progress > *")},
		{"connect-approve", "/connect/store-oslo", nil},
		{"connect-done", "/connect/web-1", nil},
		{"join-tokens", "/tokens/join", nil},
		{"editor", "/deploy", nil},
		{"editor-git", "/deploy/git", nil},
		{"editor-service", "/deploy/service", func(b *browser.Browser) {
			browser.Eval[any](b, `$("[name=strategy]").value = "static"`)
			b.Until(`$$("[name=output_dir]").length && !$$("[name=dockerfile]").length`)
		}},
		{"editor-plan", "/apps/shop/edit", reviewComposeEdit(
			strings.Replace(shopCompose("2.5.0"), "www.", "store.", 1), "[data-preview]")},
		{"editor-errors", "/apps/shop/edit", reviewComposeEdit(
			strings.Replace(shopCompose("2.5.0"), "restart", "restrat", 1), "[data-line]")},
		{"error", "/nodes/missing", nil},
		{"recovery", "/recovery", s.restore}, // last, because restoring the backup discards newer data
	}
}

func clickAndWaitFor(label, result string) func(*browser.Browser) {
	return func(b *browser.Browser) {
		b.Click(label)
		b.WaitForText(result, "")
	}
}

func waitForBuildLog(b *browser.Browser) { b.WaitForText("#log-lines", "npm run build") }

func reviewComposeEdit(compose, result string) func(*browser.Browser) {
	return func(b *browser.Browser) {
		b.Allow("/actions/app/plan", "beforeunload")
		b.Fill("#compose", compose)
		clickAndWaitFor("Review changes", result)(b)
	}
}

func (s *showcase) restore(b *browser.Browser) {
	b.Open("/sign-in?next=/recovery")
	s.Restore(s.backup)
	signIn(b, s.Token)
	b.WaitForText("td", "grafana")
}

func TestEveryPageHasAScene(t *testing.T) {
	source := repofile.Read(t, "server/internal/console/page.go")
	mux, missing := http.NewServeMux(), map[string]bool{}
	for _, match := range regexp.MustCompile(`newPage\("(.*?)"`).FindAllStringSubmatch(source, -1) {
		mux.Handle(match[1], http.NotFoundHandler())
		missing[match[1]] = true
	}
	ids := showcase{rolloutID: "id", commandID: "id", batchID: "id", backupID: "id", operationID: "id"}
	ids.upgradeID, ids.builds = "id", showcaseBuilds{"id", "id", "id"}
	for _, s := range ids.scenes() {
		_, pattern := mux.Handler(httptest.NewRequest(http.MethodGet, s.path, nil))
		if pattern == "" {
			t.Errorf("scene %s matches no page", s.name)
		}
		delete(missing, pattern)
	}
	for pattern := range missing {
		t.Errorf("page %s has no screenshot: add it to scenes", pattern)
	}
}

// TestScenes displays every page at desktop and phone widths. Under make
// screenshots, it also captures them.
func TestScenes(t *testing.T) {
	dir := os.Getenv("SCREENSHOTS_DIR")
	if dir == "" {
		testenv.SkipUnlessFull(t)
	}
	t.Parallel()
	selected, err := regexp.Compile("^(" + os.Getenv("SCREENSHOTS") + ")")
	if err != nil {
		t.Fatalf("SCREENSHOTS: %v", err)
	}
	shown := 0
	show := func(b *browser.Browser, scenes ...scene) {
		for _, s := range scenes {
			if selected.MatchString(s.name) {
				s.show(b, dir)
				shown++
			}
		}
	}
	t.Run("empty", func(t *testing.T) {
		sim := simfleet.New(t)
		sim.StartServer()
		b := browser.New(t, serveOnLoopback(t, sim))
		show(b, scene{"sign-in", "/sign-in", nil}, scene{"sign-in-link", "/sign-in/link", nil})
		b.Open("/")
		signIn(b, sim.Token)
		show(b, scene{"overview-empty", "/", nil}, scene{"nodes-empty", "/nodes", nil},
			scene{"routes-empty", "/routes", nil}, scene{"databases-empty", "/databases", nil},
			scene{"builds-empty", "/builds", nil}, scene{"upgrades-empty", "/upgrades", nil},
			scene{"mesh-empty", "/mesh", nil}, scene{"clusters-empty", "/clusters", nil})
	})
	t.Run("populated", func(t *testing.T) {
		s := newShowcase(t)
		b := browser.New(t, serveOnLoopback(t, s.Fleet))
		b.Allow("/nodes/missing")
		b.Open("/")
		signIn(b, s.Token)
		show(b, s.scenes()...)
	})
	if shown == 0 {
		t.Errorf("no scene matches %s", selected)
	}
}

// show displays the scene, and saves screenshots if dir is not empty.
func (s scene) show(b *browser.Browser, dir string) {
	b.Open(s.path)
	b.Until(`!$("#connection") || $$("#connection", "Live").length`)
	if s.prepare != nil {
		s.prepare(b)
	}
	for _, width := range []int64{browser.DesktopWidth, browser.PhoneWidth} {
		b.SetWidth(width)
		if dir == "" {
			continue
		}
		for _, theme := range []string{"light", "dark"} {
			b.SetColorScheme(theme)
			b.Screenshot(filepath.Join(dir, fmt.Sprintf("%s-%s-%d.png", s.name, theme, width)))
		}
	}
}
