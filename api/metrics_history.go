package api

import (
	"net/http"
	"time"
)

// Limits of the metrics history.
const (
	// RawMetricsRetention is how long individual samples are stored.
	RawMetricsRetention = 24 * time.Hour
	// MetricsRetention is how long hourly averages are stored.
	MetricsRetention = 30 * 24 * time.Hour
	// MaxMetricPoints is the maximum number of values in a [MetricSeries].
	MaxMetricPoints = 3000
	// MaxMetricInstances is the maximum number of instances in a [MetricsHistory].
	MaxMetricInstances = 20
)

// Metric names in a [MetricSeries]. They correspond to the fields of
// [NodeMetrics] and [InstanceMetrics].
const (
	MetricCPUPct   = "cpu_pct"
	MetricMemUsed  = "mem_used"
	MetricDiskUsed = "disk_used"
	MetricCPUCores = "cpu_cores"
	MetricMemBytes = "mem_bytes"
)

// GetNodeMetrics returns the history of a node's resource usage. The response
// always has three series: cpu_pct, mem_used and disk_used.
var GetNodeMetrics = Endpoint[NodeMetricsRequest, MetricsHistory]{
	Method: http.MethodGet, Path: "/api/v1/nodes/{node}/metrics", Scope: ScopeRead,
	Errors: []Code{NotFound},
}

// NodeMetricsRequest holds the parameters of [GetNodeMetrics].
type NodeMetricsRequest struct {
	// Node ID or name.
	Node string `path:"node" json:"-"`
	MetricsRange
}

// GetAppMetrics returns the history of an app's resource usage: the series
// cpu_cores and mem_bytes for each of up to 20 instances that have data in the
// range. A series continues when a deploy replaces its instance.
var GetAppMetrics = Endpoint[AppMetricsRequest, MetricsHistory]{
	Method: http.MethodGet, Path: "/api/v1/apps/{app}/metrics", Scope: ScopeRead, AllowAppLimitedTokens: true,
	Errors: []Code{NotFound},
}

// AppMetricsRequest holds the parameters of [GetAppMetrics].
type AppMetricsRequest struct {
	// App ID or name.
	App string `path:"app" json:"-"`
	// Node ID or name. Default: the nodes that have the app.
	Node string `query:"node" json:"-"`
	// Service name. Default: all services.
	Service string `query:"service" json:"-"`
	MetricsRange
}

// MetricsRange selects the time range and resolution of a [MetricsHistory]. The
// range is limited to the last 30 days and extended to whole steps.
type MetricsRange struct {
	// Start of the range. Default: one hour before the end of the range.
	Since time.Time `query:"since" json:"-"`
	// End of the range. Default: now.
	Until time.Time `query:"until" json:"-"`
	// Seconds per value. It is raised if there would be more than 3,000 values,
	// and rounded up to a multiple of 10, or to whole hours if the range starts
	// more than a day ago. Default: a step that yields at most about 240 values and
	// is longer than the sampling interval.
	StepS int `query:"step_s" json:"-" limit:"0..2592000"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r MetricsRange) Validate() error {
	switch longest := int(MetricsRetention.Seconds()); {
	case r.StepS < 0 || r.StepS > longest:
		return Errorf(Invalid, "step_s must be between 0 and %d", longest)
	case !r.Until.IsZero() && !r.Since.Before(r.Until):
		return Errorf(Invalid, "since must be before until")
	}
	return nil
}

// MetricsHistory is a set of time series with the same start, step and length.
type MetricsHistory struct {
	// Start of the first step.
	Start time.Time `json:"start"`
	// Seconds per value.
	StepS  int            `json:"step_s"`
	Series []MetricSeries `json:"series"`
	// Number of nodes whose instances are partly or entirely left out because a
	// response covers at most 20 instances. Filter by node or service to see them.
	Omitted int `json:"omitted,omitempty"`
	// For an app's traffic, the retained revisions that were created in the range,
	// oldest first.
	Deploys []DeployMarker `json:"deploys,omitempty"`
}

// DeployMarker is the time at which the deploy of a revision began.
type DeployMarker struct {
	Revision int64     `json:"revision"`
	At       time.Time `json:"at"`
}

// MetricSeries is the history of one metric of a node, an instance or an app.
type MetricSeries struct {
	// For a node: cpu_pct (0 to 100), mem_used or disk_used (bytes). For an
	// instance: cpu_cores or mem_bytes. For an app, see [GetAppTraffic].
	Metric string `json:"metric"`
	// Node name. Omitted for an app's traffic, as are service and replica.
	Node string `json:"node,omitempty"`
	// App name. Omitted for a node's own series, as are service and replica.
	App     string `json:"app,omitempty"`
	Service string `json:"service,omitempty"`
	// Replica number, starting at 1.
	Replica int `json:"replica,omitempty"`
	// Average of each step, oldest first, or null if the step has no data.
	Values []*float64 `json:"values"`
}
