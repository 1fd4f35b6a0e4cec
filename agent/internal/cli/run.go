package cli

import (
	"errors"
	"slices"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/agent/internal/netflags"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func runCommand() *urfave.Command {
	return &urfave.Command{
		Name:      "run",
		Usage:     "Run the agent, or run a command with secrets",
		ArgsUsage: "[CMD...]",
		Description: `Without --secret, run the agent on a machine that has joined. Exit code 77 means that
the node was revoked and must join again with a new token.

With --secret, fetch secret sets (named groups of KEY=VALUE secrets) from the running
agent and execute CMD with them as environment variables. The values are not written
anywhere else. Everything after CMD is passed to it unchanged:

  beckon-agent run --secret db psql -c 'SELECT 1'`,
		Flags: append(agentFlags(),
			&urfave.StringSliceFlag{
				Name:  "secret",
				Usage: "Pass the secret set `NAME` to CMD; later sets take precedence",
			},
			&urfave.StringFlag{
				Name:  "as",
				Usage: "Fetch the secrets and run CMD as `USER` (requires root)",
			},
		),
		Action: run,
	}
}

// agentFlags returns the flags that configure a running agent. After a remote upgrade,
// the launcher (the originally installed binary) passes these flags to the newer
// version that it starts, so no flag may be removed.
func agentFlags() []urfave.Flag {
	return slices.Concat(netflags.Proxy(),
		[]urfave.Flag{stateFlag(), dockerFlag(), netflags.Transport(), noDatabasesFlag(), noMeshFlag()}, upgradeFlags())
}

func run(c *urfave.Context) error {
	cfg, sets, command := agentConfig(c), c.StringSlice("secret"), c.Args().Slice()
	switch {
	case len(sets) > 0 && len(command) > 0:
		return agent.ExecWithSecrets(c.Context, cfg, sets, c.String("as"), command)
	case len(sets) > 0 || c.String("as") != "":
		return cmdline.Usagef("run: missing argument CMD (usage: beckon-agent run --secret NAME CMD)")
	case len(command) > 0:
		return cmdline.Usagef("run: --secret is required to run %s; omit the command to run the agent", command[0])
	}
	err := agent.Launch(c.Context, cfg, runArgs(c))
	if exit, ok := errors.AsType[*agent.ExitError](err); ok {
		return &cmdline.Error{Exit: exit.Code, Code: "failed", Detail: exit.Error()}
	}
	return err
}
