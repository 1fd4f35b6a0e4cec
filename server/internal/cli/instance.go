package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

const instanceHeader = "NODE | REVISION | SERVICE | STATUS | PORTS"

// printDeployments prints the instances of an app and the warnings from its
// nodes. With many nodes, it prints totals and the first few nodes with a problem.
func (inv *invocation) printDeployments(deployments []api.Deployment) error {
	deployments = slices.SortedStableFunc(slices.Values(deployments), func(a, b api.Deployment) int {
		return cmp.Or(cmp.Compare(deploymentNode(a), deploymentNode(b)), cmp.Compare(b.Revision, a.Revision))
	})
	defer inv.warn(slices.Concat(nodeWarnings(deployments), imageDifferences(deployments))...)
	if len(deployments) <= maxDetailedNodes {
		return inv.printTable(instanceHeader, instanceRows(deployments...))
	}
	if rows := serviceTotalRows(deployments); len(rows) > 0 {
		if err := inv.printTable("SERVICE | INSTANCES | PORTS", rows); err != nil {
			return err
		}
	}
	problems := slices.DeleteFunc(deployments, func(d api.Deployment) bool {
		return d.State == api.DeploymentRunning && !onOfflineNode(d)
	})
	shown := problems[:min(len(problems), maxDetailedNodes)]
	err := printSection(inv, instanceHeader, instanceRows(shown...))
	if more := len(problems) - len(shown); more > 0 {
		inv.infof("and %d more; see: beckon deployment list --app %s", more, problems[0].App)
	}
	return err
}

// currentInstances returns the instances of a running, degraded or stopped deployment.
// It returns nil in other states, in which the list is incomplete or out of date.
func currentInstances(d api.Deployment) []api.Instance {
	switch d.State {
	case api.DeploymentRunning, api.DeploymentDegraded, api.DeploymentStopped:
		return d.Instances
	}
	return nil
}

// onOfflineNode reports whether a deployment's state may be out of date, or cannot
// advance, because its node is offline.
func onOfflineNode(d api.Deployment) bool {
	return d.NodeOfflineSince != nil && (!d.State.Settled() || len(currentInstances(d)) > 0)
}

// offlineSuffix returns " (node offline)" if [onOfflineNode] is true, to be appended to
// the status of the deployment or its instances.
func offlineSuffix(d api.Deployment) string {
	if onOfflineNode(d) {
		return " (node offline)"
	}
	return ""
}

// instanceRows returns a row for each instance, or for the deployment itself if
// it has none.
func instanceRows(deployments ...api.Deployment) (rows [][]string) {
	for _, d := range deployments {
		node, revision := deploymentNode(d), formatNonzero(d.Revision)
		instances := currentInstances(d)
		if len(instances) == 0 {
			rows = append(rows, []string{node, revision, "", string(d.State) + offlineSuffix(d), ""})
		}
		replicas := map[string]int{}
		for _, i := range instances {
			replicas[i.Service]++
		}
		for _, i := range instances {
			status := instanceStatus(i)
			if i.Restarts > 0 {
				status += ", " + pluralize(i.Restarts, "restart")
			}
			rows = append(rows, []string{
				node, revision, instanceLabel(i.Service, i.Replica, replicas[i.Service]),
				status + offlineSuffix(d) + reasonSuffix(truncate(i.Message, 60)), formatPorts(i.Ports),
			})
		}
	}
	return rows
}

// instanceLabel returns SERVICE, or SERVICE.REPLICA if there are several replicas.
func instanceLabel(service string, replica, replicas int) string {
	if max(replica, replicas) > 1 {
		return fmt.Sprintf("%s.%d", service, replica)
	}
	return service
}

// instanceStatus returns text such as "running (healthy)".
func instanceStatus(i api.Instance) string {
	if i.Health == "" || i.State != api.InstanceRunning {
		return string(i.State)
	}
	return fmt.Sprintf("%s (%s)", i.State, i.Health)
}

// serviceTotalRows summarizes each service across all nodes.
func serviceTotalRows(deployments []api.Deployment) (rows [][]string) {
	statuses, ports := map[string]map[string]int{}, map[string]string{}
	for _, d := range deployments {
		for _, i := range currentInstances(d) {
			if statuses[i.Service] == nil {
				statuses[i.Service] = map[string]int{}
			}
			statuses[i.Service][instanceStatus(i)+offlineSuffix(d)]++
			if text := formatPorts(i.Ports); ports[i.Service] == "" {
				ports[i.Service] = text
			} else if text != "" && text != ports[i.Service] {
				ports[i.Service] = "vary by instance"
			}
		}
	}
	for _, service := range slices.Sorted(maps.Keys(statuses)) {
		rows = append(rows, []string{service, formatCounts(statuses[service]), ports[service]})
	}
	return rows
}

// nodeWarnings returns each distinct warning with the nodes that reported it.
func nodeWarnings(deployments []api.Deployment) []string {
	nodes := map[string][]string{}
	for _, d := range deployments {
		warnings := slices.Clone(d.Warnings)
		for _, i := range currentInstances(d) {
			for _, w := range i.Warnings {
				warnings = append(warnings, i.Service+": "+w)
			}
		}
		for _, w := range warnings {
			nodes[w] = append(nodes[w], deploymentNode(d))
		}
	}
	return formatNodeGroups(nodes)
}

// imageDifferences returns a warning for each service whose nodes use different
// images for the same revision.
func imageDifferences(deployments []api.Deployment) (warnings []string) {
	groups := map[string]map[string][]string{} // "service S of revision N" -> image -> node names
	for _, d := range deployments {
		for service, image := range d.Images {
			subject := fmt.Sprintf("service %s of revision %d", service, d.Revision)
			if groups[subject] == nil {
				groups[subject] = map[string][]string{}
			}
			// Unlike the ID, the digest is the same on every platform.
			id := shortenDigest(cmp.Or(image.Digest, image.ID))
			groups[subject][id] = append(groups[subject][id], deploymentNode(d))
		}
	}
	for _, subject := range slices.Sorted(maps.Keys(groups)) {
		if len(groups[subject]) > 1 {
			list := formatList("nodes use different images for "+subject, formatNodeGroups(groups[subject]))
			warnings = append(warnings, strings.TrimSpace(list))
		}
	}
	return warnings
}

// formatNodeGroups returns a "NODES: TEXT" line for each of the first few entries of
// nodes, which maps a text, such as a warning, to the names of the nodes it applies to.
func formatNodeGroups(nodes map[string][]string) (lines []string) {
	for i, key := range slices.Sorted(maps.Keys(nodes)) {
		if i == maxDetailedNodes {
			return append(lines, fmt.Sprintf("and %d more", len(nodes)-i))
		}
		names := slices.Compact(nodes[key])
		lines = append(lines, formatNodes(names, len(names))+": "+key)
	}
	return lines
}

func formatPorts(ports []api.Port) string {
	var parts []string
	for _, p := range ports {
		parts = append(parts, p.String())
	}
	return strings.Join(parts, ", ")
}

// formatReady returns the ready and expected counts, such as "2/3". Completed
// instances count as neither.
func formatReady(instances []api.Instance) string {
	ready, desired := 0, 0
	for _, i := range instances {
		if i.State != api.InstanceCompleted {
			desired++
		}
		if i.Ready() {
			ready++
		}
	}
	return formatFraction(ready, desired)
}

func formatFraction(ready, desired int) string {
	if desired == 0 {
		return placeholder
	}
	return fmt.Sprintf("%d/%d", ready, desired)
}
