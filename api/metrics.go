package api

import (
	"fmt"
	"time"
)

// Metrics is one sample of what a node and its instances use (PROTOCOL.md
// section 5.5). What could not be measured is absent. A value that cannot be is
// dropped alone, and named in the answer's warnings.
type Metrics struct {
	IntervalS int               `json:"interval_s,omitempty"` // seconds until the next sample, 1 to 3600; 30 unless said
	Node      *NodeMetrics      `json:"node,omitempty"`
	Instances []InstanceMetrics `json:"instances,omitzero"` // that run: at most MaxInstances, those with the most memory
	Omitted   int               `json:"omitted,omitempty"`  // that run as well and are not listed

	dropped []string
}

// NodeMetrics is what all that runs on a node uses of it.
type NodeMetrics struct {
	CPUPct   *float64 `json:"cpu_pct,omitempty"`   // of all cores, 0 to 100, since the sample before
	MemUsed  *int64   `json:"mem_used,omitempty"`  // bytes that nobody else could have
	DiskUsed *int64   `json:"disk_used,omitempty"` // bytes of the disk with the state folder

	dropped []string
}

// InstanceMetrics is what one instance uses.
type InstanceMetrics struct {
	DeploymentID string     `json:"deployment_id"`
	Name         string     `json:"name,omitempty"`       // the runtime's
	CPUCores     *float64   `json:"cpu_cores,omitempty"`  // cores kept busy since the sample before; may pass 1
	MemBytes     *int64     `json:"mem_bytes,omitempty"`  // without what the system could drop at once
	MemLimit     *int64     `json:"mem_limit,omitempty"`  // bytes; absent where there is none
	Restarts     *int       `json:"restarts,omitempty"`   // by the runtime, since the instance was made
	StartedAt    *time.Time `json:"started_at,omitempty"` // its present life

	dropped []string
}

// Sample is the newest Metrics of a node, as operators are shown it.
type Sample struct {
	TakenAt   time.Time         `json:"taken_at"` // when it came, by the server's clock
	Current   bool              `json:"current"`  // no: it is older than twice its interval
	Node      *NodeMetrics      `json:"node,omitempty"`
	Instances []InstanceMetrics `json:"instances,omitzero"` // not in lists of nodes
	Omitted   int               `json:"omitted,omitempty"`
}

// UnmarshalJSON takes what fits and can be.
func (m *Metrics) UnmarshalJSON(data []byte) error {
	type plain Metrics
	dropped, err := unmarshalLenient(data, (*plain)(m))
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
		dropped = append(dropped, within("node", m.Node.dropped)...)
	}
	kept := m.Instances[:0]
	for i, one := range m.Instances {
		dropped = append(dropped, within(fmt.Sprintf("instances[%d]", i), one.dropped)...)
		if nameOf(one.DeploymentID, 64) {
			kept = append(kept, one)
		}
	}
	if more := len(kept) - MaxInstances; more > 0 {
		kept, m.Omitted = kept[:MaxInstances], m.Omitted+more
	}
	m.Instances, m.dropped = kept, dropped
	return nil
}

// UnmarshalJSON takes what fits and can be.
func (m *NodeMetrics) UnmarshalJSON(data []byte) error {
	type plain NodeMetrics
	dropped, err := unmarshalLenient(data, (*plain)(m))
	possible(&dropped, "cpu_pct", &m.CPUPct, 0, 100)
	possible(&dropped, "mem_used", &m.MemUsed, 0, 1<<53)
	possible(&dropped, "disk_used", &m.DiskUsed, 0, 1<<53)
	m.dropped = dropped
	return err
}

// UnmarshalJSON takes what fits and can be, and fails never: one instance that
// cannot be read hides no other. One that does not say whose it is has no
// deployment_id.
func (m *InstanceMetrics) UnmarshalJSON(data []byte) error {
	type plain InstanceMetrics
	dropped, err := unmarshalLenient(data, (*plain)(m))
	possible(&dropped, "cpu_cores", &m.CPUCores, 0, 1<<20)
	possible(&dropped, "mem_bytes", &m.MemBytes, 0, 1<<53)
	possible(&dropped, "mem_limit", &m.MemLimit, 1, 1<<53)
	possible(&dropped, "restarts", &m.Restarts, 0, 1<<30)
	if err != nil || !nameOf(m.DeploymentID, 64) {
		dropped = []string{""}
	}
	m.Name, m.dropped = Truncate(m.Name, 255), dropped
	return nil
}

// fits drops what is more than the node has.
func (m *Metrics) fits(memory, disk int64) {
	if m.Node == nil {
		return
	}
	var dropped []string
	possible(&dropped, "mem_used", &m.Node.MemUsed, 0, memory)
	possible(&dropped, "disk_used", &m.Node.DiskUsed, 0, disk)
	m.dropped = append(m.dropped, within("node", dropped)...)
}

// possible drops a number that is outside of its range, and adds its name to
// dropped.
func possible[Seq int | int64 | float64](dropped *[]string, name string, n **Seq, least, most Seq) {
	if *n != nil && (**n < least || **n > most) {
		*n, *dropped = nil, append(*dropped, name)
	}
}

// within are names as seen from outside of the member that they are in; "" is
// the member itself.
func within(member string, names []string) (all []string) {
	for _, name := range names {
		if name != "" {
			name = "." + name
		}
		all = append(all, member+name)
	}
	return all
}
