package report

import (
	"encoding/json"

	"github.com/beckon-fleet/beckon/api"
)

// maxDeployments is the maximum number of deployments in one report. Together
// with maxEvents it keeps a report below api.MaxBody.
const maxDeployments = 100

func itemCount(r api.Report) int {
	return len(r.Events) + len(r.Deployments) + len(r.UnexpectedDeployments)
}

// truncate shrinks r to fit in one request and reports whether anything was
// removed. Unexpected instances can be large, so they are sent on their own.
func truncate(r *api.Report) (truncated bool) {
	if len(r.Deployments) > maxDeployments {
		r.Deployments, truncated = r.Deployments[:maxDeployments], true
	}
	if len(r.Events)+len(r.Deployments) > 0 && len(r.UnexpectedDeployments) > 0 {
		r.UnexpectedDeployments = nil
		return true
	}
	size := 0
	for i, inst := range r.UnexpectedDeployments {
		data, err := json.Marshal(inst)
		if size += len(data); i > 0 && (err != nil || i == maxDeployments || size > api.MaxBody/2) {
			r.UnexpectedDeployments = r.UnexpectedDeployments[:i]
			return true
		}
	}
	return truncated
}

// split divides a report of at least two items into two non-empty reports.
func split(r api.Report) []api.Report {
	a, b := api.Report{AsOf: r.AsOf}, r
	switch e, d, u := len(r.Events), len(r.Deployments), len(r.UnexpectedDeployments); {
	case e > 0 && d+u > 0:
		a.Events, b.Events = r.Events, nil
	case d > 0 && u > 0:
		a.Deployments, b.Deployments = r.Deployments, nil
	default:
		a.Events, b.Events = r.Events[:e/2], r.Events[e/2:]
		a.Deployments, b.Deployments = r.Deployments[:d/2], r.Deployments[d/2:]
		a.UnexpectedDeployments, b.UnexpectedDeployments = r.UnexpectedDeployments[:u/2], r.UnexpectedDeployments[u/2:]
	}
	return []api.Report{a, b}
}
