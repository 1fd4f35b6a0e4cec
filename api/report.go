package api

import (
	"encoding/json"
	"net/http"
	"time"
)

// PostReport says what really runs on a node, and what it noticed (PROTOCOL.md
// section 8). It is idempotent. A report that names another node's deployment
// is refused whole with not_owner.
var PostReport = Endpoint[Report, ReportResponse]{Method: http.MethodPost, Path: "/agent/v1/report", Errors: []Code{NotOwner}}

// Report is at most 500 deployments, 100 instances that were found and 100 events.
type Report struct {
	AsOf                *time.Time           `json:"as_of,omitempty"`                              // server_time of the answer to the last hello before the agent looked
	Deployments         []DeploymentReport   `json:"deployments,omitempty" limit:"..500"`          // of those that are active as that answer says
	UnexpectedInstances []UnexpectedInstance `json:"unexpected_instances,omitempty" limit:"..100"` // of others
	Events              []EventReport        `json:"events,omitempty" limit:"..100"`
}

// DeploymentReport is what an agent sees of one deployment: running, stopped,
// failed or removed.
type DeploymentReport struct {
	DeploymentID string           `json:"deployment_id"`
	State        DeploymentState  `json:"state"`
	Message      string           `json:"message,omitempty" limit:"..4096"`
	Instance     *RunningInstance `json:"instance,omitempty"`
}

// EventReport is what an agent noticed, as a command that does not verify.
type EventReport struct {
	Kind    string    `json:"kind" limit:"1..40"` // a name of at most 40 characters
	Message string    `json:"message" limit:"..4096"`
	At      time.Time `json:"at"`
}

// Validate bounds the report and names what is malformed.
func (r Report) Validate() error {
	if len(r.Deployments) > 500 || len(r.UnexpectedInstances) > 100 || len(r.Events) > 100 {
		return Errorf(TooLarge, "a report has at most 500 deployments, 100 instances that were found and 100 events")
	}
	for _, d := range r.Deployments {
		if err := d.Validate(); err != nil {
			return err
		}
	}
	for _, f := range r.UnexpectedInstances {
		if err := f.Validate(); err != nil {
			return err
		}
	}
	for _, e := range r.Events {
		if !nameOf(e.Kind, 40) || len(e.Message) > MaxMessage {
			return Errorf(Invalid, "events: kind is a name of at most 40 characters and message at most %d bytes", MaxMessage)
		}
	}
	return nil
}

// Validate bounds what is said of one deployment.
func (r DeploymentReport) Validate() error {
	switch r.State {
	case DeploymentRunning, DeploymentStopped, DeploymentFailed, DeploymentRemoved:
	default:
		return Errorf(Invalid, "deployment %q: state must be running, stopped, failed or removed", r.DeploymentID)
	}
	if len(r.Message) > MaxMessage {
		return Errorf(Invalid, "deployment %q: message is longer than %d bytes", r.DeploymentID, MaxMessage)
	}
	if text, err := json.Marshal(r.Instance); err != nil || len(text) > MaxOutput {
		return Errorf(Invalid, "deployment %q: instance has more than %d bytes", r.DeploymentID, MaxOutput)
	}
	return nil
}

// ReportResponse is empty.
type ReportResponse struct{}
