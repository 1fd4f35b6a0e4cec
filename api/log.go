package api

import (
	"bytes"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// ListLogLeases lists what the server wants to read of the node's apps now
// (PROTOCOL.md section 8). It is state and no command: who finds a lease reads,
// and who no longer finds it stops.
var ListLogLeases = Endpoint[LogLeasesRequest, LogLeasesResponse]{Method: http.MethodGet, Path: "/agent/v1/logs"}

// LogLeasesRequest is empty: the certificate says which node asks.
type LogLeasesRequest struct{}

// LogLeasesResponse is all leases of the node.
type LogLeasesResponse struct {
	Leases []LogLease `json:"leases"`
	Cursor int64      `json:"cursor"` // the logs cursor that this answer is of
}

// LogLease asks for what the instances of an app write: of each what it wrote
// after a moment, and with follow what it will write. The agent ends it by
// itself at until, which is later each time that the lease is listed.
type LogLease struct {
	ID        string               `json:"id"`
	AppID     string               `json:"app_id"`
	Follow    bool                 `json:"follow"`          // go on with what comes
	Since     *time.Time           `json:"since,omitempty"` // not before, by the server's clock
	After     map[string]time.Time `json:"after,omitempty"` // by deployment, the newest line that the server has, by the node's clock; it counts instead of since
	Tail      *int                 `json:"tail,omitempty"`  // at most so many lines of each instance, the last ones; absent is all
	Seq       int64                `json:"seq"`             // of the last post that the server took
	ExpiresAt time.Time            `json:"expires_at"`      // by the server's clock
}

// PostLog brings lines of a lease. A repeat, known by its n, is answered like
// the first. not_found says that the lease has ended: nobody listens any more.
var PostLog = Endpoint[PostLogRequest, PostLogResponse]{Method: http.MethodPost, Path: "/agent/v1/logs/{id}", Errors: []Code{NotFound}}

// PostLogRequest is lines of one deployment, or a word about why there are none.
type PostLogRequest struct {
	ID           string    `path:"id" json:"-"`
	Seq          int64     `json:"seq" limit:"1.."`                      // one more than that of the post before it
	DeploymentID string    `json:"deployment_id,omitempty" limit:"..64"` // whose lines they are
	Lines        []LogLine `json:"lines,omitempty" limit:"..500"`        // in the order in which they were written
	Note         string    `json:"note,omitempty" limit:"..4096"`        // for a person: why lines are missing
	End          bool      `json:"end,omitempty"`                        // of a lease without follow: this was all
}

// PostLogResponse is empty.
type PostLogResponse struct{}

// LogLine is one line that a program wrote. No two lines of a deployment have
// the same time, unless the node's clock cannot tell them apart.
type LogLine struct {
	At     time.Time `json:"at"`                  // by the node's clock
	Stream string    `json:"stream"`              // stdout or stderr
	Line   string    `json:"line" limit:"..2000"` // without its end
}

// Validate bounds the post and names what is malformed.
func (r PostLogRequest) Validate() error {
	switch {
	case r.Seq < 1:
		return Errorf(Invalid, "n counts the posts of a lease, from 1")
	case len(r.Lines) > MaxLines:
		return Errorf(Invalid, "lines: there are %d, and %d is the most", len(r.Lines), MaxLines)
	case r.DeploymentID != "" && !nameOf(r.DeploymentID, 64), r.DeploymentID == "" && len(r.Lines) > 0:
		return Errorf(Invalid, "deployment_id must be 1 to 64 letters, digits, - and _ where there are lines")
	case len(r.Note) > MaxMessage:
		return Errorf(Invalid, "note is longer than %d bytes", MaxMessage)
	}
	for _, l := range r.Lines {
		if len(l.Line) > MaxLine {
			return Errorf(Invalid, "lines: one is longer than %d bytes; an agent cuts it", MaxLine)
		}
	}
	return nil
}

// SanitizeLogLine makes a line of what a program wrote: without its end, valid UTF-8,
// and cut and marked where it is longer than MaxLine.
func SanitizeLogLine(raw []byte) string {
	const mark = "…"
	raw = bytes.TrimSuffix(bytes.TrimSuffix(raw, []byte("\n")), []byte("\r"))
	long := len(raw) > MaxLine
	line := strings.ToValidUTF8(string(raw[:min(len(raw), MaxLine+utf8.UTFMax)]), "\uFFFD")
	if !long && len(line) <= MaxLine {
		return line
	}
	end := MaxLine - len(mark)
	if len(line) <= end {
		return line + mark
	}
	for !utf8.RuneStart(line[end]) {
		end--
	}
	return line[:end] + mark
}

// GetAppLogs is what the instances of an app wrote, on all nodes where they may
// be, and with follow what they will write (PROTOCOL.md section 13). It is text
// for people; who accepts application/x-ndjson or text/event-stream gets an
// AppLogLine for each line. A node that does not answer is named in words.
var GetAppLogs = RawEndpoint{
	Method: http.MethodGet, Path: "/api/v1/apps/{app}/logs", Scope: ScopeRead, ContentType: "text/plain", AltContentTypes: []string{"application/x-ndjson", "text/event-stream"},
	Params: AppLogsRequest{}, Errors: []Code{NotFound, NodeInactive},
}

// AppLogsRequest says of which lines. Without since and after it begins with
// the last 100 of each instance.
type AppLogsRequest struct {
	App         string    `path:"app" json:"-"`             // id or name
	Node        string    `query:"node" json:"-"`           // id or name; every node of the app unless said
	Tail        string    `query:"tail" json:"-"`           // at most so many lines of each instance, the last ones: a number, or all
	Since       time.Time `query:"since" json:"-"`          // not before; RFC 3339, by the server's clock
	After       string    `query:"after" json:"-"`          // go on behind these lines: the place of the last one of each deployment, with commas in between
	Follow      bool      `query:"follow" json:"-"`         // go on with those to come
	LastEventID string    `header:"Last-Event-ID" json:"-"` // of an event stream that ended: as after, unless that is said
}

// Validate refuses a tail and places that are none.
func (r AppLogsRequest) Validate() error {
	if _, err := r.TailLines(); err != nil {
		return err
	}
	_, err := r.Positions()
	return err
}

// TailLines is how many of the last lines are asked for; nil is all.
func (r AppLogsRequest) TailLines() (*int, error) {
	usual := 100
	switch {
	case r.Tail == "all", r.Tail == "" && (!r.Since.IsZero() || r.After != "" || r.LastEventID != ""):
		return nil, nil
	case r.Tail == "":
		return &usual, nil
	}
	n, err := strconv.ParseUint(r.Tail, 10, 31)
	if err != nil {
		return nil, Errorf(Invalid, "tail must be a number of lines, or all, not %q", r.Tail)
	}
	most := int(n)
	return &most, nil
}

// Positions are the lines behind which to go on: their times, by deployment.
func (r AppLogsRequest) Positions() (map[string]time.Time, error) {
	text := r.After
	if text == "" {
		text = r.LastEventID
	}
	if text == "" {
		return nil, nil
	}
	places := map[string]time.Time{}
	for place := range strings.SplitSeq(text, ",") {
		deployment, moment, _ := strings.Cut(place, "@")
		at, err := time.Parse(time.RFC3339Nano, moment)
		if err != nil || !nameOf(deployment, 64) {
			return nil, Errorf(Invalid, "after must be places of lines, as dep_…@2026-12-17T09:00:00.123456789Z, not %q", place)
		}
		places[deployment] = at
	}
	return places, nil
}

// AppLogLine is a line of an app as operators get it; or, without one, a note:
// what a person should know of lines that are missing.
type AppLogLine struct {
	Node         string `json:"node,omitempty"`          // its name
	DeploymentID string `json:"deployment_id,omitempty"` // that wrote the line
	*LogLine
	Note string `json:"note,omitempty"`
}

// Position is where the line stands, for the after of a later request; "" for a
// note.
func (l AppLogLine) Position() string {
	if l.LogLine == nil {
		return ""
	}
	return l.DeploymentID + "@" + l.At.Format(time.RFC3339Nano)
}
