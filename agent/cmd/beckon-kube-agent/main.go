// Command beckon-kube-agent is the agent that runs in a Kubernetes cluster.
package main

import (
	"os"

	"github.com/beckon-fleet/beckon/agent/internal/kubecli"
	"github.com/beckon-fleet/beckon/internal/cmdline"
)

func main() {
	os.Exit(cmdline.Run(kubecli.NewApp(), os.Args, os.Stdout, os.Stderr))
}
