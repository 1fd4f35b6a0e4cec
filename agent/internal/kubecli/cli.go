// Package kubecli implements the commands of the beckon-kube-agent binary.
package kubecli

import (
	"errors"
	"fmt"
	"os"

	"github.com/beckon-fleet/beckon/agent/internal/kubeagent"
	"github.com/beckon-fleet/beckon/agent/internal/kubeapi"
	"github.com/beckon-fleet/beckon/agent/internal/kubewatch"
	"github.com/beckon-fleet/beckon/agent/internal/netflags"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/internal/version"
	urfave "github.com/urfave/cli/v2"
)

// NewApp returns the beckon-kube-agent command tree, to be run with [cmdline.Run].
func NewApp() *urfave.App {
	return &urfave.App{
		Name:    "beckon-kube-agent",
		Usage:   "Connect a Kubernetes cluster to Beckon",
		Version: version.String(),
		Description: `The agent runs in a pod, connects outward to the server and reports a read-only
inventory of the cluster. "beckon token create --kubernetes" prints the Helm command
that installs it.`,
		Flags:    []urfave.Flag{cmdline.OutputFlag()},
		Commands: []*urfave.Command{runCommand()},
	}
}

func runCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "run",
		Usage: "Join if necessary and run the agent",
		Description: `The agent stores its identity in a Secret and uses each join token at most once. It
logs the approval code until the cluster is approved. Exit code 77 means that the
cluster was revoked; run "helm upgrade" with a new token to join again.`,
		Flags: append([]urfave.Flag{
			&urfave.StringFlag{
				Name: "server", Required: true, EnvVars: []string{"BECKON_SERVER"},
				Usage: "Server `URL`, as https://HOST:PORT",
			},
			&urfave.StringFlag{
				Name: "token", EnvVars: []string{"BECKON_TOKEN"},
				Usage: "Join `TOKEN`; optional once the cluster has joined",
			},
			&urfave.StringFlag{
				Name: "ca-sha256", EnvVars: []string{"BECKON_CA_SHA256"},
				Usage: "SHA-256 `FINGERPRINT` of the fleet CA; required to join",
			},
			&urfave.IntFlag{
				Name: "tier", EnvVars: []string{"BECKON_TIER"},
				Usage: "Maximum access `TIER`: 0 (cluster identity; the default), 1 (adds infrastructure) " +
					"or 2 (adds workloads)",
			},
			&urfave.StringFlag{
				Name: "namespace", Value: api.DefaultKubeNamespace, EnvVars: []string{"BECKON_NAMESPACE"},
				Usage: "`NAMESPACE` of the Helm release",
			},
			&urfave.StringFlag{
				Name: "release", Value: api.DefaultKubeRelease, EnvVars: []string{"BECKON_RELEASE"},
				Usage: "`NAME` of the Helm release",
			},
			&urfave.StringFlag{
				Name: "identity-secret", Required: true, EnvVars: []string{"BECKON_IDENTITY_SECRET"},
				Usage: "Store the identity in the existing Secret `NAME`",
			},
			&urfave.StringFlag{
				Name: "service-account-dir", Value: kubeapi.DefaultServiceAccountDir,
				EnvVars: []string{"BECKON_SERVICE_ACCOUNT_DIR"},
				Usage: "Read the service account's token and ca.crt files, used to access the " +
					"Kubernetes API, from `DIR`",
			},
			&urfave.StringFlag{
				Name: "termination-log", EnvVars: []string{"BECKON_TERMINATION_LOG"},
				Usage: "If the agent fails, write the reason to `FILE` so that Kubernetes shows it " +
					"in the pod's status",
			},
			netflags.Transport(),
		}, netflags.Proxy()...),
		Action: func(c *urfave.Context) error { return writeTerminationLog(c.String("termination-log"), run(c)) },
	}
}

func run(c *urfave.Context) error {
	kube, err := kubeapi.InClusterConfig(c.String("service-account-dir"), os.Getenv)
	if err != nil {
		return err
	}
	kube.UserAgent = c.App.Name + "/" + version.String()
	agent, err := kubeagent.New(kubeagent.Config{
		Server: c.String("server"), Token: c.String("token"), Pin: c.String("ca-sha256"), Tier: c.Int("tier"),
		Namespace: c.String("namespace"), Release: c.String("release"), IdentitySecret: c.String("identity-secret"),
		Network: state.NetworkSettings{
			Proxy: c.String("proxy"), NoProxy: c.String("no-proxy"), CredentialsFile: c.String("proxy-credentials"),
			ProxyCA: c.String("proxy-ca"), Transport: c.String("transport"),
		},
		REST: kube, Version: version.String(), LogOutput: os.Stderr,
	})
	if err != nil {
		return err
	}
	kubewatch.RouteClientLogs(agent.Logger())
	return agent.Run(c.Context)
}

// writeTerminationLog writes failure to path and returns failure. It writes nothing
// if path is empty or failure is nil.
func writeTerminationLog(path string, failure error) error {
	if path == "" || failure == nil {
		return failure
	}
	if err := os.WriteFile(path, []byte(status.FormatError(failure)+"\n"), 0o644); err != nil {
		return errors.Join(failure, fmt.Errorf("write termination log: %w", err))
	}
	return failure
}
