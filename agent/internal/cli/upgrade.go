package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/internal/version"
	urfave "github.com/urfave/cli/v2"
)

// selfTestCommand returns the hidden command that an agent runs on a binary before
// it upgrades to it. Its name and output must never change.
func selfTestCommand() *urfave.Command {
	return &urfave.Command{
		Name:   "self-test",
		Usage:  "Describe this binary to the agent that is upgrading to it (internal)",
		Hidden: true,
		Action: func(c *urfave.Context) error {
			return json.NewEncoder(c.App.Writer).Encode(agent.DescribeBuild(version.String()))
		},
	}
}

func upgradeFlags() []urfave.Flag {
	return []urfave.Flag{
		noRemoteUpgradesFlag(),
		&urfave.DurationFlag{
			Name: "upgrade-trial-period", EnvVars: []string{"BECKON_UPGRADE_TRIAL_PERIOD"}, DefaultText: "30s",
			Usage: "Consider an agent upgrade successful once the new version has stayed connected " +
				"to the server for `DURATION`",
		},
		&urfave.DurationFlag{
			Name: "upgrade-timeout", EnvVars: []string{"BECKON_UPGRADE_TIMEOUT"}, DefaultText: "5m",
			Usage: "Roll back an agent upgrade that has not succeeded within `DURATION`",
		},
	}
}

// runArgs returns the arguments of a "beckon-agent run" command that starts another
// agent version with the flags of the current command, c, which may be "join". It
// omits values that came from environment variables, because they may contain
// passwords. The new process inherits those variables instead.
func runArgs(c *urfave.Context) []string {
	args := []string{"run", "--state=" + c.String("state")}
	for _, f := range agentFlags() {
		name := f.Names()[0]
		value := fmt.Sprint(c.Value(name))
		inherited := slices.ContainsFunc(f.(urfave.DocGenerationFlag).GetEnvVars(),
			func(key string) bool { return os.Getenv(key) == value })
		if c.IsSet(name) && !inherited && name != "state" {
			args = append(args, "--"+name+"="+value)
		}
	}
	return args
}

// withActiveVersion wraps action so that, if a remote upgrade has activated another
// agent binary, that binary replaces this process and runs the command instead.
func withActiveVersion(action urfave.ActionFunc) urfave.ActionFunc {
	return func(c *urfave.Context) error {
		cfg := agent.Config{StateDir: c.String("state"), Version: version.String()}
		if err := agent.Delegate(cfg, os.Args[1:]); err != nil {
			fmt.Fprintf(c.App.ErrWriter, "warning: using the installed version instead of the active one: %v\n", err)
		}
		return action(c)
	}
}
