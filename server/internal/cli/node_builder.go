package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/bytesize"
	urfave "github.com/urfave/cli/v2"
)

func builderCommand() *urfave.Command {
	builders := list[api.ListBuildersRequest, api.Builder]{
		usage:    "List builders",
		endpoint: api.ListBuilders,
		request: func(_ *invocation, pageReq api.PageRequest) api.ListBuildersRequest {
			return api.ListBuildersRequest{PageRequest: pageReq}
		},
		header: "NODE | RUNNING | MEMORY PER BUILD | EMULATED PLATFORMS",
		row: func(_ *invocation, b api.Builder) []string {
			memory := "default"
			if b.MemBytes > 0 {
				memory = formatSize(b.MemBytes)
			}
			running := fmt.Sprintf("%d/%d", b.Running, max(b.MaxConcurrent, 1))
			return []string{cmp.Or(b.Node, b.NodeID), running, memory, strings.Join(b.Platforms, ", ")}
		},
		emptyMessage: "no builders; add one with: beckon node builder enable NODE",
	}
	set := func(enabled bool) urfave.ActionFunc {
		return apiAction(func(ctx context.Context, inv *invocation) error { return setBuilder(ctx, inv, enabled) })
	}
	return &urfave.Command{
		Name:  "builder",
		Usage: "Choose the nodes that build images for other nodes",
		Description: `A builder sees the source code and build secrets of apps, and other nodes run the
images that it produces. An app that is deployed with --node needs no builder,
because that node can build it.`,
		Subcommands: []*urfave.Command{
			{
				Name:        "enable",
				Usage:       "Make a node a builder, or change its limits",
				Description: "Omitted options keep their current values.",
				ArgsUsage:   "NODE",
				Flags: []urfave.Flag{
					&urfave.IntFlag{Name: "max-concurrent", Usage: "Build up to `N` images at a time", DefaultText: "1"},
					cmdline.AllowEmpty(&urfave.StringFlag{
						Name: "memory", Usage: "Limit each build's memory to `SIZE`, such as 2g",
						DefaultText: "half of the node's memory, divided by --max-concurrent",
					}),
					cmdline.AllowEmptyItems(&urfave.StringSliceFlag{
						Name: "platform",
						Usage: "Also build for `PLATFORM`, such as linux/arm64, by emulation; " +
							"\"\" removes all emulated platforms",
					}),
				},
				Action: set(true),
			},
			{Name: "disable", Usage: "Stop a node from building for other nodes", ArgsUsage: "NODE", Action: set(false)},
			builders.command(),
		},
	}
}

func setBuilder(ctx context.Context, inv *invocation, enabled bool) error {
	node, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.GetNodeBuilder, api.NodeRequest{Node: node})
	if err != nil {
		return err
	}
	req := api.PutNodeBuilderRequest{WriteOptions: writeOptions(0), Node: node, BuilderSettings: res.Value.BuilderSettings}
	req.Enabled = enabled
	if inv.IsSet("max-concurrent") {
		if req.MaxConcurrent = inv.Int("max-concurrent"); req.MaxConcurrent < 1 {
			return cmdline.Usagef("--max-concurrent must be positive, got %d", req.MaxConcurrent)
		}
	}
	if text := inv.String("memory"); text != "" {
		if req.MemBytes, err = bytesize.Parse(text); err != nil {
			return cmdline.Usagef("--memory: invalid size %q (examples: 512m, 2g)", text)
		}
	} else if inv.IsSet("memory") {
		req.MemBytes = 0
	}
	if inv.IsSet("platform") {
		req.Platforms = inv.nonemptyItems("platform")
	}
	if res, err = call(ctx, inv, api.PutNodeBuilder, req); err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printf("builder on %s: %s", node, formatBuilder(res.Value)) })
}

// nodeBuilderFields returns the builder status of a node whose agent can build.
func (inv *invocation) nodeBuilderFields(ctx context.Context, n api.Node) ([]field, error) {
	if n.Status != api.StatusActive || n.Hello == nil || !slices.Contains(n.Hello.Capabilities, api.CapabilityBuilds) {
		return nil, nil
	}
	res, err := call(ctx, inv, api.GetNodeBuilder, api.NodeRequest{Node: n.ID})
	if err != nil {
		return nil, err
	}
	return []field{{"builder", formatBuilder(res.Value)}}, nil
}

func formatBuilder(b api.Builder) string {
	if !b.Enabled && b.Running == 0 {
		return "disabled"
	} else if !b.Enabled {
		return "disabled, " + pluralize(b.Running, "build") + " running"
	}
	text := fmt.Sprintf("enabled, %d of %s running", b.Running, pluralize(max(b.MaxConcurrent, 1), "build"))
	if b.MemBytes > 0 {
		text += ", " + formatSize(b.MemBytes) + " each"
	}
	if len(b.Platforms) > 0 {
		text += ", emulates " + strings.Join(b.Platforms, ", ")
	}
	return text
}
