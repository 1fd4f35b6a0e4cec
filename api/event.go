package api

import (
	"net/http"
	"time"
)

// Event records a change in the fleet. It is stored atomically with the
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
	// Node name.
	Node  string `json:"node,omitempty"`
	AppID string `json:"app_id,omitempty"`
	// App name.
	App string `json:"app,omitempty"`
	// ID of the affected resource, such as a command or deployment.
	Subject string `json:"subject,omitempty"`
	Message string `json:"message,omitempty"`
}

// ListEvents lists or streams events, oldest first by default. The after
// parameter is the ID of the last event received.
//
// With "Accept: application/x-ndjson", it returns one event per line without
// pagination. With "Accept: text/event-stream", it streams events with their ID
// as the SSE id and their kind as the SSE event, and honors Last-Event-ID. Live
// streams start at the current time unless after or since is set, and send a
// keepalive at least every 15 seconds.
//
// Events become visible in the order of their IDs, so a client that polls with
// the after parameter does not miss any events.
var ListEvents = Endpoint[ListEventsRequest, Page[Event]]{
	Method: http.MethodGet, Path: "/api/v1/events", Scope: ScopeRead,
	AltContentTypes:       []string{"application/x-ndjson", "text/event-stream"},
	AllowAppLimitedTokens: true,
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

// EventKinds returns the values of [Event.Kind] that the server defines.
func EventKinds() []string {
	kinds := []string{
		"ca_staged", "ca_finished", "settings_stored", "server_restored",
		"server_offline", "leader_changed",
		"operator_token_created", "operator_token_replaced", "operator_token_revoked",
		"session_started", "session_ended",
		"join_token_created", "join_token_replaced", "machine_already_enrolled",
		"node_joined", "node_join_retried", "node_approved", "node_approval_failed",
		"node_online", "node_offline", "node_revoked", "node_left",
		"node_signing_changed", "node_state_reverted",
		"node_renamed", "node_relabeled", "node_availability_changed", "node_deleted",
		"duplicate_identity", "duplicate_identity_resolved",
		"app_stored", "app_removed", "app_rolled_back", "file_stored", "file_removed",
		"release_binary_added", "release_binary_lost", "release_removed",
		"image_pushed", "image_removed", "images_pruned",
		"deployment_waiting", "deployment_starting", "deployment_running", "deployment_stopped",
		"deployment_failed", "deployment_replaced", "deployment_removed", "deployment_unknown",
		"deployment_degraded", "volume_removed",
		"rollout_started", "rollout_paused", "rollout_resumed", "rollout_completed",
		"rollout_failed", "rollout_rolled_back", "rollout_canceled", "rollout_superseded",
		"upgrade_requested", "upgrade_withdrawn", "upgrade_succeeded", "upgrade_failed",
		"upgrade_rolled_back",
		"placement_add", "placement_update", "placement_move", "placement_remove", "fleet_resumed",
		"build_created", "build_succeeded", "build_failed", "build_canceled", "builder_configured",
		"operation_started", "operation_succeeded", "operation_failed", "operation_unknown",
		"database_running", "database_stopped", "database_storage_full", "database_writable",
		"database_adopted", "database_unmanaged", "database_password_stale",
		"database_lost", "database_removed", "database_purged",
		"orphan_found", "orphan_removed", "orphan_adopted",
		"secret_stored", "secret_removed", "secret_read_denied", "secrets_rekeyed",
		"access_granted", "access_revoked", "access_used",
		"backup_created", "backup_failed", "backup_copied", "backup_copy_failed",
		"backup_verified", "backup_verification_failed", "backup_recovered", "backup_deleted",
		"backup_schedule_set", "backup_schedule_deleted",
		"transfer_uploaded", "transfer_downloaded",
		"file_replaced", "registry_login_stored", "registry_login_removed",
		"git_credential_stored", "git_credential_removed", "webhook_stored", "webhook_removed",
		"ingress_configured", "route_failed",
		"mesh_configured", "mesh_range_changed", "mesh_failed", "mesh_peers_unreachable", "mesh_peers_recovered",
		"inventory_synced", "inventory_scope_changed", "collector_failed", "collector_recovered",
		"certificate_stored", "certificate_removed", "certificate_issued", "certificate_failed",
		"alert_firing", "alert_resolved", "alert_rule_changed",
		"alert_channel_stored", "alert_channel_removed", "alert_channel_tested",
		"batch_created", "batch_node_skipped",
		"batch_running", "batch_paused", "batch_done", "batch_canceled",
		"command_late_result", "result_for_unknown_command",
	}
	for _, state := range States {
		kinds = append(kinds, "command_"+string(state))
	}
	return kinds
}
