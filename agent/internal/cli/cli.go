// Package cli implements the commands of the beckon-agent binary.
package cli

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/internal/version"
	urfave "github.com/urfave/cli/v2"
)

const defaultStateDir = agent.DefaultStateDir

// NewApp returns the beckon-agent command tree, to be run with [cmdline.Run].
func NewApp() *urfave.App {
	return &urfave.App{
		Name:    "beckon-agent",
		Usage:   "Run and manage the Beckon agent on this machine",
		Version: version.String(),
		Description: `The agent makes outbound connections to the server and needs no inbound ports. Ports
are opened only if you enable ingress (a reverse proxy for apps) or the WireGuard mesh.

A machine that runs the agent is called a node, and all nodes together are the fleet.
The agent stores the node's identity in its state directory, which must persist across
restarts.`,
		Flags: []urfave.Flag{cmdline.OutputFlag()},
		Commands: []*urfave.Command{
			installCommand(),
			uninstallCommand(),
			joinCommand(),
			runCommand(),
			statusCommand(),
			doctorCommand(),
			leaveCommand(),
			authorizedKeysCommand(),
			superviseCommand(),
			probeCommand(),
			wireguardCommand(),
			selfTestCommand(),
			cmdline.CompletionCommand(),
		},
	}
}

func stateFlag() urfave.Flag {
	return &urfave.StringFlag{
		Name:    "state",
		Value:   defaultStateDir,
		EnvVars: []string{"BECKON_AGENT_STATE"},
		Usage:   "Use `DIR` as the agent's state directory",
	}
}

// withSudoHint adds a hint to an error from reading the state directory.
func withSudoHint(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return cmdline.WithHint(err, "run this command with sudo")
	}
	return err
}

func dockerFlag() urfave.Flag {
	return &urfave.StringFlag{
		Name:        "docker",
		Usage:       "Docker daemon socket `URL`",
		DefaultText: "$DOCKER_HOST or unix:///var/run/docker.sock",
	}
}

func noDatabasesFlag() urfave.Flag {
	return &urfave.BoolFlag{
		Name: "no-databases", EnvVars: []string{"BECKON_NO_DATABASES"},
		Usage: "Do not host managed databases, and skip the firewall rules that they need",
	}
}

func noMeshFlag() urfave.Flag {
	return &urfave.BoolFlag{
		Name: "no-mesh", EnvVars: []string{"BECKON_NO_MESH"},
		Usage: "Do not let the server add this node to the WireGuard mesh",
	}
}

func noRemoteUpgradesFlag() urfave.Flag {
	return &urfave.BoolFlag{
		Name: "no-remote-upgrades", EnvVars: []string{"BECKON_NO_REMOTE_UPGRADES"},
		Usage: "Do not let the server upgrade this agent",
	}
}

func agentConfig(c *urfave.Context) agent.Config {
	level := new(slog.LevelVar)
	return agent.Config{
		StateDir:           c.String("state"),
		Docker:             c.String("docker"),
		Databases:          !c.Bool("no-databases"),
		Mesh:               !c.Bool("no-mesh"),
		Transport:          c.String("transport"),
		NoRemoteUpgrades:   c.Bool("no-remote-upgrades"),
		UpgradeTrialPeriod: c.Duration("upgrade-trial-period"),
		UpgradeTimeout:     c.Duration("upgrade-timeout"),
		Version:            version.String(),
		Proxy:              c.String("proxy"),
		NoProxy:            c.String("no-proxy"),
		ProxyCredentials:   c.String("proxy-credentials"),
		ProxyCA:            c.String("proxy-ca"),
		Log:                slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level})),
		Level:              level,
	}
}
