package api

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"net/http"
)

// MaxTrafficHosts is the maximum length of [Metrics.Traffic].
const MaxTrafficHosts = 200

// Upper bounds on the values in one sample, far above what a node can serve.
const (
	maxTrafficCount      = 1_000_000_000
	maxTrafficDurationMS = 1e13
)

// HostTraffic counts the requests for one routed host that finished since the
// previous sample. See PROTOCOL.md, "Metrics".
type HostTraffic struct {
	// The host as configured in the route, never the Host header that a client sent.
	Host string `json:"host"`
	// All requests, including WebSocket upgrades.
	Requests  int64 `json:"requests"`
	Status2xx int64 `json:"r2xx"`
	Status3xx int64 `json:"r3xx"`
	Status4xx int64 `json:"r4xx"`
	Status5xx int64 `json:"r5xx"`
	// Sum of the durations in milliseconds. WebSocket connections count as zero.
	DurationSumMS float64 `json:"dur_sum_ms"`
	// Requests that took more than a second.
	Slow int64 `json:"slow"`
}

// OtherStatus returns the number of requests with a status outside 200 to 599,
// such as WebSocket upgrades.
func (t HostTraffic) OtherStatus() int64 {
	return t.Requests - t.Status2xx - t.Status3xx - t.Status4xx - t.Status5xx
}

// UnmarshalJSONFrom decodes a malformed entry as the zero value, so that one such
// entry does not cause the whole list of hosts to be dropped.
// [Metrics.UnmarshalJSONFrom] then removes the entry. Under [UnmarshalStrict], a
// malformed entry is an error instead.
func (t *HostTraffic) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	type plain HostTraffic
	if isStrict(in) {
		return json.UnmarshalDecode(in, (*plain)(t))
	}
	data, err := in.ReadValue()
	if err == nil && Unmarshal(data, (*plain)(t)) != nil {
		*t = HostTraffic{}
	}
	return err
}

func (t HostTraffic) valid() bool {
	for _, n := range []int64{t.Status2xx, t.Status3xx, t.Status4xx, t.Status5xx, t.OtherStatus(), t.Slow} {
		if n < 0 || n > t.Requests {
			return false
		}
	}
	return ValidRouteHost(t.Host) && t.Requests <= maxTrafficCount &&
		t.DurationSumMS >= 0 && t.DurationSumMS <= maxTrafficDurationMS
}

// dropInvalidTraffic removes excess, invalid and repeated entries. It drops whole
// entries because their values are meaningful only relative to each other.
func (m *Metrics) dropInvalidTraffic() {
	if m.TrafficOmitted < 0 || m.TrafficOmitted > maxTrafficCount {
		m.TrafficOmitted, m.dropped = 0, append(m.dropped, "traffic_omitted")
	}
	if excess := len(m.Traffic) - MaxTrafficHosts; excess > 0 {
		m.Traffic, m.TrafficOmitted = m.Traffic[:MaxTrafficHosts], min(m.TrafficOmitted+excess, maxTrafficCount)
	}
	valid, seen := m.Traffic[:0], map[string]bool{}
	for i, t := range m.Traffic {
		if !t.valid() || seen[t.Host] {
			m.dropped = append(m.dropped, fmt.Sprintf("traffic[%d]", i))
			continue
		}
		valid, seen[t.Host] = append(valid, t), true
	}
	m.Traffic = valid
}

// Metric names in the response of [GetAppTraffic].
const (
	MetricRequests     = "requests_per_s"
	MetricClientErrors = "client_errors_per_s"
	MetricServerErrors = "server_errors_per_s"
	MetricSlowRequests = "slow_requests_per_s"
	MetricLatency      = "latency_ms"
)

// GetAppTraffic returns the history of an app's HTTP traffic. The response always
// has five series, which cover all of the app's hosts and nodes: requests_per_s,
// client_errors_per_s (4xx), server_errors_per_s (5xx), slow_requests_per_s (over
// one second) and latency_ms (the mean). Steps are whole minutes.
var GetAppTraffic = Endpoint[AppTrafficRequest, MetricsHistory]{
	Method: http.MethodGet, Path: "/api/v1/apps/{app}/traffic", Scope: ScopeRead, AllowAppLimitedTokens: true,
	Errors: []Code{NotFound},
}

// AppTrafficRequest holds the parameters of [GetAppTraffic].
type AppTrafficRequest struct {
	// App ID or name.
	App string `path:"app" json:"-"`
	MetricsRange
}
