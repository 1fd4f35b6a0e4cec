package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func joinCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "join",
		Usage: "Join this machine to a fleet and run the agent",
		Description: `"beckon token create" prints the complete join command. If this machine has
already joined, the token is ignored and this command is equivalent to "run". To
run the agent as a systemd service, use "install" instead.

A node must join again if its certificate expired more than seven days ago, or if it
missed a CA rotation. Create a token with "beckon token create --replaces NODE", and
run this command once with --rejoin.

` + cmdline.TierHelp,
		Flags: slices.Concat(joinFlags(true), []urfave.Flag{
			&urfave.BoolFlag{Name: "no-run", Usage: "Exit after joining instead of running the agent"},
		}, agentFlags()),
		Action: join,
	}
}

// joinFlags returns the flags that [joinSettings] reads.
func joinFlags(required bool) []urfave.Flag {
	return []urfave.Flag{
		&urfave.StringFlag{Name: "url", Required: required, Usage: "Server `URL`, as https://HOST:PORT"},
		&urfave.StringFlag{
			Name: "token", Required: required, EnvVars: []string{"BECKON_JOIN_TOKEN"}, Usage: "Join `TOKEN`",
		},
		&urfave.StringFlag{Name: "ca-sha256", Required: required, Usage: "SHA-256 `FINGERPRINT` of the fleet CA"},
		&urfave.StringSliceFlag{
			Name: "label",
			Usage: "Request the label `KEY=VALUE` for this node; approving a node that requests " +
				"labels requires an admin token",
		},
		&urfave.IntFlag{
			Name: "tier",
			Usage: "Reject server commands that need a tier higher than `TIER` (0 to 3); if omitted, " +
				"all commands are allowed",
		},
		&urfave.BoolFlag{Name: "rejoin", Usage: "Discard the current identity and join as a new node"},
	}
}

func joinSettings(c *urfave.Context) (agent.Config, agent.JoinOptions, error) {
	cfg := agentConfig(c)
	if c.IsSet("tier") {
		tier := c.Int("tier")
		if tier < 0 || tier > int(api.TierManage) {
			return cfg, agent.JoinOptions{}, cmdline.Usagef("--tier must be between 0 and %d", api.TierManage)
		}
		cfg.Tier = &tier
	}
	labels, err := parseLabels(c.StringSlice("label"))
	return cfg, agent.JoinOptions{
		URL:    c.String("url"),
		Token:  c.String("token"),
		Pin:    c.String("ca-sha256"),
		Labels: labels,
		Rejoin: c.Bool("rejoin"),
	}, err
}

func join(c *urfave.Context) error {
	cfg, opts, err := joinSettings(c)
	if err != nil {
		return err
	}
	joined, err := agent.Join(c.Context, cfg, opts)
	if errors.Is(err, agent.ErrUnsupportedFormat) && !opts.Rejoin && !c.Bool("no-run") {
		return run(c) // the machine has joined, and an upgrade has migrated its state
	}
	if err != nil {
		return err
	}
	prefix := "joined as"
	if joined.AlreadyJoined {
		prefix = "already joined as"
	}
	fmt.Fprintf(c.App.ErrWriter, "%s node %s (%s) at %s\n", prefix, joined.Name, joined.NodeID, joined.Server)
	printApproval(c.App.ErrWriter, joined.Name, joined.ApprovalCode)
	if c.Bool("no-run") {
		return nil
	}
	if cmdline.IsTerminal(c.App.ErrWriter) {
		fmt.Fprint(c.App.ErrWriter, "The agent is running in the foreground. To run it as a service, "+
			"stop it and run `beckon-agent install`.\n\n")
	}
	return run(c)
}

// printApproval prints how to approve a node, unless code is empty.
func printApproval(w io.Writer, node, code string) {
	if code != "" {
		fmt.Fprintf(w, "\nThis node is awaiting approval. To approve it, run this as an operator:\n  %s\n\n",
			agent.ApproveCommand(node, code))
	}
}

func parseLabels(pairs []string) (api.Labels, error) {
	labels := api.Labels{}
	for _, pair := range pairs {
		key, value, ok := strings.Cut(pair, "=")
		if !ok {
			return nil, cmdline.Usagef("--label: invalid value %q (expected KEY=VALUE)", pair)
		}
		labels[key] = value
	}
	return labels, labels.Validate()
}
