package api

import (
	"encoding/json/jsontext"
	"fmt"
	"time"
)

// Metrics is a sample of the resource usage of a node and its instances. Values
// that could not be measured are omitted. Out-of-range values are dropped
// individually and listed in the heartbeat's warnings. See PROTOCOL.md,
// "Metrics".
type Metrics struct {
	// Seconds until the next sample, 1 to 3600. Default: 30.
	IntervalS int          `json:"interval_s,omitempty"`
	Node      *NodeMetrics `json:"node,omitempty"`
	// Up to 100 running instances, highest memory usage first. Omitted if
	// instances were not measured.
	Instances []InstanceMetrics `json:"instances,omitzero"`
	// Number of running instances that are not listed.
	Omitted int `json:"omitted,omitempty"`
	// Up to 200 routed hosts that received requests, busiest first. Omitted if
	// traffic was not measured.
	Traffic []HostTraffic `json:"traffic,omitzero"`
	// Number of routed hosts that received requests but are not listed.
	TrafficOmitted int `json:"traffic_omitted,omitempty"`

	dropped []string // invalid fields that were discarded during decoding
}

// NodeMetrics is the resource usage of a whole node.
type NodeMetrics struct {
	// Utilization of all cores since the previous sample, 0 to 100. Omitted in
	// the first sample.
	CPUPct *float64 `json:"cpu_pct,omitempty"`
	// Memory in use, in bytes. On Linux, MemTotal minus MemAvailable.
	MemUsed *int64 `json:"mem_used,omitempty"`
	// Bytes used on the file system that holds the state directory.
	DiskUsed *int64 `json:"disk_used,omitempty"`

	dropped []string // invalid fields that were discarded during decoding
}

// InstanceMetrics is the resource usage of one instance.
type InstanceMetrics struct {
	DeploymentID string `json:"deployment_id"`
	// Service name.
	Service string `json:"service,omitempty"`
	// Replica number, starting at 1.
	Replica int `json:"replica,omitempty"`
	// Name of the instance in the runtime. Truncated to 255 bytes.
	Name string `json:"name,omitempty"`
	// Average number of cores used since the previous sample, such as 0.25 or
	// 3.
	CPUCores *float64 `json:"cpu_cores,omitempty"`
	// Memory in use, in bytes, excluding reclaimable page cache.
	MemBytes *int64 `json:"mem_bytes,omitempty"`
	// Memory limit in bytes. Omitted if none is enforced.
	MemLimit *int64 `json:"mem_limit,omitempty"`
	// Number of automatic restarts since the instance was created.
	Restarts *int `json:"restarts,omitempty"`
	// Time of the most recent start.
	StartedAt *time.Time `json:"started_at,omitempty"`

	dropped []string // invalid fields that were discarded during decoding
}

// Sample is the latest [Metrics] received from a node.
type Sample struct {
	// Time at which the server received the sample.
	TakenAt time.Time `json:"taken_at"`
	// False if the sample is older than twice its interval.
	Current bool         `json:"current"`
	Node    *NodeMetrics `json:"node,omitempty"`
	// Per-instance usage. Omitted in node lists.
	Instances []InstanceMetrics `json:"instances,omitzero"`
	// Number of running instances that are not listed.
	Omitted int `json:"omitted,omitempty"`
}

// UnmarshalJSONFrom drops fields that are malformed or out of range.
func (m *Metrics) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	type plain Metrics
	dropped, err := decodeLenient(in, (*plain)(m))
	if err != nil {
		return err
	}
	if m.IntervalS < 0 || m.IntervalS > 3600 {
		m.IntervalS, dropped = 0, append(dropped, "interval_s")
	}
	if m.Omitted < 0 {
		m.Omitted, dropped = 0, append(dropped, "omitted")
	}
	if m.Node != nil {
		dropped = append(dropped, prefixFields("node", m.Node.dropped)...)
	}
	valid := m.Instances[:0]
	for i, instance := range m.Instances {
		if len(instance.dropped) > 0 {
			dropped = append(dropped, prefixFields(fmt.Sprintf("instances[%d]", i), instance.dropped)...)
		}
		if isIdentifier(instance.DeploymentID, 64) {
			valid = append(valid, instance)
		}
	}
	if excess := len(valid) - MaxInstances; excess > 0 {
		valid, m.Omitted = valid[:MaxInstances], m.Omitted+excess
	}
	m.Instances, m.dropped = valid, dropped
	m.dropInvalidTraffic()
	return nil
}

// UnmarshalJSONFrom drops fields that are malformed or out of range.
func (m *NodeMetrics) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	type plain NodeMetrics
	dropped, err := decodeLenient(in, (*plain)(m))
	dropOutOfRange(&dropped, "cpu_pct", &m.CPUPct, 0, 100)
	dropOutOfRange(&dropped, "mem_used", &m.MemUsed, 0, 1<<53)
	dropOutOfRange(&dropped, "disk_used", &m.DiskUsed, 0, 1<<53)
	m.dropped = dropped
	return err
}

// UnmarshalJSONFrom drops fields that are malformed or out of range. It returns an
// error only in strict decoding, such as [UnmarshalStrict], so that one malformed
// entry does not cause the whole list of instances to be dropped.
// [Metrics.UnmarshalJSONFrom] then removes the entries that have no valid
// deployment ID.
func (m *InstanceMetrics) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	type plain InstanceMetrics
	dropped, err := decodeLenient(in, (*plain)(m))
	if err != nil && isStrict(in) {
		return err
	}
	dropOutOfRange(&dropped, "cpu_cores", &m.CPUCores, 0, 1<<20)
	dropOutOfRange(&dropped, "mem_bytes", &m.MemBytes, 0, 1<<53)
	dropOutOfRange(&dropped, "mem_limit", &m.MemLimit, 1, 1<<53)
	dropOutOfRange(&dropped, "restarts", &m.Restarts, 0, 1<<30)
	if m.Service != "" && !ValidServiceName(m.Service) {
		m.Service, dropped = "", append(dropped, "service")
	}
	if m.Replica < 0 || m.Replica > MaxInstances {
		m.Replica, dropped = 0, append(dropped, "replica")
	}
	if err != nil || !isIdentifier(m.DeploymentID, 64) {
		dropped = []string{""} // the empty name stands for the whole entry
	}
	m.Name, m.dropped = Truncate(m.Name, 255), dropped
	return nil
}

// dropOverCapacity drops usage figures that exceed the node's capacity.
func (m *Metrics) dropOverCapacity(memory, disk int64) {
	if m.Node == nil {
		return
	}
	var dropped []string
	dropOutOfRange(&dropped, "mem_used", &m.Node.MemUsed, 0, memory)
	dropOutOfRange(&dropped, "disk_used", &m.Node.DiskUsed, 0, disk)
	m.dropped = append(m.dropped, prefixFields("node", dropped)...)
}

// dropOutOfRange sets *n to nil and appends name to dropped if the value is not
// between lo and hi.
func dropOutOfRange[T int | int64 | float64](dropped *[]string, name string, n **T, lo, hi T) {
	if *n != nil && (**n < lo || **n > hi) {
		*n, *dropped = nil, append(*dropped, name)
	}
}

// prefixFields qualifies each name with its parent field. An empty name refers
// to the parent itself.
func prefixFields(parent string, names []string) (paths []string) {
	for _, name := range names {
		if name != "" {
			name = "." + name
		}
		paths = append(paths, parent+name)
	}
	return paths
}
