package cli

import (
	"log/slog"
	"os"

	"github.com/beckon-fleet/beckon/agent/internal/process"
	urfave "github.com/urfave/cli/v2"
)

// superviseCommand returns the hidden command that the agent spawns to
// supervise an app process, so that the app survives agent restarts.
func superviseCommand() *urfave.Command {
	return &urfave.Command{
		Name:      "supervise",
		Usage:     "Supervise an app instance (internal)",
		ArgsUsage: "DIR",
		Hidden:    true,
		Action: func(c *urfave.Context) error {
			return process.Supervise(c.Args().First(), slog.New(slog.NewTextHandler(os.Stderr, nil)))
		},
	}
}
