package console

import (
	"errors"
	"net/http"

	"github.com/beckon-fleet/beckon/api"
)

func allPages() []page {
	overview := newPage("/{$}", "overview", "/", loadOverview)
	serveOverview := overview.serve
	overview.serve = func(r *request) error {
		if !r.allowed(api.GetStatus) {
			return r.redirect("/apps") // the token is limited to certain apps
		}
		return serveOverview(r)
	}
	return []page{
		overview,
		newPage("/recovery", "recovery", "/", loadRecovery),
		newPage("/nodes", "nodes", "/nodes", loadNodes),
		newPage("/nodes/{node}", "node", "/nodes", loadNode),
		newPage("/nodes/{node}/ingress", "node-ingress", "/nodes", loadNodeIngress),
		newPage("/nodes/{node}/mesh", "node-mesh", "/nodes", loadNodeMesh),
		newPage("/nodes/{node}/commands", "node-commands", "/nodes", loadNodeCommands),
		newPage("/nodes/{node}/diagnostics", "node-diagnostics", "/nodes", loadNodeDiagnostics),
		newPage("/nodes/{node}/settings", "node-settings", "/nodes", loadNodeSettings),
		newPage("/upgrades", "upgrades", "/nodes", loadUpgrades),
		newPage("/connect", "connect", "/nodes", loadConnect),
		newPage("/connect/{node}", "connect-progress", "/nodes", loadConnectProgress),
		newPage("/clusters", "clusters", "/clusters", loadClusters),
		newPage("/clusters/{cluster}", "cluster", "/clusters", loadCluster),
		newPage("/clusters/{cluster}/resources", "cluster-resources", "/clusters", loadClusterResources),
		newPage("/clusters/{cluster}/settings", "cluster-settings", "/clusters", loadClusterSettings),
		newPage("/connect-cluster", "connect", "/clusters", loadConnectCluster),
		newPage("/apps", "apps", "/apps", loadApps),
		newPage("/deploy", "editor", "/apps", loadEditor),
		newPage("/deploy/git", "deploy-git", "/apps", loadGitEditor(sourceProject)),
		newPage("/deploy/service", "deploy-git", "/apps", loadGitEditor(sourceService)),
		newPage("/apps/{app}", "app", "/apps", loadApp),
		newPage("/apps/{app}/edit", "editor", "/apps", loadEditor),
		newPage("/apps/{app}/logs", "app-logs", "/apps", loadAppHeader),
		newPage("/apps/{app}/metrics", "app-metrics", "/apps", loadAppMetrics),
		newPage("/apps/{app}/revisions", "app-revisions", "/apps", loadRevisions),
		newPage("/apps/{app}/placement", "app-placement", "/apps", loadPlacement),
		newPage("/rollouts/{id}", "rollout", "/apps", loadRollout),
		newPage("/builds", "builds", "/builds", loadBuilds),
		newPage("/builds/{id}", "build", "/builds", loadBuild),
		newPage("/images", "images", "/builds", loadImages),
		newPage("/git-credentials", "git-credentials", "/builds", loadGitCredentials),
		newPage("/routes", "routes", "/routes", loadRoutes),
		newPage("/certificates", "certificates", "/routes", loadCertificates),
		newPage("/mesh", "mesh", "/mesh", loadMesh),
		newPage("/mesh/tunnels", "mesh-tunnels", "/mesh", loadTunnels),
		newPage("/volumes", "volumes", "/volumes", loadVolumes),
		newPage("/volumes/{app}/{node}", "volume", "/volumes", loadVolume),
		newPage("/databases", "databases", "/databases", loadDatabases),
		newPage("/databases/{database}", "database", "/databases", loadDatabase),
		newPage("/databases/{database}/backups", "database-backups", "/databases", loadDatabaseBackups),
		newPage("/databases/{database}/operations", "database-operations", "/databases", loadDatabaseOperations),
		newPage("/databases/{database}/logs", "database-logs", "/databases", loadDatabaseLogs),
		newPage("/backups", "backups", "/backups", loadBackups),
		newPage("/backups/schedules", "schedules", "/backups", loadSchedules),
		newPage("/backups/{id}", "backup", "/backups", loadBackup),
		newPage("/operations", "operations", "/backups", loadOperations),
		newPage("/operations/{id}", "operation", "/backups", loadOperation),
		newPage("/alerts", "alerts", "/alerts", loadAlerts),
		newPage("/alerts/settings", "alert-settings", "/alerts", loadAlertSettings),
		newPage("/commands", "commands", "/commands", loadCommands),
		newPage("/commands/{id}", "command", "/commands", loadCommand),
		newPage("/batches", "batches", "/commands", loadBatches),
		newPage("/batches/{id}", "batch", "/commands", loadBatch),
		newPage("/events", "events", "/events", loadEvents),
		newPage("/audit", "audit", "/audit", loadAudit),
		newPage("/audit/verify", "audit-verify", "/audit", loadAuditReport),
		newPage("/secrets", "secrets", "/secrets", loadSecrets),
		newPage("/secrets/{secret}", "secret", "/secrets", loadSecret),
		newPage("/access", "access", "/access", loadAccess),
		newPage("/tokens", "tokens", "/tokens", loadOperatorTokens),
		newPage("/tokens/join", "join-tokens", "/tokens", loadJoinTokens),
		newPage("/tokens/sessions", "sessions", "/tokens", loadSessions),
		newPage("/settings", "settings", "/settings", loadSettings),
	}
}

type page struct {
	pattern  string
	template string
	zeroView any // for type-checking the template
	serve    func(*request) error
}

// newPage returns a page that renders templates/pages/NAME.html with the result of
// load, or an error page if load sets r.err. section is the URL of the sidebar
// link to highlight, unless the result has a section method that returns it.
func newPage[T any](pattern, name, section string, load func(*request) T) page {
	return page{pattern, name, view[T]{}, func(r *request) error {
		data := load(r)
		if location, ok := errors.AsType[redirectError](r.err); ok {
			return r.redirect(string(location))
		}
		if r.err != nil {
			return r.err
		}
		if s, ok := any(data).(interface{ section() string }); ok {
			return renderPage(r, http.StatusOK, name, s.section(), data)
		}
		return renderPage(r, http.StatusOK, name, section, data)
	}}
}

// redirectError is a path. Storing it in r.err stops loading the page and
// redirects the browser to that path.
type redirectError string

func (e redirectError) Error() string { return "moved to " + string(e) }
