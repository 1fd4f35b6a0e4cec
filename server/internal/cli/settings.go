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
		Usage: "say how a node's agent is to work, or those of all nodes",
		Description: "What is not named stays as it was; without options it shows what is set. The agent obeys at\n" +
			"once, or when it comes back: `beckon node show NODE` says whether it has. What is set for a\n" +
			"node counts before what is set for all.",
		ArgsUsage: "[NODE]",
		Flags: []urfave.Flag{
			&urfave.BoolFlag{Name: "all", Usage: "all nodes, those to come included, in place of one"},
			&urfave.BoolFlag{Name: "reset", Usage: "forget first what was set before"},
			&urfave.IntFlag{Name: "tier", Usage: "run commands up to `TIER` only: 0 observe, 1 operate, 2 deploy, 3 manage; never above that of the install"},
			&urfave.StringFlag{Name: "log-level", Usage: "log from `LEVEL` on: debug, info, warn or error"},
			&urfave.StringFlag{Name: "metrics-interval", Usage: "measure every `TIME`, 10s to 1h"},
			&urfave.StringSliceFlag{Name: "fallback-url", Usage: "call `URL` when the server does not answer where it was; repeatable, tried in order"},
		},
		Action: verb(setNode),
	}
}

func setNode(ctx context.Context, op *operator) error {
	if op.Bool("all") == op.Args().Present() {
		return cmdline.Usagef("node set: either NODE or --all")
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
		return op.say("set for node %s: %s", named(res.Value.Name, res.Value.ID), cmp.Or(inWords(res.Value.Settings), "nothing"))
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
	return op.print(res, func() error { return op.say("set for all nodes: %s", cmp.Or(inWords(res.Value), "nothing")) })
}

// settings is what flags make of those there are.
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

// inWords is what is set; "" is nothing.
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
		all = append(all, "server "+strings.Join(s.Servers, " or "))
	}
	return strings.Join(all, ", ")
}
