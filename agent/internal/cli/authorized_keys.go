package cli

import (
	"fmt"

	"github.com/beckon-fleet/beckon/agent"
	urfave "github.com/urfave/cli/v2"
)

func authorizedKeysCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "authorized-keys",
		Usage: "Print the SSH keys authorized for a local user",
		Description: `To have sshd use this command, add these lines to /etc/ssh/sshd_config:

  AuthorizedKeysCommand /usr/local/bin/beckon-agent authorized-keys %u %f
  AuthorizedKeysCommandUser root

Set AuthorizedKeysCommandUser to the user that runs the agent. Do not use
"nobody": other services share it and could tamper with the output.

This command works while the agent is stopped and, as sshd requires, exits with
0 even if no key matches. The keys come from "beckon access grant". If the node's
stored copy of the keys cannot be used, for example because the node has not
reached the server for a week, the command prints no keys and writes the reason
to stderr.`,
		ArgsUsage: "USER [FINGERPRINT]",
		Flags:     []urfave.Flag{stateFlag()},
		Action: func(c *urfave.Context) error {
			cfg := agent.Config{StateDir: c.String("state")}
			lines, reason := agent.AuthorizedKeys(c.Context, cfg, c.Args().Get(0), c.Args().Get(1))
			for _, line := range lines {
				fmt.Fprintln(c.App.Writer, line) // ignore errors: sshd may close the pipe at any time
			}
			if reason != "" {
				fmt.Fprintln(c.App.ErrWriter, "all SSH access denied: "+reason)
			}
			return nil
		},
	}
}
