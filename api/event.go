package api

import (
	"net/http"
	"time"
)

// Event records a change in the cluster. It is stored atomically with the
// change and retained for 90 days by default.
type Event struct {
	// Time-ordered ID.
	ID string    `json:"id"`
	At time.Time `json:"at"`
	// Event type, such as node_joined, command_acked or deployment_running.
	// Types reported by agents have the prefix `agent_`. New types may be
	// added.
	Kind   string `json:"kind"`
	NodeID string `json:"node_id,omitempty"`
	AppID  string `json:"app_id,omitempty"`
	// ID of the affected resource, such as a command or deployment.
	Subject string `json:"subject,omitempty"`
	Message string `json:"message,omitempty"`
}

// ListEvents lists or streams events, oldest first by default. The after
// parameter is the ID of the last event seen.
//
// With "Accept: application/x-ndjson", it returns one event per line without
// pagination. With "Accept: text/event-stream", it streams events with their ID
// as the SSE id and their kind as the SSE event, and honors Last-Event-ID. Live
// streams start at the current time unless after or since is set, and send a
// keepalive at least every 15 seconds.
//
// On PostgreSQL an event can become visible up to 2 seconds after later ones.
// Streams compensate for this; polling clients should overlap their queries
// using since.
var ListEvents = Endpoint[ListEventsRequest, Page[Event]]{
	Method: http.MethodGet, Path: "/api/v1/events", Scope: ScopeRead,
}

// ListEventsRequest holds the parameters of [ListEvents].
type ListEventsRequest struct {
	PageRequest
	// Filter by node ID or name.
	Node string `query:"node" json:"-"`
	// Filter by app ID or name.
	App string `query:"app" json:"-"`
	// Filter by the ID of a command, deployment or token.
	Subject string `query:"subject" json:"-"`
	// Sort from newest to oldest. Not supported for streams.
	NewestFirst bool `query:"newest_first" json:"-"`

	// Return only events at or after this RFC 3339 time.
	Since time.Time `query:"since" json:"-"`
	// With NDJSON, continue streaming new events.
	Follow bool `query:"follow" json:"-"`
}
