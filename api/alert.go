package api

import (
	"net/http"
	"time"
)

// AlertKind identifies the problem that an alert reports. New kinds may be
// added.
type AlertKind string

// Alert kinds.
const (
	AlertNodeOffline    AlertKind = "node_offline"     // a node stopped sending heartbeats
	AlertAppUnhealthy   AlertKind = "app_unhealthy"    // a deployed app is not running properly
	AlertRolloutFailed  AlertKind = "rollout_failed"   // failures stopped a rollout
	AlertBuildFailed    AlertKind = "build_failed"     // an app's latest build failed
	AlertDiskNearlyFull AlertKind = "disk_nearly_full" // a node's disk usage reached the threshold

	AlertIngressDown        AlertKind = "ingress_down"        // a node's reverse proxy is not ready
	AlertCertificateFailing AlertKind = "certificate_failing" // a route's certificate is missing or expiring
	AlertMeshDown           AlertKind = "mesh_down"           // a node's mesh has failed, or a gateway cannot reach it

	AlertInventoryStale AlertKind = "inventory_stale" // a Kubernetes cluster's inventory is not being updated

	AlertBackupFailed     AlertKind = "backup_failed"      // the latest backup, copy or verification failed
	AlertBackupOverdue    AlertKind = "backup_overdue"     // a scheduled backup or its off-node copy is late
	AlertDatabaseDown     AlertKind = "database_down"      // a managed database is not running
	AlertDatabaseReadOnly AlertKind = "database_read_only" // a managed database reached its storage limit
)

// AlertState indicates whether an alert's problem persists.
type AlertState string

// Alert states.
const (
	AlertFiring   AlertState = "firing"
	AlertResolved AlertState = "resolved"
)

// MaxAlertNodes is the maximum number of node names in an [Alert].
const MaxAlertNodes = 10

// Alert is a problem that needs attention. Nodes that develop the same problem
// at about the same time share one alert.
type Alert struct {
	// Time-ordered ID.
	ID    string     `json:"id"`
	Kind  AlertKind  `json:"kind"`
	State AlertState `json:"state"`
	// One-line description of the problem.
	Summary string `json:"summary"`
	// What to do about it. Commands are enclosed in backticks.
	Remedy string `json:"remedy"`
	// App name, if the alert concerns an app.
	App string `json:"app,omitempty"`
	// Number of nodes that are still affected or, once the alert is resolved,
	// that were affected. Zero if the alert does not concern particular nodes.
	NodeCount int `json:"node_count"`
	// Names of up to 10 of those nodes, sorted.
	Nodes []string `json:"nodes,omitempty"`
	// Time at which the server first observed the problem.
	StartedAt time.Time `json:"started_at"`
	// Time at which the alert fired, after its rule's delay.
	FiredAt    time.Time  `json:"fired_at"`
	ResolvedAt *time.Time `json:"resolved_at,omitempty"`
	// Why the alert was resolved, if the problem did not simply go away. For
	// example, its rule was disabled or its node was removed.
	Resolution string `json:"resolution,omitempty"`
}

// ListAlerts lists alerts, newest first.
var ListAlerts = Endpoint[ListAlertsRequest, Page[Alert]]{
	Method: http.MethodGet, Path: "/api/v1/alerts", Scope: ScopeRead,
}

// ListAlertsRequest holds the parameters of [ListAlerts].
type ListAlertsRequest struct {
	PageRequest
	// Filter by state. Default: all alerts.
	State AlertState `query:"state" json:"-"`
	// Filter by app name.
	App string `query:"app" json:"-"`
}

// Validate returns an [Invalid] error for an unknown state.
func (r ListAlertsRequest) Validate() error {
	return oneOf("state", r.State, AlertFiring, AlertResolved)
}

// AlertRule holds the settings of one kind of alert. All rules are enabled by
// default.
type AlertRule struct {
	Kind AlertKind `json:"kind"`
	// Display name, such as "Node offline".
	Title string `json:"title"`
	// One sentence that states when the rule fires.
	Description string `json:"description"`
	Enabled     bool   `json:"enabled"`
	// Seconds that a problem must last before an alert fires.
	DelayS int `json:"delay_s"`
	// Usage at which the rule fires. Omitted if the rule has no threshold.
	ThresholdPercent int `json:"threshold_percent,omitempty"`
}

// ListAlertRules lists alert rules, sorted by kind.
var ListAlertRules = Endpoint[ListAlertRulesRequest, Page[AlertRule]]{
	Method: http.MethodGet, Path: "/api/v1/alert-rules", Scope: ScopeRead,
}

// ListAlertRulesRequest holds the parameters of [ListAlertRules].
type ListAlertRulesRequest struct{ PageRequest }

// UpdateAlertRule changes a rule. Disabling a rule resolves its alerts.
var UpdateAlertRule = Endpoint[UpdateAlertRuleRequest, AlertRule]{
	Method: http.MethodPatch, Path: "/api/v1/alert-rules/{kind}", Scope: ScopeAdmin,
	Errors: []Code{NotFound},
}

// UpdateAlertRuleRequest holds the settings to change. Omitted fields keep
// their values.
type UpdateAlertRuleRequest struct {
	WriteOptions
	Kind    AlertKind `path:"kind" json:"-"`
	Enabled *bool     `json:"enabled,omitempty"`
	// Seconds that a problem must last before an alert fires.
	DelayS *int `json:"delay_s,omitempty" limit:"0..86400"`
	// Only for rules that have a threshold.
	ThresholdPercent *int `json:"threshold_percent,omitempty" limit:"10..99"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r UpdateAlertRuleRequest) Validate() error {
	switch {
	case r.DelayS != nil && (*r.DelayS < 0 || *r.DelayS > 86400):
		return Errorf(Invalid, "delay_s must be between 0 and 86400")
	case r.ThresholdPercent != nil && (*r.ThresholdPercent < 10 || *r.ThresholdPercent > 99):
		return Errorf(Invalid, "threshold_percent must be between 10 and 99")
	}
	return nil
}

// AlertChannel is a destination for notifications. Its URL is write-only.
type AlertChannel struct {
	Name string `json:"name"`
	// One of webhook, slack, ntfy or email. New values may be added.
	Service string `json:"service"`
	// Number of notifications waiting for delivery.
	Pending int `json:"pending"`
	// Number of notifications discarded because too many were waiting, or
	// because they could not be delivered for 24 hours.
	Dropped int `json:"dropped"`
	// Time of the last successful delivery or test.
	LastSuccessAt *time.Time `json:"last_success_at,omitempty"`
	// Why the last attempt failed. Omitted if it succeeded.
	LastError   string     `json:"last_error,omitempty"`
	LastErrorAt *time.Time `json:"last_error_at,omitempty"`
	// Time at which the URL was last set.
	UpdatedAt time.Time `json:"updated_at"`
}

// PutAlertChannel creates a notification channel or replaces its URL. It checks
// the URL's format but does not contact the service; see [TestAlertChannel].
var PutAlertChannel = Endpoint[PutAlertChannelRequest, AlertChannel]{
	Method: http.MethodPut, Path: "/api/v1/alert-channels/{name}", Scope: ScopeAdmin,
}

// PutAlertChannelRequest carries a channel's URL.
type PutAlertChannelRequest struct {
	WriteOptions
	Name string `path:"name" json:"-"`
	// Shoutrrr URL with the scheme generic+https (a webhook), slack, ntfy or
	// smtp. It is stored encrypted and never returned.
	URL string `json:"url" limit:"1..4096"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r PutAlertChannelRequest) Validate() error {
	switch {
	case !ValidName(r.Name):
		return Errorf(Invalid, "invalid channel name: use lowercase letters, digits and hyphens")
	case r.URL == "" || len(r.URL) > 4096:
		return Errorf(Invalid, "url is required and must be at most 4096 bytes")
	}
	return nil
}

// ListAlertChannels lists notification channels, sorted by name.
var ListAlertChannels = Endpoint[ListAlertChannelsRequest, Page[AlertChannel]]{
	Method: http.MethodGet, Path: "/api/v1/alert-channels", Scope: ScopeAdmin,
}

// ListAlertChannelsRequest holds the parameters of [ListAlertChannels].
type ListAlertChannelsRequest struct{ PageRequest }

// DeleteAlertChannel deletes a channel and its pending notifications.
var DeleteAlertChannel = Endpoint[AlertChannelRequest, AlertChannel]{
	Method: http.MethodDelete, Path: "/api/v1/alert-channels/{name}", Scope: ScopeAdmin,
	Errors: []Code{NotFound},
}

// TestAlertChannel sends a test notification and waits up to 15 seconds for the
// outcome. A failed delivery is reported in the response, with status 200, and
// is not retried.
var TestAlertChannel = Endpoint[AlertChannelRequest, AlertChannelTest]{
	Method: http.MethodPost, Path: "/api/v1/alert-channels/{name}/test", Scope: ScopeAdmin,
	Errors: []Code{NotFound},
}

// AlertChannelRequest identifies a channel.
type AlertChannelRequest struct {
	WriteOptions
	Name string `path:"name" json:"-"`
}

// AlertChannelTest is the outcome of [TestAlertChannel].
type AlertChannelTest struct {
	// Whether the service accepted the notification.
	Delivered bool `json:"delivered"`
	// Why delivery failed.
	Error string `json:"error,omitempty"`
}
