// Command beckon-conformance tests a server or an agent against PROTOCOL.md.
package main

import (
	"os"

	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli/conformancecli"
)

func main() {
	os.Exit(cmdline.Run(conformancecli.NewApp(), os.Args, os.Stdout, os.Stderr))
}
