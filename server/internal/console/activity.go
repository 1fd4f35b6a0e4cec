package console

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

func loadEvents(r *request) api.Page[api.Event] {
	return getFiltered(r, api.ListEvents, api.ListEventsRequest{
		PageRequest: r.pageRequest(), NewestFirst: true, Node: r.filter("node"), App: r.filter("app"),
	})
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
