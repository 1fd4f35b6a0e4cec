package api

import (
	"net/http"
	"time"
)

// ListServers lists the servers that share the database, ordered by name. With
// SQLite there is exactly one. A server that has stopped or is offline is listed
// for a day, or until another one starts with the same name.
var ListServers = Endpoint[ListServersRequest, Page[Server]]{
	Method: http.MethodGet, Path: "/api/v1/servers", Scope: ScopeRead,
}

// ListServersRequest holds the parameters of [ListServers].
type ListServersRequest struct{ PageRequest }

// Server describes one server process.
type Server struct {
	// Random ID that changes with each start.
	ID string `json:"id"`
	// Value of --server-name, or the host name.
	Name    string      `json:"name"`
	Version string      `json:"version"`
	State   ServerState `json:"state"`
	// Whether the server runs the fleet's background jobs, such as rollouts.
	Leader bool `json:"leader"`
	// Whether the server receives the database notifications of other servers.
	// Without them it still works, but more slowly.
	NotificationsConnected bool      `json:"notifications_connected"`
	StartedAt              time.Time `json:"started_at"`
	LastSeenAt             time.Time `json:"last_seen_at"`
	// How the server's version, clock or settings differ from the leader's.
	Warnings []string `json:"warnings,omitempty"`
}

// ServerState is the state of a [Server].
type ServerState string

// Server states.
const (
	ServerOnline   ServerState = "online"
	ServerDraining ServerState = "draining" // shutting down, but still serving requests
	ServerStopped  ServerState = "stopped"  // shut down gracefully
	ServerOffline  ServerState = "offline"  // crashed, frozen or cut off from the database
)

// Running reports whether a server in this state serves requests.
func (s ServerState) Running() bool { return s == ServerOnline || s == ServerDraining }
