package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func setNodeCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "set",
		Usage: "Show or update agent settings for one node or all nodes",
		Description: `Omitted settings are unchanged. With no settings, print the current ones. Per-node
settings override those set with --all. Agents apply changes immediately or when
they reconnect; check with "beckon node show NODE".`,
		ArgsUsage: "[NODE]",
		Flags: []urfave.Flag{
			&urfave.BoolFlag{Name: "all", Usage: "Apply to all current and future nodes"},
			&urfave.BoolFlag{Name: "reset", Usage: "Clear the existing settings first"},
			&urfave.IntFlag{Name: "tier", Usage: "Highest command `TIER` to accept: 0 (observe), 1 (operate), 2 (deploy) or 3 (manage); capped by the tier set at join"},
			&urfave.StringFlag{Name: "log-level", Usage: "Log `LEVEL`: debug, info, warn or error"},
			&urfave.StringFlag{Name: "metrics-interval", Usage: "Collect metrics every `DURATION`, from 10s to 1h"},
			&urfave.StringSliceFlag{Name: "fallback-url", Usage: "Server `URL` to try, in the order given, when the current one is unreachable"},
		},
		Action: verb(setNode),
	}
}

func setNode(ctx context.Context, op *operator) error {
	if op.Bool("all") == op.Args().Present() {
		return cmdline.Usagef("node set: specify exactly one of NODE and --all")
	}
	if op.Bool("all") {
		return setAll(ctx, op)
	}
	name, err := op.subject()
	if err != nil {
		return err
	}
	res, err := call(ctx, op, api.GetNode, api.NodeRequest{Node: name})
	if err != nil {
		return err
	}
	settings, changed, err := op.settings(res.Value.Settings)
	if err != nil {
		return err
	}
	if changed {
		res, err = call(ctx, op, api.PutNodeSettings, api.PutNodeSettingsRequest{WriteOptions: write(0), Node: res.Value.ID, Settings: settings})
		if err != nil {
			return err
		}
	}
	return op.print(res, func() error {
		return op.say("settings for node %s: %s", named(res.Value.Name, res.Value.ID), cmp.Or(inWords(res.Value.Settings), "none"))
	})
}

func setAll(ctx context.Context, op *operator) error {
	res, err := call(ctx, op, api.GetSettings, api.SettingsRequest{})
	if err != nil {
		return err
	}
	settings, changed, err := op.settings(res.Value)
	if err != nil {
		return err
	}
	if changed {
		if res, err = call(ctx, op, api.PutSettings, api.PutSettingsRequest{WriteOptions: write(0), Settings: settings}); err != nil {
			return err
		}
	}
	return op.print(res, func() error { return op.say("settings for all nodes: %s", cmp.Or(inWords(res.Value), "none")) })
}

// applySettingsFlags applies the flags to s and reports whether any were set.
func (op *operator) settings(s api.Settings) (_ api.Settings, changed bool, err error) {
	if op.Bool("reset") {
		s, changed = api.Settings{}, true
	}
	if op.IsSet("tier") {
		s.Tier, changed = new(op.Int("tier")), true
	}
	if op.IsSet("log-level") {
		s.LogLevel, changed = api.LogLevel(op.String("log-level")), true
	}
	if op.IsSet("metrics-interval") {
		changed = true
		if s.MetricsIntervalS, err = op.seconds("metrics-interval"); err != nil {
			return s, false, err
		}
	}
	if op.IsSet("fallback-url") {
		s.Servers, changed = nil, true
		for _, url := range op.StringSlice("fallback-url") {
			s.Servers = append(s.Servers, strings.TrimRight(url, "/"))
		}
	}
	return s, changed, nil
}

// formatSettings lists the values that are set. It returns "" if there are
// none.
func inWords(s api.Settings) string {
	var all []string
	if s.Tier != nil {
		all = append(all, fmt.Sprintf("tier %d", *s.Tier))
	}
	if s.LogLevel != "" {
		all = append(all, "log level "+string(s.LogLevel))
	}
	if s.MetricsIntervalS > 0 {
		all = append(all, "metrics every "+span(time.Duration(s.MetricsIntervalS)*time.Second))
	}
	if len(s.Servers) > 0 {
		all = append(all, "fallback URL "+strings.Join(s.Servers, " or "))
	}
	return strings.Join(all, ", ")
}
