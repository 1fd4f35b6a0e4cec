// Command beckon is the Beckon server and its command-line client.
package main

import (
	"os"

	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli"
)

func main() {
	os.Exit(cmdline.Run(cli.NewApp(), os.Args, os.Stdout, os.Stderr))
}
