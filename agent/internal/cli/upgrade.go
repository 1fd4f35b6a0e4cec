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
			Usage: "`DURATION` for which a new agent version must stay connected for the upgrade to succeed",
		},
		&urfave.DurationFlag{
			Name: "upgrade-timeout", EnvVars: []string{"BECKON_UPGRADE_TIMEOUT"}, DefaultText: "5m",
			Usage: "Roll back an agent upgrade that has not succeeded within `DURATION`",
		},
	}
}

// runArgs returns the arguments that make another version run the agent with the
// settings of c, which may be a join command. Values from the environment may contain
// passwords, so they are inherited instead of being passed as arguments.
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

// withActiveVersion returns an action that runs the command with the active agent
// version, if remote upgrades have made that a different binary.
func withActiveVersion(action urfave.ActionFunc) urfave.ActionFunc {
	return func(c *urfave.Context) error {
		cfg := agent.Config{StateDir: c.String("state"), Version: version.String()}
		if err := agent.Delegate(cfg, os.Args[1:]); err != nil {
			fmt.Fprintf(c.App.ErrWriter, "warning: using the installed version instead of the active one: %v\n", err)
		}
		return action(c)
	}
}
