package api

import (
	"net/http"
	"time"
)

// Stream is the event stream that wakes a node (PROTOCOL.md section 4). Its
// events only wake, with comments in between. It never carries work, nor secrets; a
// lost event costs latency only.
var Stream = RawEndpoint{Method: http.MethodGet, Path: "/agent/v1/stream", ContentType: "text/event-stream", AllowUnapproved: true}

// The events of the stream. The data of cursors is a Cursors document, of the
// others an empty object.
const (
	StreamOpening   = "opening"   // the first: there is more to come at once
	StreamCursors   = "cursors"   // on connect, and when they change
	StreamOpen      = "open"      // after the first cursors: nothing on the way holds events back
	StreamReconnect = "reconnect" // the stream has lived for long enough, and another one is to be opened at once
	StreamReplaced  = "replaced"  // a newer stream of the node took over
	StreamRevoked   = "revoked"   // a hint: the answer to the next call says so
)

// Keepalive is the longest silence of a healthy stream: a comment comes at
// least as often.
const Keepalive = 15 * time.Second

// StreamQuietPeriod is for how long nothing follows an event, if there is nothing to say.
const StreamQuietPeriod = 10 * time.Second
