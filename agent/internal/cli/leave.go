package cli

import (
	"fmt"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/agent/internal/netflags"
	urfave "github.com/urfave/cli/v2"
)

func leaveCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "leave",
		Usage: "Remove this machine from the fleet",
		Description: `The server must be reachable. If apps are deployed on this node, remove them first
or use --force, which leaves them running but unmanaged. With --force, the apps'
read-only mounted files, configs and secrets are deleted.`,
		Flags: append(netflags.Proxy(),
			stateFlag(),
			&urfave.BoolFlag{Name: "force", Usage: "Leave even if apps are deployed on this node"},
		),
		Action: withActiveVersion(func(c *urfave.Context) error {
			name, err := agent.Leave(c.Context, agentConfig(c), c.Bool("force"))
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(c.App.Writer, "node %s has left; a new token is needed to join again\n", name)
			return err
		}),
	}
}
