package cli

import (
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/isolation"
	urfave "github.com/urfave/cli/v2"
)

// probeCommand returns the hidden command that runs in the containers of the
// isolation self-check, in which the agent tests its network isolation of containers.
// Without arguments, the command listens for connections. Otherwise, it connects to
// ADDRESS and prints the outcome.
func probeCommand() *urfave.Command {
	return &urfave.Command{
		Name:      isolation.ProbeCommand,
		Usage:     "Accept or attempt a test connection (internal)",
		ArgsUsage: "[TIMEOUT] [ADDRESS]",
		Hidden:    true,
		Action: func(c *urfave.Context) error {
			if !c.Args().Present() {
				return isolation.Listen(c.Context)
			}
			timeout, err := time.ParseDuration(c.Args().First())
			if err == nil {
				_, err = fmt.Fprintln(c.App.Writer, isolation.Dial(c.Context, timeout, c.Args().Get(1)))
			}
			return err
		},
	}
}
