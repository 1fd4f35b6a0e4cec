package agent

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// However much there is to tell, each report fits, and the last one leaves nothing out.
func TestReportsFit(t *testing.T) {
	found := api.UnexpectedInstance{Spec: &api.AppSpec{Env: map[string]string{"A": strings.Repeat("x", api.MaxDocument-100)}}}
	known := api.DeploymentReport{Message: strings.Repeat("x", api.MaxMessage)}
	left := api.Report{Events: make([]api.EventReport, maxEvents)}
	for i := range left.Events {
		left.Events[i].Message = known.Message
	}
	for range 150 {
		left.Deployments = append(left.Deployments, known)
		left.UnexpectedInstances = append(left.UnexpectedInstances, api.UnexpectedInstance{DeploymentReport: known})
	}
	left.UnexpectedInstances = append(left.UnexpectedInstances, found, found, found)
	for reports := 0; ; reports++ {
		now := left
		more := cut(&now)
		text, err := json.Marshal(now)
		if err != nil || len(text) > api.MaxBody || len(now.Events)+len(now.Deployments)+len(now.UnexpectedInstances) == 0 || reports > 10 {
			t.Fatalf("report %d has %d bytes, %v", reports, len(text), err)
		}
		left.Events, left.Deployments, left.UnexpectedInstances = nil, left.Deployments[len(now.Deployments):], left.UnexpectedInstances[len(now.UnexpectedInstances):]
		if rest := len(left.Deployments) + len(left.UnexpectedInstances); more != (rest > 0) {
			t.Fatalf("there are %d more, and it says %t", rest, more)
		} else if !more {
			return
		}
	}
}
