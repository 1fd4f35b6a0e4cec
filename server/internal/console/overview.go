package console

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// overviewRows is the length of each list on the overview.
const overviewRows = 6

type overviewPage struct {
	Attention []attentionItem
	Tiles     []tile
	NodeCount int
	Nodes     []api.Node
	Apps      []api.App
	Events    []api.Event
}

type attentionItem struct {
	Status      status
	Detail, URL string
}

type tile struct{ Label, Value, Suffix, URL string }

func loadOverview(r *request) overviewPage {
	firstRows := api.PageRequest{Limit: overviewRows}
	fleet := get(r, api.GetStatus, api.StatusRequest{})
	apps := get(r, api.ListApps, api.ListAppsRequest{PageRequest: api.PageRequest{Limit: api.MaxPage}})
	alerts := get(r, api.ListAlerts, api.ListAlertsRequest{State: api.AlertFiring})
	paused := get(r, api.ListRollouts, api.ListRolloutsRequest{State: api.RolloutPaused})
	p := overviewPage{
		Attention: needsAttention(fleet, alerts.Items, apps.Items, paused.Items),
		NodeCount: sum(fleet.Nodes),
		Nodes:     get(r, api.ListNodes, api.ListNodesRequest{PageRequest: firstRows, Joined: true}).Items,
		Apps:      apps.Items[:min(len(apps.Items), overviewRows)],
		Events:    get(r, api.ListEvents, api.ListEventsRequest{PageRequest: firstRows, NewestFirst: true}).Items,
	}
	p.Attention = append(p.Attention, failingChannels(r)...)
	p.Attention = append(p.Attention, databaseProblems(r)...)
	p.Attention = append(p.Attention, staleClusters(r)...)
	running := 0
	for _, app := range apps.Items {
		if app.Status.State == api.AppRunning {
			running++
		}
	}
	p.Tiles = []tile{
		{"Nodes online", strconv.Itoa(fleet.Nodes[api.Online]), "of " + strconv.Itoa(p.NodeCount), "/nodes"},
		{"Apps running", strconv.Itoa(running), "of " + formatItemCount(apps), "/apps"},
		{"Alerts firing", formatItemCount(alerts), "", "/alerts"},
		{"Unfinished commands", strconv.Itoa(sum(fleet.Commands)), "", "/commands"},
	}
	return p
}

// failingChannels lists the channels that cannot deliver alerts, if the user may
// see them. No notification can report this problem.
func failingChannels(r *request) (items []attentionItem) {
	channels := getOptional(r, api.ListAlertChannels, api.ListAlertChannelsRequest{})
	if channels == nil {
		return nil
	}
	for _, c := range channels.Items {
		if c.LastError != "" {
			title := "Notifications to " + c.Name + " are failing"
			items = append(items, attentionItem{status{severityWarning, title}, c.LastError, "/alerts/settings"})
		}
	}
	return items
}

// databaseProblems lists the databases that apps cannot use. Alerts cover failed
// and overdue backups.
func databaseProblems(r *request) (items []attentionItem) {
	for _, db := range currentDatabases(r, "") {
		s := databaseStatus(db)
		if s.Severity == severityError || s.Severity == severityWarning {
			s.Text = fmt.Sprintf("Database %s: %s", db.Name, strings.ToLower(s.Text))
			items = append(items, attentionItem{s, db.Message, "/databases/" + db.Name})
		}
	}
	return items
}

func sum[K comparable](counts map[K]int) (total int) {
	for _, n := range counts {
		total += n
	}
	return total
}

// formatItemCount returns the number of items, followed by "+" if there are more.
func formatItemCount[T any](page api.Page[T]) string {
	if page.Next != "" {
		return strconv.Itoa(len(page.Items)) + "+"
	}
	return strconv.Itoa(len(page.Items))
}

// needsAttention lists current problems, most urgent first. It does not rely on
// alerts alone, because they are delayed and can be disabled.
func needsAttention(
	fleet api.Status, alerts []api.Alert, apps []api.App, paused []api.Rollout,
) (items []attentionItem) {
	// Several problems that lead to the same page are listed once.
	add := func(s severity, title, detail, target string) {
		if !slices.ContainsFunc(items, func(i attentionItem) bool { return i.URL == target }) {
			items = append(items, attentionItem{status{s, title}, detail, target})
		}
	}
	addNodes := func(s severity, n int, state, detail string) {
		if n > 0 {
			add(s, count(n, "node")+" "+strings.ReplaceAll(state, "_", " "), detail, "/nodes?status="+state)
		}
	}
	if fleet.FleetPausedAt != nil {
		add(severityError, "Automatic changes are paused after a restore",
			"Review the differences, then resume.", "/recovery")
	}
	addNodes(severityError, fleet.Nodes[api.Offline], string(api.Offline),
		"Check power, the network and the agent service, or the agent's pod in a Kubernetes cluster.")
	for _, a := range alerts {
		switch page := alertLink(a); {
		case a.Kind == api.AlertNodeOffline, a.Kind == api.AlertDatabaseReadOnly, a.Kind == api.AlertInventoryStale:
			// The overview already lists these from node, database and cluster
			// state.
		case page != nil:
			add(severityError, a.Summary, "Open the "+page.Label+" page to see the cause.", page.URL)
		case a.App != "":
			add(severityError, a.Summary, "Open the app to see the cause.", "/apps/"+a.App)
		default:
			add(severityError, a.Summary, strings.ReplaceAll(a.Remedy, "`", `"`), "/alerts?state=firing#"+a.ID)
		}
	}
	for _, rollout := range paused {
		target := "/apps/" + rollout.App
		if rollout.Kind == api.RolloutOfAgent {
			target = "/upgrades"
		}
		add(severityWarning, "The rollout of "+rolloutSubject(rollout)+" is paused", rollout.Message, target)
	}
	for _, app := range apps {
		switch state := app.Status.State; {
		case state == api.AppFailed, state == api.AppDegraded, state == api.AppUnknown:
			add(statusOf(state).Severity, fmt.Sprintf("App %s: %s", app.Name, state),
				app.Status.Message, "/apps/"+app.Name)
		case app.Status.FallbackRevision > 0:
			add(severityWarning, "The last deploy of "+app.Name+" failed", app.Status.Message, "/apps/"+app.Name)
		}
	}
	addNodes(severityWarning, fleet.AwaitingApproval, string(api.StatusAwaitingApproval),
		"Enter the code that the agent printed.")
	if fleet.Orphans > 0 {
		add(severityWarning, count(fleet.Orphans, "orphaned deployment"), "Adopt or remove each one.", "/recovery")
	}
	if n := fleet.Nodes[api.PresenceUnknown]; n > 0 {
		add(severityUnknown, count(n, "node")+" not seen since the server started", "", "/nodes?status=unknown")
	}
	return items
}
