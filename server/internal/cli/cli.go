package cli

import (
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/internal/version"
	"github.com/beckon-fleet/beckon/server/internal/cli/apiclient"
	"github.com/beckon-fleet/beckon/server/internal/cli/complete"
	"github.com/beckon-fleet/beckon/server/internal/cli/servercli"
	urfave "github.com/urfave/cli/v2"
)

// NewApp returns the beckon command tree, to be run with [cmdline.Run].
func NewApp() *urfave.App {
	app := &urfave.App{
		Name:    "beckon",
		Usage:   "Deploy and manage software on machines behind NAT and proxies",
		Version: version.String(),
		Description: `Run "beckon server", "beckon backup FILE", "beckon restore" and "beckon check" on the
server host. Most other commands use the API of the server that you saved with
"beckon login". In scripts, set BECKON_URL and BECKON_TOKEN instead, and
BECKON_CA_SHA256 to trust the fleet CA by its fingerprint. Flags override the
environment, which overrides the saved login (the current context).`,
		Flags: append([]urfave.Flag{cmdline.OutputFlag()}, apiclient.Flags()...),
		Commands: []*urfave.Command{
			servercli.Command(serverListCommand()),
			backupCommand(),
			restoreCommand(),
			checkCommand(),
			loginCommand(),
			logoutCommand(),
			contextCommand(),
			statusCommand(),
			tokenCommand(),
			nodeCommand(),
			clusterCommand(),
			releaseCommand(),
			caCommand(),
			deployCommand(),
			appCommand(),
			buildCommand(),
			rolloutCommand(),
			fleetCommand(),
			alertCommand(),
			routeCommand(),
			certificateCommand(),
			meshCommand(),
			volumeCommand(),
			databaseCommand(),
			operationCommand(),
			imageCommand(),
			registryCommand(),
			gitCommand(),
			fileCommand(),
			secretCommand(),
			deploymentCommand(),
			orphanCommand(),
			logsCommand(),
			commandCommand(),
			batchCommand(),
			accessCommand(),
			eventCommand(),
			operatorCommand(),
			consoleCommand(),
			sessionCommand(),
			auditCommand(),
			cmdline.CompletionCommand(),
			versionCommand(),
		},
	}
	applyConventions("", app.Commands)
	cmdline.SetCompleter(app, complete.Names)
	return app
}
