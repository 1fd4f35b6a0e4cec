package cli

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli/terminal"
	"github.com/beckon-fleet/beckon/server/internal/cli/watch"
	urfave "github.com/urfave/cli/v2"
)

const (
	watchIntervalFlag = "watch-interval"
	minWatchInterval  = 100 * time.Millisecond
)

// applyConventions adds standard aliases and flags based on each command's name. For
// example, "list" gets the alias "ls" and the --watch flag. A command that gets --watch
// must be read-only, because it runs repeatedly, and must use apiAction or localAction,
// which implement the flag.
func applyConventions(path string, commands []*urfave.Command) {
	aliases := map[string]string{"list": "ls", "remove": "rm"}
	watchable := []string{"list", "show", "status", "history", "placement", "backups", "resources"}
	for _, c := range commands {
		c.HelpName = strings.TrimSpace(path + " " + c.Name) // used as the heading of --watch output
		if alias, ok := aliases[c.Name]; ok && !c.HasName(alias) {
			c.Aliases = append(c.Aliases, alias)
		}
		if slices.Contains(watchable, c.Name) && len(c.Subcommands) == 0 && !hasFlag(c, "watch") {
			c.Flags = append(slices.Clip(c.Flags),
				&urfave.BoolFlag{Name: "watch", Aliases: []string{"w"}, Usage: "Refresh the output until interrupted"},
				&urfave.DurationFlag{
					Name: watchIntervalFlag, Value: 2 * time.Second, Usage: "Refresh every `DURATION`",
				},
			)
		}
		applyConventions(c.HelpName, c.Subcommands)
	}
}

func hasFlag(c *urfave.Command, name string) bool {
	return slices.ContainsFunc(c.Flags, func(f urfave.Flag) bool { return f.Names()[0] == name })
}

// run calls action once, or repeatedly if the --watch flag from
// [applyConventions] is set.
func (inv *invocation) run(ctx context.Context, action func(context.Context, *invocation) error) error {
	defer inv.bar.Clear()
	watching := hasFlag(inv.Command, watchIntervalFlag) && inv.Bool("watch")
	interval := inv.Duration(watchIntervalFlag)
	if inv.IsSet(watchIntervalFlag) && (!watching || interval < minWatchInterval) {
		return cmdline.Usagef("--%s requires --watch and must be at least %s", watchIntervalFlag, minWatchInterval)
	}
	if !watching {
		return action(ctx, inv)
	}
	return watch.Run(ctx, watch.Options{
		Title:     strings.Join(append([]string{inv.Command.HelpName}, inv.Args().Slice()...), " "),
		Interval:  interval,
		Out:       inv.out,
		Info:      inv.info,
		Redraw:    !inv.json && terminal.Interactive(inv.out),
		Transient: isTransient,
	}, func(ctx context.Context, out, info io.Writer) error {
		refresh := *inv
		refresh.out, refresh.info = out, info
		return action(withoutRetries(ctx), &refresh)
	})
}
