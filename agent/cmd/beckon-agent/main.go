// Command beckon-agent is the agent that runs on each Beckon node.
package main

import (
	"os"

	"github.com/beckon-fleet/beckon/agent/internal/cli"
	"github.com/beckon-fleet/beckon/internal/cmdline"
)

func main() {
	os.Exit(cmdline.Run(cli.NewApp(), os.Args, os.Stdout, os.Stderr))
}
