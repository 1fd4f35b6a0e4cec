package api

import (
	"net/http"
	"time"
)

// Stream opens the server-sent event stream that notifies a node of new work.
// Events never carry commands or secrets, so a lost event only adds latency.
// See PROTOCOL.md, "Event stream".
var Stream = RawEndpoint{
	Method: http.MethodGet, Path: "/agent/v1/stream", ContentType: "text/event-stream", AllowUnapproved: true,
	Callers: AnyNode,
}

// Stream event names. The data of a cursors event is a [Cursors] document; the
// others carry an empty object.
const (
	StreamOpening   = "opening"   // first event; more follow immediately
	StreamCursors   = "cursors"   // sent on connect and whenever the cursors change
	StreamOpen      = "open"      // follows the first cursors event; shows that no proxy is buffering
	StreamReconnect = "reconnect" // maximum stream age reached; reconnect immediately
	StreamReplaced  = "replaced"  // the node opened a newer stream
	StreamRevoked   = "revoked"   // the node may have been revoked; its next request confirms it
)

// Keepalive is the longest that a healthy stream goes without an event or
// comment.
const Keepalive = 15 * time.Second

// StreamQuietPeriod is how long the server waits after an event before it sends
// a keepalive comment.
const StreamQuietPeriod = 10 * time.Second
