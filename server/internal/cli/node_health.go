package cli

import (
	"fmt"
	"strconv"

	"github.com/beckon-fleet/beckon/api"
)

func conditions(op *operator, all []api.Condition) error {
	var rows [][]string
	for _, c := range all {
		rows = append(rows, []string{string(c.Type), string(c.Status), c.Reason, op.ago(c.Since), c.Message})
	}
	return below(op, "CONDITION | STATUS | REASON | SINCE | MESSAGE", rows)
}

// printInstances prints the resource usage of a node's instances.
func instances(op *operator, s *api.Sample) error {
	if s == nil {
		return nil
	}
	var rows [][]string
	for _, i := range s.Instances {
		rows = append(rows, []string{
			named(i.Name, i.DeploymentID), known(i.CPUCores, func(cores float64) string { return strconv.FormatFloat(cores, 'f', 2, 64) }),
			known(i.MemBytes, size), known(i.MemLimit, size), known(i.Restarts, strconv.Itoa), op.ago(i.StartedAt),
		})
	}
	if s.Omitted > 0 {
		op.tell("instances omitted from this list: %d", s.Omitted)
	}
	return below(op, "INSTANCE | CPU CORES | MEMORY | LIMIT | RESTARTS | STARTED", rows)
}

// printSection prints a blank line and a table, or nothing if there are no
// rows.
func below(op *operator, head string, rows [][]string) error {
	if len(rows) == 0 {
		return nil
	}
	fmt.Fprintln(op.out)
	return op.table(head, rows)
}

// formatOptional formats *v, or returns the placeholder if v is nil.
func known[T any](v *T, words func(T) string) string {
	if v == nil {
		return nothing
	}
	return words(*v)
}

// utilization returns a node's current CPU, memory and disk usage as
// percentages.
func load(n api.Node) (cpu, memory, disk string) {
	if n.Metrics == nil || !n.Metrics.Current || n.Metrics.Node == nil {
		return nothing, nothing, nothing
	}
	of := func(all int64) func(int64) string {
		return func(used int64) string { return percent(100 * float64(used) / float64(all)) }
	}
	used := n.Metrics.Node
	return known(used.CPUPct, percent), known(used.MemUsed, of(n.MemBytes)), known(used.DiskUsed, of(n.DiskBytes))
}

func percent(p float64) string { return strconv.FormatFloat(p, 'f', 0, 64) + "%" }

// cpuUsageSuffix returns text such as ", 12% busy", or "" if usage is unknown.
func busy(s *api.Sample) string {
	if s == nil || s.Node == nil || s.Node.CPUPct == nil {
		return ""
	}
	return ", " + percent(*s.Node.CPUPct) + " busy"
}

// bytesUsedSuffix returns text such as ", 1 GiB in use", or "" if usage is
// unknown.
func inUse(s *api.Sample, of func(*api.NodeMetrics) *int64) string {
	if s == nil || s.Node == nil || of(s.Node) == nil {
		return ""
	}
	return ", " + size(*of(s.Node)) + " in use"
}

func measured(op *operator, s *api.Sample) string {
	switch {
	case s == nil:
		return nothing
	case !s.Current:
		return op.moment(&s.TakenAt) + ", stale"
	}
	return op.moment(&s.TakenAt)
}
