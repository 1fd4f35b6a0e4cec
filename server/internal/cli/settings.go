package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func setNodeCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "set",
		Usage: "Show or update settings for one node or all nodes",
		Description: `Omitted settings are unchanged. With no settings, print the current ones. Per-node
settings override those set with --all. Agents apply changes immediately or when
they reconnect; check with "beckon node show NODE".

The --ingress* and --acme* options configure a node's reverse proxy. The --mesh* options
configure its membership in the WireGuard mesh. These options apply to a single node,
which must be at tier 3 (see below).

To turn off a boolean option, add =false, as in --ingress=false. To restore the default
of any other proxy or mesh option, pass "" as its value.

If the node is online, the command waits for it to apply a proxy or mesh change, and
fails if the proxy or the mesh is not ready. If you pass a --mesh* option, JSON output
shows the node's mesh settings and status.

` + cmdline.TierHelp,
		ArgsUsage: "[NODE]",
		Flags: slices.Concat([]urfave.Flag{
			&urfave.BoolFlag{Name: "all", Usage: "Apply to all current and future nodes"},
			&urfave.BoolFlag{
				Name:  "reset",
				Usage: "Clear the existing settings first, except those for ingress, the mesh and Kubernetes inventory",
			},
			&urfave.IntFlag{
				Name: "tier",
				Usage: "Reject commands that need a tier higher than `TIER` (0 to 3); you cannot " +
					"raise a node above the --tier that it joined with",
			},
			cmdline.AllowEmpty(&urfave.StringFlag{
				Name:  "log-level",
				Usage: "Log `LEVEL`: debug, info, warn or error; \"\" removes the setting",
			}),
			&urfave.StringFlag{
				Name:  "metrics-interval",
				Usage: "Collect metrics every `DURATION`, from 10s to 1h",
			},
			&urfave.StringSliceFlag{
				Name:  "fallback-url",
				Usage: "Server `URL` to try, in the order given, when the current one is unreachable",
			},
		}, ingressFlags(), meshFlags(), waitFlags(ingressTimeout)),
		Action: apiAction(setNode),
	}
}

func setNode(ctx context.Context, inv *invocation) error {
	if inv.Bool("all") == inv.Args().Present() {
		return cmdline.Usagef("node set: specify exactly one of NODE and --all")
	}
	if inv.Bool("all") {
		if inv.anySet(ingressFlags()) || inv.anySet(meshFlags()) {
			return cmdline.Usagef("node set: ingress and mesh settings are per node; specify NODE instead of --all")
		}
		return setFleetSettings(ctx, inv)
	}
	name, err := inv.nameArg()
	if err != nil {
		return err
	}
	if inv.anySet(meshFlags()) {
		return setNodeMesh(ctx, inv, name)
	}
	if inv.anySet(ingressFlags()) {
		return setNodeIngress(ctx, inv, name)
	}
	res, err := inv.updateAgentSettings(ctx, name)
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		n := res.Value
		ingress, err := inv.nodeIngressFields(ctx, n)
		mesh, meshErr := inv.nodeMeshFields(ctx, n)
		settings := cmp.Or(formatSettings(n.Settings), "none")
		return errors.Join(err, meshErr, inv.printf("settings for node %s: %s", nameWithID(n.Name, n.ID), settings),
			inv.printFields(slices.Concat(ingress, mesh)...))
	})
}

// updateAgentSettings stores the agent settings that the flags change, if any, and
// returns the node.
func (inv *invocation) updateAgentSettings(ctx context.Context, name string) (withRawJSON[api.Node], error) {
	res, err := call(ctx, inv, api.GetNode, api.NodeRequest{Node: name})
	if err != nil {
		return res, err
	}
	settings, changed, err := inv.applySettingsFlags(res.Value.Settings)
	if err != nil || !changed {
		return res, err
	}
	if res.Value.Kind == api.NodeKindKubernetes {
		if inv.IsSet("tier") {
			return res, cmdline.Usagef("%s is a Kubernetes cluster; use: beckon cluster update %[1]s --tier TIER", name)
		}
		if inv.IsSet("metrics-interval") {
			return res, cmdline.Usagef("%s is a Kubernetes cluster, which reports no metrics", name)
		}
	}
	res, err = call(ctx, inv, api.PutNodeSettings, api.PutNodeSettingsRequest{
		WriteOptions: writeOptions(0), Node: res.Value.ID, Settings: settings,
	})
	if err == nil && inv.IsSet("tier") && api.Tier(inv.Int("tier")) < api.TierManage {
		inv.warnAboutLowTier(res.Value)
	}
	return res, err
}

// warnAboutLowTier warns that the mesh and ingress stop working below tier 3, if n
// has them enabled and the current command does not disable them.
func (inv *invocation) warnAboutLowTier(n api.Node) {
	disables := func(flag string) bool { return inv.IsSet(flag) && !inv.Bool(flag) }
	undo := "; to undo this, run: beckon node set " + cmp.Or(n.Name, n.ID) + " --tier 3"
	if n.Mesh && !disables("mesh") {
		inv.warn("the mesh needs tier 3, so the node will remove its tunnels" + undo)
	}
	if n.Ingress && !disables("ingress") {
		inv.warn("ingress needs tier 3, so the node will stop serving its routes" + undo)
	}
}

func setFleetSettings(ctx context.Context, inv *invocation) error {
	res, err := call(ctx, inv, api.GetSettings, api.SettingsRequest{})
	if err != nil {
		return err
	}
	settings, changed, err := inv.applySettingsFlags(res.Value)
	if err != nil {
		return err
	}
	if changed {
		res, err = call(ctx, inv, api.PutSettings,
			api.PutSettingsRequest{WriteOptions: writeOptions(0), Settings: settings})
		if err != nil {
			return err
		}
	}
	return inv.print(res, func() error {
		return inv.printf("settings for all nodes: %s", cmp.Or(formatSettings(res.Value), "none"))
	})
}

// applySettingsFlags applies the flags to s and reports whether any were set.
func (inv *invocation) applySettingsFlags(s api.Settings) (_ api.Settings, changed bool, err error) {
	if inv.Bool("reset") {
		s, changed = api.Settings{}, true
	}
	if inv.IsSet("tier") {
		s.Tier, changed = new(inv.Int("tier")), true
	}
	if inv.IsSet("log-level") {
		s.LogLevel, changed = api.LogLevel(inv.String("log-level")), true
	}
	if inv.IsSet("metrics-interval") {
		changed = true
		if s.MetricsIntervalS, err = inv.secondsFlag("metrics-interval"); err != nil {
			return s, false, err
		}
	}
	if inv.IsSet("fallback-url") {
		s.Servers, changed = nil, true
		for _, url := range inv.StringSlice("fallback-url") {
			s.Servers = append(s.Servers, strings.TrimRight(url, "/"))
		}
	}
	return s, changed, nil
}

// formatSettings lists the values that are set. It returns "" if there are
// none.
func formatSettings(s api.Settings) string {
	var parts []string
	if s.Tier != nil {
		parts = append(parts, fmt.Sprintf("tier %d", *s.Tier))
	}
	if s.LogLevel != "" {
		parts = append(parts, "log level "+string(s.LogLevel))
	}
	if s.MetricsIntervalS > 0 {
		parts = append(parts, "metrics every "+formatDuration(time.Duration(s.MetricsIntervalS)*time.Second))
	}
	if len(s.Servers) > 0 {
		parts = append(parts, "fallback URL "+strings.Join(s.Servers, " or "))
	}
	if n := len(s.PausedCollectors); n > 0 {
		parts = append(parts, pluralize(n, "paused collector"))
	}
	if n := len(s.ExcludedNamespaces); n > 0 {
		parts = append(parts, pluralize(n, "excluded namespace"))
	}
	return strings.Join(parts, ", ")
}
