package api

import (
	"encoding/json"
	"net/http"
	"time"
)

// Diagnostics runs read-only checks of a node and its network path to the
// server. See PROTOCOL.md, "Network diagnostics".
var Diagnostics = Kind[DiagnosticsPayload, Diagnosis]{
	name:     "diagnostics",
	tier:     TierObserve,
	timeout:  5 * time.Minute,
	recovery: RecoveryRerun,
	lane:     func(DiagnosticsPayload) string { return "diagnostics" },
}

// DiagnosticsPayload is the payload of a diagnostics command.
type DiagnosticsPayload struct {
	// Seconds to hold the test stream open. Default: 20.
	StreamDurationS int `json:"stream_duration_s,omitempty" limit:"0..60"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (p DiagnosticsPayload) Validate() error {
	if p.StreamDurationS < 0 || p.StreamDurationS > int(MaxWait) {
		return Errorf(Invalid, "stream_duration_s must be 0 to %d", MaxWait)
	}
	return nil
}

// Diagnosis is the result of a node's diagnostic checks. It is limited to 64
// KiB of JSON.
type Diagnosis struct {
	TakenAt time.Time `json:"taken_at"`
	// URL of the server that was tested.
	Server string `json:"server"`
	// Check results, ordered by the stages of establishing a connection.
	Findings []Finding `json:"findings" limit:"..50"`
}

// Finding is the result of one diagnostic check.
type Finding struct {
	// Name of the check, such as dns.
	Check   string        `json:"check" limit:"1..40"`
	Status  FindingStatus `json:"status"`
	Message string        `json:"message" limit:"..4096"`
	// Suggested remedy.
	Advice string `json:"advice,omitempty" limit:"..4096"`
}

// FindingStatus is the severity of a finding.
type FindingStatus string

// Finding statuses.
const (
	FindingOK      FindingStatus = "ok"
	FindingWarning FindingStatus = "warning" // working, but degraded
	FindingFailure FindingStatus = "failure"
)

// ProbeStream returns a test event stream with a chosen delay and duration.
// Agents use it to detect proxies that buffer streams or time out slow
// responses. See PROTOCOL.md, "Network diagnostics".
var ProbeStream = RawEndpoint{
	Method: http.MethodGet, Path: "/agent/v1/probe", Params: ProbeRequest{},
	ContentType: "text/event-stream", AllowUnapproved: true,
	Errors: []Code{Invalid},
}

// ProbeRequest sets the timing of a test stream.
type ProbeRequest struct {
	// Seconds to wait before starting the response. Default: 0.
	DelayS int `query:"delay_s" json:"-" limit:"0..60"`
	// Seconds to hold the stream open once started. Default: 0.
	DurationS int `query:"duration_s" json:"-" limit:"0..60"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r ProbeRequest) Validate() error {
	if r.DelayS < 0 || r.DelayS > int(MaxWait) || r.DurationS < 0 || r.DurationS > int(MaxWait) {
		return Errorf(Invalid, "delay_s and duration_s must be 0 to %d seconds", MaxWait)
	}
	return nil
}

// PostDiagnosis stores the calling node's diagnosis, replacing the previous
// one.
var PostDiagnosis = Endpoint[DiagnosisRequest, DiagnosisResponse]{
	Method: http.MethodPost, Path: "/agent/v1/diagnosis", AllowUnapproved: true, ReplacesState: true,
}

// DiagnosisRequest carries a diagnosis.
type DiagnosisRequest struct {
	Diagnosis
	// Ignored filler, used to detect proxies that limit the request body size.
	Padding string `json:"padding,omitempty"`
}

// DiagnosisResponse is an empty object confirming that the diagnosis was
// stored.
type DiagnosisResponse struct{}

// Validate returns an [Invalid] error for the first invalid field.
func (d Diagnosis) Validate() error {
	if len(d.Findings) > 50 {
		return Errorf(Invalid, "findings has %d items (maximum: 50)", len(d.Findings))
	}
	for i, f := range d.Findings {
		if f.Check == "" || len(f.Check) > 40 || len(f.Message) > MaxMessage || len(f.Advice) > MaxMessage {
			return Errorf(Invalid,
				"findings[%d]: check must be 1 to 40 bytes, message and advice at most %d",
				i, MaxMessage)
		}
		if f.Status != FindingOK && f.Status != FindingWarning && f.Status != FindingFailure {
			return Errorf(Invalid, "findings[%d]: status must be ok, warning or failure", i)
		}
	}
	if data, err := json.Marshal(d); err != nil || len(data) > MaxOutput {
		return Errorf(Invalid, "diagnosis must be at most %d bytes, excluding padding", MaxOutput)
	}
	return nil
}

// GetDiagnosis returns the latest diagnosis reported by a node. It fails with
// not_found if there is none.
var GetDiagnosis = Endpoint[NodeRequest, Diagnosis]{
	Method: http.MethodGet, Path: "/api/v1/nodes/{node}/diagnosis", Scope: ScopeRead, Errors: []Code{NotFound},
}
