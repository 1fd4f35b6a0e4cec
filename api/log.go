package api

import (
	"bytes"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// ListLogLeases lists the app logs that the server currently requests from the
// calling node. Each entry is a lease: a request for logs that expires unless it
// is renewed. Leases are desired state rather than commands: the agent sends logs
// for as long as a lease is listed. See PROTOCOL.md, "Logs".
var ListLogLeases = Endpoint[LogLeasesRequest, LogLeasesResponse]{
	Method: http.MethodGet, Path: "/agent/v1/logs",
}

// LogLeasesRequest is empty. The node is identified by its credentials.
type LogLeasesRequest struct{}

// LogLeasesResponse is the complete list of a node's log leases.
type LogLeasesResponse struct {
	Leases []LogLease `json:"leases"`
	// Version of the lease list, comparable to `cursors.logs` in a heartbeat
	// response.
	Cursor int64 `json:"cursor"`
}

// LogLease requests the output of the instances of an app on a node.
type LogLease struct {
	ID    string `json:"id"`
	AppID string `json:"app_id"`
	// App name.
	App string `json:"app"`
	// Service names. Default: all services.
	Services []string `json:"services,omitempty"`
	// Continue sending new lines as they are written.
	Follow bool `json:"follow"`
	// Send only lines at or after this time (server clock).
	Since *time.Time `json:"since,omitempty"`
	// Timestamp (node clock) of the last line that the server received, by instance ID.
	// Overrides since and tail for those instances.
	After map[string]time.Time `json:"after,omitempty"`
	// Send only this many of each instance's most recent lines. Default: all.
	Tail *int `json:"tail,omitempty"`
	// Sequence number of the last batch of lines that the server accepted.
	Seq int64 `json:"seq"`
	// Time (server clock) at which the agent must stop. Each call to
	// [ListLogLeases] extends it to one minute after that call.
	ExpiresAt time.Time `json:"expires_at"`
}

// PostLog uploads a batch of lines for a log lease. A batch whose seq was
// already accepted succeeds with no effect. It fails with not_found once the
// lease has been released, and the agent must then stop sending.
var PostLog = Endpoint[PostLogRequest, PostLogResponse]{
	Method: http.MethodPost, Path: "/agent/v1/logs/{id}",
	Errors: []Code{NotFound},
}

// PostLogRequest carries log lines from one instance, or a note about missing
// lines.
type PostLogRequest struct {
	// Lease ID.
	ID string `path:"id" json:"-"`
	// Batch number: one more than that of the previous batch.
	Seq int64 `json:"seq" limit:"1.."`
	// Instance that wrote the lines. Required if there are any.
	InstanceID string `json:"instance_id,omitempty" limit:"..255"`
	// Service name.
	Service string `json:"service,omitempty"`
	// Replica number, starting at 1.
	Replica int `json:"replica,omitempty"`
	// Lines in the order they were written.
	Lines []LogLine `json:"lines,omitempty" limit:"..500"`
	// Human-readable explanation of missing lines.
	Note string `json:"note,omitempty" limit:"..4096"`
	// Marks the final batch. Used only for a lease whose follow field is false.
	End bool `json:"end,omitempty"`
}

// PostLogResponse is empty.
type PostLogResponse struct{}

// LogLine is one line of an instance's output.
type LogLine struct {
	// Timestamp (node clock). It identifies the line within its instance, up
	// to the clock's resolution.
	At time.Time `json:"at"`
	// Either stdout or stderr.
	Stream string `json:"stream"`
	// Text without the line terminator. The agent truncates lines to 2000
	// bytes, ending in "…", and replaces invalid UTF-8.
	Line string `json:"line" limit:"..2000"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r PostLogRequest) Validate() error {
	switch {
	case r.Seq < 1:
		return Errorf(Invalid, "seq must be at least 1")
	case len(r.Lines) > MaxLogLines:
		return Errorf(Invalid, "lines has %d items (maximum: %d)", len(r.Lines), MaxLogLines)
	case r.InstanceID != "" && !isKey(r.InstanceID, 255), r.InstanceID == "" && len(r.Lines) > 0:
		return Errorf(Invalid,
			"instance_id is required with lines and must be 1 to 255 letters, digits, -, _ or .")
	case r.Service != "" && !ValidServiceName(r.Service):
		return Errorf(Invalid, "service is not a valid service name")
	case r.Replica < 0 || r.Replica > MaxInstances:
		return Errorf(Invalid, "replica must be 1 to %d", MaxInstances)
	case len(r.Note) > MaxMessage:
		return Errorf(Invalid, "note is longer than %d bytes", MaxMessage)
	}
	for _, l := range r.Lines {
		if len(l.Line) > MaxLogLineBytes {
			return Errorf(Invalid, "lines: a line is longer than %d bytes and must be truncated", MaxLogLineBytes)
		}
	}
	return nil
}

// SanitizeLogLine strips the line terminator from raw, replaces invalid UTF-8
// and truncates the result to [MaxLogLineBytes] bytes, marking truncation with an
// ellipsis.
func SanitizeLogLine(raw []byte) string {
	const ellipsis = "…"
	raw = bytes.TrimSuffix(bytes.TrimSuffix(raw, []byte("\n")), []byte("\r"))
	truncated := len(raw) > MaxLogLineBytes
	line := strings.ToValidUTF8(string(raw[:min(len(raw), MaxLogLineBytes+utf8.UTFMax)]), "\uFFFD")
	if !truncated && len(line) <= MaxLogLineBytes {
		return line
	}
	end := MaxLogLineBytes - len(ellipsis)
	if len(line) <= end {
		return line + ellipsis
	}
	for !utf8.RuneStart(line[end]) {
		end--
	}
	return line[:end] + ellipsis
}

// GetAppLogs streams an app's logs from the nodes that run it. The server does
// not store logs, so those of removed instances are unavailable.
//
// The default format is plain text without terminal escapes. With
// application/x-ndjson or text/event-stream, each record is an [AppLogLine] and
// a keepalive is sent at least every 15 seconds. SSE events are named "line" or
// "note". The id of a line event is its position (INSTANCE@TIME), from which a
// client can resume.
//
// A note reports nodes that are offline or do not respond within 20 seconds,
// and lines dropped for a slow client. A client that stops reading for 10
// seconds is disconnected and can resume with the after parameter.
var GetAppLogs = RawEndpoint{
	Method: http.MethodGet, Path: "/api/v1/apps/{app}/logs", Scope: ScopeRead,
	ContentType: "text/plain", AltContentTypes: []string{"application/x-ndjson", "text/event-stream"},
	Params: AppLogsRequest{}, Errors: []Code{NotFound, NodeInactive, WrongNodeKind},
	AllowAppLimitedTokens: true,
}

// AppLogsRequest selects the log lines to return.
type AppLogsRequest struct {
	// App ID or name.
	App string `path:"app" json:"-"`
	// ID or name of an active node. Default: all of the app's nodes.
	Node string `query:"node" json:"-"`
	// Comma-separated service names. Default: all services.
	Service string `query:"service" json:"-"`
	// Number of recent lines per instance, or "all". Default: 100, or all if
	// since or after is set.
	Tail string `query:"tail" json:"-"`
	// Return only lines at or after this RFC 3339 time (server clock).
	Since time.Time `query:"since" json:"-"`
	// Resume after these comma-separated INSTANCE@TIME positions. The since
	// and tail parameters apply only to instances not listed.
	After string `query:"after" json:"-"`
	// Continue streaming new lines, including from new instances.
	Follow bool `query:"follow" json:"-"`
	// Resume position of an event stream. Ignored if after is set.
	LastEventID string `header:"Last-Event-ID" json:"-"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r AppLogsRequest) Validate() error {
	if _, err := r.TailLines(); err != nil {
		return err
	}
	if _, err := r.Positions(); err != nil {
		return err
	}
	return validateServiceNames("service", r.Services())
}

// Services returns the requested service names, or nil for all.
func (r AppLogsRequest) Services() []string {
	if r.Service == "" {
		return nil
	}
	return strings.Split(r.Service, ",")
}

// TailLines returns the number of recent lines requested, or nil for all.
func (r AppLogsRequest) TailLines() (*int, error) {
	defaultTail := 100
	switch {
	case r.Tail == "all", r.Tail == "" && (!r.Since.IsZero() || r.After != "" || r.LastEventID != ""):
		return nil, nil
	case r.Tail == "":
		return &defaultTail, nil
	}
	n, err := strconv.ParseUint(r.Tail, 10, 31)
	if err != nil {
		return nil, Errorf(Invalid, "tail must be a number of lines, or all, not %q", r.Tail)
	}
	lines := int(n)
	return &lines, nil
}

// Positions returns the timestamps to resume after, by instance ID.
func (r AppLogsRequest) Positions() (map[string]time.Time, error) {
	text := r.After
	if text == "" {
		text = r.LastEventID
	}
	if text == "" {
		return nil, nil
	}
	positions := map[string]time.Time{}
	for position := range strings.SplitSeq(text, ",") {
		instance, timestamp, _ := strings.Cut(position, "@")
		at, err := time.Parse(time.RFC3339Nano, timestamp)
		if err != nil || !isKey(instance, 255) {
			return nil, Errorf(Invalid,
				"after: invalid log position %q (example: 3f2a9c…@2026-12-17T09:00:00.123456789Z)",
				position)
		}
		positions[instance] = at
	}
	return positions, nil
}

// AppLogLine is a record in an app's log stream: either a line or a note about
// missing lines.
type AppLogLine struct {
	// Node name.
	Node string `json:"node,omitempty"`
	// Instance that wrote the line.
	InstanceID string `json:"instance_id,omitempty"`
	// Service name.
	Service string `json:"service,omitempty"`
	// Replica number, starting at 1.
	Replica int `json:"replica,omitempty"`
	*LogLine
	// Human-readable explanation of missing lines.
	Note string `json:"note,omitempty"`
}

// Position returns the value for [AppLogsRequest.After] that resumes after this
// line, or "" for a note.
func (l AppLogLine) Position() string {
	if l.LogLine == nil {
		return ""
	}
	return l.InstanceID + "@" + l.At.Format(time.RFC3339Nano)
}
