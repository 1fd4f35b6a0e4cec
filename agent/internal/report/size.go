package report

import (
	"encoding/json"

	"github.com/beckon-fleet/beckon/api"
)

// Limits of one report.
const (
	maxDeployments = 100
	maxVolumes     = 1000
	maxReportBytes = api.MaxBody / 2
)

// itemCount returns the number of parts into which r can be split. All volumes
// count as one item, because the server replaces its whole list of the node's
// volumes with the reported list.
func itemCount(r api.Report) int {
	n := len(r.Events) + len(r.Deployments) + len(r.UnexpectedDeployments)
	if r.Volumes != nil {
		n++
	}
	return n
}

// truncate shrinks r to fit in one request and reports whether anything was
// removed. It never removes events.
func truncate(r *api.Report) (truncated bool) {
	before, budget := itemCount(*r), maxReportBytes
	takeWithinBudget(r.Events, maxEvents, &budget)
	r.Deployments = takeWithinBudget(r.Deployments, maxDeployments, &budget)
	r.UnexpectedDeployments = takeWithinBudget(r.UnexpectedDeployments, maxDeployments, &budget)
	if len(takeWithinBudget(r.Volumes, maxVolumes, &budget)) < len(r.Volumes) {
		r.Volumes = nil
	}
	return itemCount(*r) < before
}

// takeWithinBudget returns up to limit leading items whose JSON fits in *budget
// bytes, and deducts their size from *budget. The first item of a report is taken
// regardless of its size.
func takeWithinBudget[T any](items []T, limit int, budget *int) []T {
	for i, item := range items {
		data, _ := json.Marshal(item) // an error surfaces when the report is sent
		if i == limit || len(data) > *budget && *budget < maxReportBytes {
			return items[:i]
		}
		*budget -= len(data)
	}
	return items
}

// split divides a report of at least two items into two non-empty reports.
func split(r api.Report) []api.Report {
	a, b := api.Report{AsOf: r.AsOf}, r
	switch e, d, u := len(r.Events), len(r.Deployments), len(r.UnexpectedDeployments); {
	case r.Volumes != nil:
		a.Volumes, b.Volumes = r.Volumes, nil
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
