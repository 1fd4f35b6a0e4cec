package api

// MaxTrafficHosts is the maximum length of [Metrics.Traffic].
const MaxTrafficHosts = 200

// HostTraffic counts the requests for one routed host that finished since the
// previous sample. See PROTOCOL.md, "Metrics".
type HostTraffic struct {
	// The host of a route, never a value that a client sent.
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
