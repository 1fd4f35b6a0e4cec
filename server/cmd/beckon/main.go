// Command beckon is the Beckon server and its command-line client.
package main

import (
	"log/slog"
	"os"

	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli"
)

func main() {
	// Some packages use the default logger, so give it the same format as the server's
	// own logger.
	slog.SetDefault(slog.New(slog.NewTextHandler(os.Stderr, nil)))
	os.Exit(cmdline.Run(cli.NewApp(), os.Args, os.Stdout, os.Stderr))
}
