package cli

import (
	"github.com/beckon-fleet/beckon/agent/internal/wireguard"
	urfave "github.com/urfave/cli/v2"
)

// wireguardCommand returns the hidden command that runs the mesh interface if the
// kernel has no WireGuard module.
func wireguardCommand() *urfave.Command {
	return &urfave.Command{
		Name:      wireguard.ServeCommand,
		Usage:     "Run a userspace WireGuard interface (internal)",
		ArgsUsage: "INTERFACE DIR UID",
		Hidden:    true,
		Action:    func(c *urfave.Context) error { return wireguard.Serve(c.Args().Slice()) },
	}
}
