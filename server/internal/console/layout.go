package console

import (
	"cmp"
	"fmt"
	"net/url"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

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

// view is the data of a page template.
type view[T any] struct {
	layout
	Data T
}

// layout has the methods that every page template can call.
type layout struct {
	r       *request
	Section string // URL of the sidebar link to highlight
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
// not perform the action. params are the alternating names and values of the
// dialog's query parameters.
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
