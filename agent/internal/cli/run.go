package cli

import (
	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func runCommand() *urfave.Command {
	return &urfave.Command{
		Name:      "run",
		Usage:     "run the agent of a machine that has joined; or with --set, a program with secrets of this node",
		ArgsUsage: "[CMD...]",
		Description: "The agent runs until it is told to stop. Exit code 77 says that the node was revoked: join again\n" +
			"with a new token.\n\n" +
			"With --set it is no agent, but asks the one that runs for a secret set and becomes CMD, with the\n" +
			"values in its environment and nowhere else: beckon-agent run --set db -- psql -c 'SELECT 1'",
		Flags: append(wayFlags(),
			stateFlag(), dockerFlag(), wakeFlag(),
			&urfave.StringSliceFlag{Name: "set", Usage: "give CMD the values of the secret set `NAME`; may be repeated, and a later set counts before an earlier"},
			&urfave.StringFlag{Name: "as", Usage: "ask for them, and run CMD, as `USER`; for root"},
		),
		Action: run,
	}
}

func run(c *urfave.Context) error {
	cfg, sets, command := config(c), c.StringSlice("set"), c.Args().Slice()
	switch {
	case len(sets) > 0 && len(command) > 0:
		return agent.ExecWithSecrets(c.Context, cfg, sets, c.String("as"), command)
	case len(sets) > 0 || c.String("as") != "":
		return cmdline.Usagef("run: CMD is missing, the program that gets the secrets: beckon-agent run --set NAME -- CMD")
	case len(command) > 0:
		return cmdline.Usagef("run: --set is missing, the secret set that %s gets; without a program this runs the agent", command[0])
	}
	a, err := agent.New(cfg)
	if err != nil {
		return err
	}
	cfg.Log.Info("agent runs", "node", a.NodeID(), "version", cfg.Version, "state", cfg.StateDir)
	err = a.Run(c.Context)
	cfg.Log.Info("agent stopped")
	return err
}
