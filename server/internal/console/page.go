package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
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
		newPage("/connect-cluster", "connect-cluster", "/clusters", loadConnectCluster),
		newPage("/connect-cluster/{cluster}", "connect-cluster-progress", "/clusters", loadConnectClusterProgress),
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

// sidebar lists the navigation links. A user sees those whose endpoint they may call.
var sidebar = []navLink{
	{"", "Overview", "/", "grid", api.GetStatus},
	{"", "Nodes", "/nodes", "server", api.ListNodes},
	{"", "Clusters", "/clusters", "hexagon", api.ListClusters},
	{"", "Apps", "/apps", "box", api.ListApps},
	{"", "Builds", "/builds", "layers", api.ListBuilds},
	{"", "Routes", "/routes", "globe", api.ListRoutes},
	{"", "Mesh", "/mesh", "network", api.GetMesh},
	{"", "Databases", "/databases", "database", api.ListDatabases},
	{"", "Volumes", "/volumes", "disk", api.ListVolumes},
	{"", "Backups", "/backups", "archive", api.ListBackups},
	{"Activity", "Alerts", "/alerts", "bell", api.ListAlerts},
	{"", "Commands", "/commands", "send", api.ListCommands},
	{"", "Events", "/events", "pulse", api.ListEvents},
	{"", "Audit log", "/audit", "shield", api.ListAudit},
	{"Manage", "Secrets", "/secrets", "lock", api.ListSecrets},
	{"", "SSH access", "/access", "terminal", api.ListGrants},
	{"", "Tokens", "/tokens", "key", api.ListOperatorTokens},
	{"", "Settings", "/settings", "sliders", api.GetSettings},
}

type navLink struct {
	Heading          string // starts a group of links
	Label, URL, Icon string
	endpoint         api.AnyEndpoint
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

// redirectError, stored in r.err, stops loading a page and opens this path instead.
type redirectError string

func (e redirectError) Error() string { return "moved to " + string(e) }

// view is the data of a page template.
type view[T any] struct {
	layout
	Data T
}

// layout has the methods that every page template can call.
type layout struct {
	r       *request
	Section string
}

func (l layout) User() api.Identity       { return l.r.identity }
func (l layout) Query(name string) string { return l.r.FormValue(name) }
func (l layout) Param(name string) string { return l.r.PathValue(name) }

func (l layout) Sidebar() (links []navLink) {
	for _, link := range sidebar {
		if l.r.allowed(link.endpoint) {
			links = append(links, link)
		}
	}
	return links
}

// Filtered reports whether the query restricts the list on the page.
func (l layout) Filtered() bool {
	for name := range l.r.Form {
		if l.Query(name) != "" {
			return true
		}
	}
	return false
}

// Filter returns a control for a query parameter: a drop-down list of the given
// values, or a search box if there are none.
func (l layout) Filter(name, label string, values ...string) form.Field {
	f := form.Field{Name: name, Label: label, Value: l.Query(name)}
	for _, value := range values {
		f.Options = append(f.Options, form.Option{Value: value, Label: titleFor(value)})
	}
	return f
}

type link struct {
	Label, URL string
	Current    bool
}

// Tab returns a link to a sibling page.
func (l layout) Tab(label, path string) link { return link{label, path, path == l.r.URL.Path} }

// Ranges returns the links of the charts' range picker.
func (l layout) Ranges() (links []link) {
	for _, c := range chartRanges {
		current := c.name == cmp.Or(l.Query("range"), defaultRange)
		links = append(links, link{c.name, l.withQuery("range", c.name), current})
	}
	return links
}

// Pager returns the links below a list, given the cursor of its next page.
func (l layout) Pager(next string) (links []link) {
	if l.Query("after") != "" {
		links = append(links, link{Label: "First page", URL: l.withQuery("after", "")})
	}
	if next != "" {
		links = append(links, link{Label: "Next page", URL: l.withQuery("after", next)})
	}
	return links
}

func (l layout) withQuery(name, value string) string {
	query := l.r.URL.Query()
	query.Set(name, value)
	return "?" + query.Encode()
}

type button struct {
	Label, URL  string
	Destructive bool
}

// Action returns a button that opens an action's dialog, or nil if the user may
// not perform it. params are alternating names and values.
func (l layout) Action(name string, params ...any) (*button, error) {
	a, ok := l.r.console.actions[name]
	if !ok {
		return nil, fmt.Errorf("unknown action %q", name)
	}
	b, endpoint := a.describe()
	if !l.r.allowed(endpoint) {
		return nil, nil
	}
	query := url.Values{}
	for i := 0; i < len(params); i += 2 {
		query.Add(fmt.Sprint(params[i]), fmt.Sprint(params[i+1]))
	}
	b.URL = "/actions/" + name + "?" + query.Encode()
	return &b, nil
}
