package cli

import (
	"fmt"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func authorizedKeysCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "authorized-keys",
		Usage: "tell sshd which keys may log in as a user",
		Description: "Have sshd ask for them, by two lines in /etc/ssh/sshd_config:\n\n" +
			"  AuthorizedKeysCommand /usr/local/bin/beckon-agent authorized-keys %u %f\n" +
			"  AuthorizedKeysCommandUser root\n\n" +
			"The user is the agent's own. It must not be nobody: apps run as that one, and could change the answer.\n" +
			"It answers though the agent does not run, and ends with exit code 0 whatever it finds, as sshd\n" +
			"wants it. Where nobody is let in at all, it says why on stderr.",
		ArgsUsage: "USER [FINGERPRINT]",
		Flags:     []urfave.Flag{stateFlag()},
		Action: func(c *urfave.Context) error {
			if n := c.NArg(); n < 1 || n > 2 {
				return cmdline.Usagef("authorized-keys: say of which user, and at most one key")
			}
			lines, why := agent.AuthorizedKeys(c.Context, agent.Config{StateDir: c.String("state")}, c.Args().Get(0), c.Args().Get(1))
			for _, line := range lines {
				fmt.Fprintln(c.App.Writer, line) // sshd may stop to read at any time
			}
			if why != "" {
				fmt.Fprintln(c.App.ErrWriter, "nobody is let in: "+why)
			}
			return nil
		},
	}
}
