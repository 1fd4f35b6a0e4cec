// Package kubeformat describes Kubernetes clusters and their resources in text, so
// that the CLI and the console show the same columns and explanations. Its results
// contain text from the cluster, which the caller must escape.
package kubeformat

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// statusColumn is the title of the column that shows [api.KubeResource.Status]. It
// is the first column of any table that has it.
const statusColumn = "Status"

// A Cell is the value of a resource in one column. Value is empty if it is unknown.
type Cell struct{ Column, Value string }

// Columns returns the titles of the cells that [Cells] returns for kind.
func Columns(kind api.KubeKind) (titles []string) {
	for _, c := range Cells(kind, api.KubeResource{}) {
		titles = append(titles, c.Column)
	}
	return titles
}

// Cells returns the values of r in a table of the given kind, apart from its name,
// namespace and age. An empty kind means a table of all kinds.
func Cells(kind api.KubeKind, r api.KubeResource) []Cell {
	status, w := Cell{statusColumn, r.Status}, orZero(r.Workload)
	ready, images := "", Cell{"Images", join(w.Images)}
	if r.Workload != nil {
		ready = fraction(w.Ready, w.Desired)
	}
	switch kind {
	case "":
		if r.Kind == api.KubeKindCronJob {
			ready = ""
		} else if r.Pod != nil {
			ready = podCells(*r.Pod)[0].Value
		}
		return []Cell{status, {"Ready", ready}}
	case api.KubeKindNode:
		n := orZero(r.Node)
		return []Cell{
			status,
			{"Roles", join(n.Roles)},
			{"Version", n.KubeletVersion},
			{"Internal IP", n.InternalIP},
			{"CPU", cores(n.CPUMillis)},
			{"Memory", quantity(n.MemBytes)},
		}
	case api.KubeKindStorageClass:
		c := orZero(r.StorageClass)
		return []Cell{
			{"Provisioner", c.Provisioner},
			{"Reclaim policy", c.ReclaimPolicy},
			{"Binding mode", c.VolumeBindingMode},
			{"Default", yesNo(c.Default)},
		}
	case api.KubeKindIngressClass:
		c := orZero(r.IngressClass)
		return []Cell{{"Controller", c.Controller}, {"Default", yesNo(c.Default)}}
	case api.KubeKindDeployment, api.KubeKindStatefulSet, api.KubeKindDaemonSet:
		return []Cell{{"Ready", ready}, images}
	case api.KubeKindJob:
		return []Cell{status, {"Completions", ready}, images}
	case api.KubeKindCronJob:
		return []Cell{status, {"Schedule", w.Schedule}, images}
	case api.KubeKindPod:
		return append([]Cell{status}, podCells(orZero(r.Pod))...)
	case api.KubeKindService:
		s := orZero(r.Service)
		return []Cell{
			{"Type", s.Type},
			{"Cluster IP", s.ClusterIP},
			{"External address", join(s.ExternalAddresses)},
			{"Ports", join(s.Ports)},
		}
	case api.KubeKindIngress:
		i := orZero(r.Ingress)
		return []Cell{
			{"Hosts", join(i.Hosts)}, {"Class", i.Class}, {"Address", join(i.Addresses)}, {"TLS", yesNo(i.TLS)},
		}
	case api.KubeKindVolumeClaim:
		c := orZero(r.VolumeClaim)
		return []Cell{
			status,
			{"Size", quantity(c.SizeBytes)},
			{"Access modes", join(c.AccessModes)},
			{"Storage class", c.StorageClass},
		}
	}
	return []Cell{status}
}

func podCells(p api.KubePod) []Cell {
	ready, restarts := 0, 0
	for _, c := range p.Containers {
		restarts += c.Restarts
		if c.Ready {
			ready++
		}
	}
	return []Cell{
		{"Ready", fraction(ready, len(p.Containers))},
		{"Restarts", strconv.Itoa(restarts)},
		{"Node", p.Node},
		{"IP", p.IP},
	}
}

// HasNamespace reports whether a table of the kind needs a namespace column. An empty
// kind means a table of all kinds.
func HasNamespace(kind api.KubeKind) bool {
	info, ok := kind.Info()
	return !ok || info.Namespaced
}

// Count returns a phrase such as "1 pod" or "3 ingresses".
func Count(n int, kind api.KubeKind) string {
	if info, ok := kind.Info(); ok && n != 1 {
		return fmt.Sprintf("%d %s", n, info.Resource)
	}
	return fmt.Sprintf("%d %s", n, strings.ToLower(string(kind)))
}

func orZero[T any](p *T) (value T) {
	if p != nil {
		value = *p
	}
	return value
}

// join lists the first few items, to limit the width of a column.
func join(items []string) string {
	const shown = 3
	if len(items) > shown {
		items = append(slices.Clip(items[:shown]), fmt.Sprintf("+%d more", len(items)-shown))
	}
	return strings.Join(items, ", ")
}

func fraction(n, total int) string { return fmt.Sprintf("%d/%d", n, total) }

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

func cores(millis int64) string {
	if millis <= 0 {
		return ""
	}
	return strconv.FormatFloat(float64(millis)/1000, 'f', -1, 64)
}

// quantity formats a size in Kubernetes notation, such as 1.5Gi.
func quantity(bytes int64) string {
	if bytes <= 0 {
		return ""
	}
	value, units := float64(bytes), []string{"", "Ki", "Mi", "Gi", "Ti", "Pi"}
	for value >= 1024 && len(units) > 1 {
		value, units = value/1024, units[1:]
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", value), ".0") + units[0]
}
