package api

import (
	"encoding/json"
	"net/http"
	"time"
)

// Diagnostics has a node look at its way to the server, and at itself. It changes
// nothing there.
var Diagnostics = Kind[DiagnosticsPayload, Diagnosis]{
	name:       "diagnostics",
	tier:       TierObserve,
	deadline:   5 * time.Minute,
	afterCrash: RecoveryRerun,
	lane:       func(DiagnosticsPayload) string { return "diagnostics" },
}

// DiagnosticsPayload says how thorough to be.
type DiagnosticsPayload struct {
	StreamDurationS int `json:"stream_duration_s,omitempty" limit:"0..60"` // for how long a stream is watched: 20 s unless said, at most 60
}

// Validate bounds the time that it takes.
func (p DiagnosticsPayload) Validate() error {
	if p.StreamDurationS < 0 || p.StreamDurationS > int(MaxWait) {
		return Errorf(Invalid, "stream_duration_s must be 0 to %d", MaxWait)
	}
	return nil
}

// Diagnosis is what was found, in the order in which a call meets it.
type Diagnosis struct {
	TakenAt  time.Time `json:"taken_at"`
	Server   string    `json:"server"` // that was looked for
	Findings []Finding `json:"findings" limit:"..50"`
}

// Finding is what became of one check.
type Finding struct {
	Check   string        `json:"check" limit:"1..40"`
	Status  FindingStatus `json:"status"`
	Message string        `json:"message" limit:"..4096"`
	Advice  string        `json:"advice,omitempty" limit:"..4096"` // what to do about it
}

// FindingStatus says how bad it is.
type FindingStatus string

// What a check can find.
const (
	FindingOK      FindingStatus = "ok"
	FindingWarning FindingStatus = "warning" // it works, but worse than it could
	FindingFailure FindingStatus = "failure"
)

// ProbeStream is a stream that says nothing: it begins after a while, and ends after
// another. With it an agent sees what is done to streams and long answers on its way.
var ProbeStream = RawEndpoint{
	Method: http.MethodGet, Path: "/agent/v1/probe", Params: ProbeRequest{}, ContentType: "text/event-stream", AllowUnapproved: true, Errors: []Code{Invalid},
}

// ProbeRequest says how long.
type ProbeRequest struct {
	DelayS    int `query:"delay_s" json:"-" limit:"0..60"`    // seconds until it begins
	DurationS int `query:"duration_s" json:"-" limit:"0..60"` // and from then on until it ends
}

// Validate bounds both.
func (r ProbeRequest) Validate() error {
	if r.DelayS < 0 || r.DelayS > int(MaxWait) || r.DurationS < 0 || r.DurationS > int(MaxWait) {
		return Errorf(Invalid, "after and hold must be 0 to %d seconds", MaxWait)
	}
	return nil
}

// PostDiagnosis keeps what an agent has found. Of each node there is the last one.
var PostDiagnosis = Endpoint[DiagnosisRequest, DiagnosisResponse]{Method: http.MethodPost, Path: "/agent/v1/diagnosis", AllowUnapproved: true}

// DiagnosisRequest is that, and what makes it large: some on the way take small bodies only.
type DiagnosisRequest struct {
	Diagnosis
	Padding string `json:"padding,omitempty"`
}

// DiagnosisResponse says that it is kept.
type DiagnosisResponse struct{}

// Validate names the first member that breaks its rule.
func (d Diagnosis) Validate() error {
	if len(d.Findings) > 50 {
		return Errorf(Invalid, "findings has %d items, and 50 is the most", len(d.Findings))
	}
	for i, f := range d.Findings {
		if f.Check == "" || len(f.Check) > 40 || len(f.Message) > MaxMessage || len(f.Advice) > MaxMessage {
			return Errorf(Invalid, "findings[%d]: check must be 1 to 40 bytes, message and advice at most %d", i, MaxMessage)
		}
		if f.Status != FindingOK && f.Status != FindingWarning && f.Status != FindingFailure {
			return Errorf(Invalid, "findings[%d]: status must be ok, warning or failure", i)
		}
	}
	if text, err := json.Marshal(d); err != nil || len(text) > MaxOutput {
		return Errorf(Invalid, "a diagnosis has at most %d bytes without its padding", MaxOutput)
	}
	return nil
}

// GetDiagnosis is what the agent of a node has found last.
var GetDiagnosis = Endpoint[NodeRequest, Diagnosis]{
	Method: http.MethodGet, Path: "/api/v1/nodes/{node}/diagnosis", Scope: ScopeRead, Errors: []Code{NotFound},
}
