package console

import (
	"net/url"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

func loadEvents(r *request) api.Page[api.Event] {
	return getFiltered(r, api.ListEvents, api.ListEventsRequest{
		PageRequest: r.pageRequest(), NewestFirst: true, Node: r.filter("node"), App: r.filter("app"),
	})
}

// eventPages maps the first word of an event's kind to the URL prefix of the page
// for the event's subject, which is the resource that the event is about.
var eventPages = map[string]string{
	"batch": "/batches/", "build": "/builds/", "command": "/commands/", "operation": "/operations/",
	"rollout": "/rollouts/", "upgrade": "/rollouts/",
}

// eventURL returns the page of an event's subject, or "" if the subject has no
// page that the user may open. appLimited is true if the user's access is limited to
// certain apps.
func eventURL(e api.Event, appLimited bool) string {
	resource, _, _ := strings.Cut(e.Kind, "_")
	if eventPages[resource] == "" || appLimited && resource == "operation" {
		return ""
	}
	return eventPages[resource] + e.Subject
}

// eventAppURL returns the page for the app of an event. A build and its commands have
// no app ID, because the app may not exist yet.
func eventAppURL(e api.Event) string {
	if e.AppID == "" && (strings.HasPrefix(e.Kind, "build_") || strings.HasPrefix(e.Kind, "command_")) {
		return "/builds?app=" + url.QueryEscape(e.App)
	}
	return "/apps/" + e.App
}

func loadAudit(r *request) api.Page[api.AuditEntry] {
	return getFiltered(r, api.ListAudit, api.ListAuditRequest{
		PageRequest: r.pageRequest(), NewestFirst: true,
		Actor: r.filter("actor"), Denied: r.FormValue("outcome") == "denied",
	})
}

func loadAuditReport(r *request) (report seal.AuditReport) {
	report, r.err = verifyAudit(r)
	return report
}

func verifyAudit(r *request) (report seal.AuditReport, err error) {
	var checkpoints []api.AuditCheckpoint
	if text := r.filter("checkpoint"); text != "" {
		checkpoint, err := api.ParseAuditCheckpoint(text)
		if err != nil {
			return report, err
		}
		checkpoints = append(checkpoints, checkpoint)
	}
	export, err := r.openStream(api.ListAudit, api.ListAuditRequest{}, ndjson)
	if err != nil {
		return report, err
	}
	defer export.Close()
	if report, err = seal.VerifyAudit(export, "", checkpoints...); err != nil {
		report.Problems = append(report.Problems, err.Error())
	}
	return report, nil
}
