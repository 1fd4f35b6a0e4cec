package cli

import (
	"fmt"
	"strconv"

	"github.com/beckon-fleet/beckon/api"
)

func printConditions(inv *invocation, conditions []api.Condition) error {
	var rows [][]string
	for _, c := range conditions {
		rows = append(rows, []string{string(c.Type), string(c.Status), c.Reason, inv.relativeTime(c.Since), c.Message})
	}
	return printSection(inv, "CONDITION | STATUS | REASON | SINCE | MESSAGE", rows)
}

// printInstanceUsage prints the resource usage of a node's instances.
func printInstanceUsage(inv *invocation, s *api.Sample) error {
	if s == nil {
		return nil
	}
	var rows [][]string
	for _, i := range s.Instances {
		rows = append(rows, []string{
			nameWithID(i.Name, i.DeploymentID),
			formatOptional(i.CPUCores, func(cores float64) string { return strconv.FormatFloat(cores, 'f', 2, 64) }),
			formatOptional(i.MemBytes, formatSize), formatOptional(i.MemLimit, formatSize),
			formatOptional(i.Restarts, strconv.Itoa), inv.relativeTime(i.StartedAt),
		})
	}
	if s.Omitted > 0 {
		inv.infof("instances omitted from this list: %d", s.Omitted)
	}
	return printSection(inv, "INSTANCE | CPU CORES | MEMORY | LIMIT | RESTARTS | STARTED", rows)
}

// printSection prints a blank line and a table, or nothing if there are no
// rows.
func printSection(inv *invocation, header string, rows [][]string) error {
	if len(rows) == 0 {
		return nil
	}
	fmt.Fprintln(inv.out)
	return inv.printTable(header, rows)
}

// formatOptional formats *v, or returns the placeholder if v is nil.
func formatOptional[T any](v *T, format func(T) string) string {
	if v == nil {
		return placeholder
	}
	return format(*v)
}

// utilization returns a node's current CPU, memory and disk usage as
// percentages.
func utilization(n api.Node) (cpu, memory, disk string) {
	if n.Kind == api.NodeKindKubernetes || n.Metrics == nil || !n.Metrics.Current || n.Metrics.Node == nil {
		return placeholder, placeholder, placeholder
	}
	percentOf := func(total int64) func(int64) string {
		return func(used int64) string { return percent(100 * float64(used) / float64(total)) }
	}
	used := n.Metrics.Node
	cpu = formatOptional(used.CPUPct, percent)
	memory = formatOptional(used.MemUsed, percentOf(n.MemBytes))
	disk = formatOptional(used.DiskUsed, percentOf(n.DiskBytes))
	return cpu, memory, disk
}

func percent(p float64) string { return strconv.FormatFloat(p, 'f', 0, 64) + "%" }

// cpuUsageSuffix returns text such as ", 12% busy", or "" if usage is unknown.
func cpuUsageSuffix(s *api.Sample) string {
	if s == nil || s.Node == nil || s.Node.CPUPct == nil {
		return ""
	}
	return ", " + percent(*s.Node.CPUPct) + " busy"
}

// bytesUsedSuffix returns text such as ", 1 GiB in use", or "" if usage is
// unknown.
func bytesUsedSuffix(s *api.Sample, get func(*api.NodeMetrics) *int64) string {
	if s == nil || s.Node == nil || get(s.Node) == nil {
		return ""
	}
	return ", " + formatSize(*get(s.Node)) + " in use"
}

func formatSampleTime(inv *invocation, s *api.Sample) string {
	switch {
	case s == nil:
		return placeholder
	case !s.Current:
		return inv.timestamp(&s.TakenAt) + ", stale"
	}
	return inv.timestamp(&s.TakenAt)
}
