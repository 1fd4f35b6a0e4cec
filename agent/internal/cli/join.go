package cli

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func joinCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "join",
		Usage: "Join this machine to a cluster and run the agent",
		Description: `"beckon token create" prints the complete join command. If this machine has
already joined, the token is ignored and this command is equivalent to "run".

If a node's certificate expired more than seven days ago or it missed a CA
rotation, create a token with "beckon token create --replaces NODE" and run this
command once with --rejoin.

` + cmdline.TierHelp,
		Flags: append([]urfave.Flag{
			&urfave.StringFlag{
				Name:     "url",
				Required: true,
				Usage:    "Server `URL`, as https://HOST:PORT",
			},
			&urfave.StringFlag{
				Name:     "token",
				Required: true,
				EnvVars:  []string{"BECKON_JOIN_TOKEN"},
				Usage:    "Join `TOKEN`",
			},
			&urfave.StringFlag{
				Name:     "ca-sha256",
				Required: true,
				Usage:    "SHA-256 `FINGERPRINT` of the cluster CA",
			},
			&urfave.StringSliceFlag{
				Name:  "label",
				Usage: "Request the node label `KEY=VALUE`; only an admin can then approve the node",
			},
			&urfave.IntFlag{
				Name:  "tier",
				Usage: "Reject commands above `TIER` (0 to 3); if omitted, all commands are allowed",
			},
			&urfave.BoolFlag{Name: "no-run", Usage: "Exit after joining instead of running the agent"},
			&urfave.BoolFlag{
				Name:  "rejoin",
				Usage: "Discard the current identity and join as a new node",
			},
			stateFlag(), dockerFlag(), transportFlag(), noDatabasesFlag(),
		}, proxyFlags()...),
		Action: join,
	}
}

func join(c *urfave.Context) error {
	labels, err := parseLabels(c.StringSlice("label"))
	if err != nil {
		return err
	}
	cfg := agentConfig(c)
	if c.IsSet("tier") {
		tier := c.Int("tier")
		if tier < 0 || tier > int(api.TierManage) {
			return cmdline.Usagef("--tier must be between 0 and %d", api.TierManage)
		}
		cfg.Tier = &tier
	}
	joined, err := agent.Join(c.Context, cfg, agent.JoinOptions{
		URL:    c.String("url"),
		Token:  c.String("token"),
		Pin:    c.String("ca-sha256"),
		Labels: labels,
		Rejoin: c.Bool("rejoin"),
	})
	if err != nil {
		return err
	}
	prefix := "joined as"
	if joined.AlreadyJoined {
		prefix = "already joined as"
	}
	fmt.Fprintf(c.App.ErrWriter, "%s node %s (%s) at %s\n", prefix, joined.Name, joined.NodeID, joined.Server)
	if joined.ApprovalCode != "" {
		fmt.Fprintf(c.App.ErrWriter,
			"\nThis node is awaiting approval. To approve it, run this as an operator:\n  %s\n\n",
			agent.ApproveCommand(joined.Name, joined.ApprovalCode))
	}
	if c.Bool("no-run") {
		return nil
	}
	if cmdline.IsTerminal(c.App.ErrWriter) {
		printUnit(c.App.ErrWriter, c.String("state"), cfg.Databases)
	}
	return run(c)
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

// printUnit prints a systemd unit for the agent, which would otherwise exit
// with the terminal. The unit needs no proxy flags because join saves them.
func printUnit(w io.Writer, state string, databases bool) {
	binary, err := os.Executable()
	if err != nil {
		binary = "/usr/local/bin/beckon-agent"
	}
	if absolute, err := filepath.Abs(state); err == nil {
		state = absolute
	}
	flags := "--state " + state
	if !databases {
		flags += " --no-databases"
	}
	fmt.Fprintf(w, `
The agent is running in the foreground. To run it as a service, save this as
/etc/systemd/system/beckon-agent.service and run
  systemctl daemon-reload && systemctl enable --now beckon-agent

[Unit]
Description=Beckon agent
Wants=network-online.target
After=network-online.target docker.service

[Service]
ExecStart=%s run %s
Restart=always
RestartSec=5
RestartPreventExitStatus=77
KillMode=process

[Install]
WantedBy=multi-user.target

`, binary, flags)
}
