package cli

import (
	"context"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/kubeformat"
	urfave "github.com/urfave/cli/v2"
)

func updateClusterCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "update",
		Usage: "Change what is collected from a cluster",
		Description: `Omitted settings are unchanged. The server immediately deletes its copy of the
resources that are no longer collected. Nothing changes in the cluster itself.

A collector is a group of resource kinds. The collectors are nodes, storageclasses,
ingressclasses, namespaces, workloads, pods, services, ingresses and volumeclaims. To
name several collectors or namespaces, repeat the option or separate them with commas.

` + kubeTierHelp,
		ArgsUsage: "CLUSTER",
		Flags:     scopeFlags(),
		Action:    apiAction(updateCluster),
	}
}

func scopeFlags() []urfave.Flag {
	return []urfave.Flag{
		&urfave.IntFlag{
			Name: "tier", DefaultText: "unchanged", Usage: "Set the access `TIER`; it cannot exceed " +
				"the access.tier value of the agent's Helm release",
		},
		&urfave.StringSliceFlag{Name: "pause", Usage: "Pause `COLLECTOR`"},
		&urfave.StringSliceFlag{Name: "resume", Usage: "Resume `COLLECTOR`"},
		&urfave.StringSliceFlag{Name: "exclude-namespace", Usage: "Do not collect `NAMESPACE` or its resources"},
		&urfave.StringSliceFlag{Name: "include-namespace", Usage: "Stop excluding `NAMESPACE`"},
	}
}

func updateCluster(ctx context.Context, inv *invocation) error {
	if !inv.anySet(scopeFlags()) {
		return cmdline.Usagef(
			"specify at least one of --tier, --pause, --resume, --exclude-namespace and --include-namespace")
	}
	before, err := inv.fetchClusterFromArg(ctx)
	if err != nil {
		return err
	}
	req := api.UpdateClusterRequest{
		WriteOptions: writeOptions(0), Cluster: before.Value.ID,
		Pause: inv.collectors("pause"), Resume: inv.collectors("resume"),
		ExcludeNamespaces: inv.commaSeparated("exclude-namespace"),
		IncludeNamespaces: inv.commaSeparated("include-namespace"),
	}
	if inv.IsSet("tier") {
		req.Tier = new(inv.Int("tier"))
	}
	res, err := call(ctx, inv, api.UpdateCluster, req)
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		c := res.Value
		if !inv.IsSet("tier") {
			defer inv.suggestHigherTier(c)
		}
		fields := append([]field{{"cluster", nameWithID(c.Name, c.ID)}}, scopeFields(c)...)
		if deleted, narrowed := deletedResources(before.Value, c); narrowed {
			fields = append(fields, field{"deleted from server", deleted})
		}
		return inv.printFields(fields...)
	})
}

func (inv *invocation) collectors(flag string) (collectors []api.Collector) {
	for _, name := range inv.commaSeparated(flag) {
		collectors = append(collectors, api.Collector(name))
	}
	return collectors
}

// commaSeparated returns the values of a repeatable flag, split at commas.
func (inv *invocation) commaSeparated(flag string) (values []string) {
	for _, value := range inv.StringSlice(flag) {
		values = append(values, strings.Split(value, ",")...)
	}
	return values
}

// deletedResources counts what the server deleted when the scope changed, and reports
// whether the scope became narrower.
func deletedResources(before, after api.Cluster) (summary string, narrowed bool) {
	excludesMore := len(kubeformat.Missing(after.Scope.ExcludedNamespaces, before.Scope.ExcludedNamespaces)) > 0
	var counts []string
	for _, info := range api.KubeKinds() {
		dropped := before.Scope.IncludesKind(info.Kind) && !after.Scope.IncludesKind(info.Kind)
		filtered := excludesMore && (info.Namespaced || info.Kind == api.KubeKindNamespace)
		if !dropped && !filtered {
			continue
		}
		narrowed = true
		if n := before.Inventory.Counts[info.Kind] - after.Inventory.Counts[info.Kind]; n > 0 {
			counts = append(counts, kubeformat.Count(n, info.Kind))
		}
	}
	if len(counts) == 0 {
		return "nothing", narrowed
	}
	return strings.Join(counts, ", "), narrowed
}
