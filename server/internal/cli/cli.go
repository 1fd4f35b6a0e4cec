// Command beckon is the server, and the operator's way to speak to one.
package cli

import (
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/internal/version"
	"github.com/beckon-fleet/beckon/server/internal/cli/apiclient"
	urfave "github.com/urfave/cli/v2"
)

func NewApp() *urfave.App {
	return &urfave.App{
		Name:    "beckon",
		Usage:   "run software on machines that nobody can reach",
		Version: version.String(),
		Description: "`beckon server` runs the server; `backup`, `restore` and `check` work beside it, on its\n" +
			"machine. All other commands ask one through its API, at BECKON_URL and with the operator\n" +
			"token in BECKON_TOKEN.",
		Flags: append([]urfave.Flag{cmdline.OutputFlag()}, apiclient.Flags()...),
		Commands: []*urfave.Command{
			serverCommand(),
			backupCommand(),
			restoreCommand(),
			checkCommand(),
			statusCommand(),
			tokenCommand(),
			nodeCommand(),
			caCommand(),
			appCommand(),
			fileCommand(),
			secretCommand(),
			deployCommand(),
			deploymentCommand(),
			orphanCommand(),
			logsCommand(),
			commandCommand(),
			batchCommand(),
			accessCommand(),
			eventCommand(),
			operatorCommand(),
			auditCommand(),
		},
	}
}
