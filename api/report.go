package api

import (
	"encoding/json"
	"net/http"
	"time"
)

// PostReport reports the observed state of a node's instances, along with agent
// events. It is atomic and idempotent. If it mentions another node's
// deployment, the whole report fails with not_owner. See PROTOCOL.md,
// "Reports".
var PostReport = Endpoint[Report, ReportResponse]{
	Method: http.MethodPost, Path: "/agent/v1/report",
	Errors: []Code{NotOwner},
}

// Report is the state that an agent observed on its node.
type Report struct {
	// Lets the server detect stale state: it ignores the reported state of any app
	// that has a command result newer than this time. The value is the server_time
	// from the response to the last heartbeat that included `hello`. The agent must
	// have received that response before it inspected its instances.
	AsOf *time.Time `json:"as_of,omitempty"`
	// The state of the deployments listed in active_deployments of the heartbeat
	// response that as_of refers to.
	Deployments []DeploymentReport `json:"deployments,omitempty" limit:"..500"`
	// Deployments on the node that are not listed in active_deployments.
	UnexpectedDeployments []UnexpectedDeployment `json:"unexpected_deployments,omitempty" limit:"..100"`
	Events                []EventReport          `json:"events,omitempty" limit:"..100"`
	// All volumes on the node. If omitted, the previous list is retained.
	Volumes []VolumeStatus `json:"volumes,omitzero" limit:"..1000"`
}

// DeploymentReport is the observed state of one deployment.
type DeploymentReport struct {
	DeploymentID string `json:"deployment_id"`
	// One of running, degraded, stopped, removed, unknown (the runtime is
	// unavailable), starting (the message describes the progress of a deploy) or
	// failed (the deploy did not succeed).
	State DeploymentState `json:"state"`
	// Human-readable explanation of the state.
	Message string `json:"message,omitempty" limit:"..4096"`
	// Instance details, at most 64 KiB. If omitted, the previous details are
	// retained.
	Instances []Instance `json:"instances,omitempty"`
}

// EventReport is an event raised by an agent, such as a command failing
// signature verification.
type EventReport struct {
	// Event type: letters, digits, "-" and "_". The server adds the prefix
	// `agent_`.
	Kind    string `json:"kind" limit:"1..40"`
	Message string `json:"message" limit:"..4096"`
	// Time of the event (node clock). The stored event has the time of receipt.
	At time.Time `json:"at"`
}

// Validate returns a [TooLarge] error if the report has too many items, or an
// [Invalid] error for the first invalid item.
func (r Report) Validate() error {
	if len(r.Deployments) > 500 || len(r.UnexpectedDeployments) > 100 || len(r.Events) > 100 || len(r.Volumes) > 1000 {
		return Errorf(TooLarge,
			"a report may contain at most 500 deployments, 100 unexpected deployments, 100 events and 1000 volumes")
	}
	for _, d := range r.Deployments {
		if err := d.Validate(); err != nil {
			return err
		}
	}
	for _, u := range r.UnexpectedDeployments {
		if err := u.Validate(); err != nil {
			return err
		}
	}
	for _, e := range r.Events {
		if !isIdentifier(e.Kind, 40) || len(e.Message) > MaxMessage {
			return Errorf(Invalid,
				"events: kind must be 1 to 40 letters, digits, - or _, and message at most %d bytes",
				MaxMessage)
		}
	}
	var err error
	for i, volume := range r.Volumes {
		volume.validate(validator{err: &err}.index("volumes", i))
	}
	return err
}

// Validate returns an [Invalid] error for the first invalid field.
func (r DeploymentReport) Validate() error {
	switch r.State {
	case DeploymentRunning, DeploymentDegraded, DeploymentStopped, DeploymentRemoved,
		DeploymentUnknown, DeploymentStarting, DeploymentFailed:
	default:
		return Errorf(Invalid,
			"deployment %q: state must be running, degraded, stopped, removed, unknown, starting or failed",
			r.DeploymentID)
	}
	if len(r.Message) > MaxMessage {
		return Errorf(Invalid, "deployment %q: message is longer than %d bytes", r.DeploymentID, MaxMessage)
	}
	if data, err := json.Marshal(r.Instances); err != nil || len(data) > MaxOutput {
		return Errorf(Invalid, "deployment %q: instances has more than %d bytes", r.DeploymentID, MaxOutput)
	}
	return nil
}

// ReportResponse is empty.
type ReportResponse struct{}
