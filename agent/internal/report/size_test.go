package report

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// Every truncated report fits in a request, and together they contain every item.
func TestTruncate(t *testing.T) {
	message := strings.Repeat("x", api.MaxMessage)
	deployment := api.DeploymentReport{Message: message, Instances: []api.Instance{{Message: message}}}
	small := api.UnexpectedDeployment{DeploymentReport: deployment}
	large := api.UnexpectedDeployment{
		RecoveryData: make([]byte, api.MaxBody/2),
	}
	remaining := api.Report{
		Events:                slices.Repeat([]api.EventReport{{Message: message}}, maxEvents),
		Deployments:           slices.Repeat([]api.DeploymentReport{deployment}, 150),
		UnexpectedDeployments: append(slices.Repeat([]api.UnexpectedDeployment{small}, 150), large, large, large),
	}
	for i := 0; itemCount(remaining) > 0; i++ {
		r := remaining
		truncated := truncate(&r)
		data, err := json.Marshal(r)
		if err != nil || len(data) > api.MaxBody || itemCount(r) == 0 || i > 15 {
			t.Fatalf("report %d has %d items and %d bytes, err = %v", i, itemCount(r), len(data), err)
		}
		remaining = api.Report{
			Deployments:           remaining.Deployments[len(r.Deployments):],
			UnexpectedDeployments: remaining.UnexpectedDeployments[len(r.UnexpectedDeployments):],
		}
		if want := itemCount(remaining) > 0; truncated != want {
			t.Fatalf("report %d: truncate() = %t, want %t", i, truncated, want)
		}
	}
}
