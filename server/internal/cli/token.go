package cli

import (
	"cmp"
	"context"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/kubeformat"
	urfave "github.com/urfave/cli/v2"
)

func tokenCommand() *urfave.Command {
	tokens := list[api.ListJoinTokensRequest, api.JoinToken]{
		usage:    "List join tokens, newest first",
		endpoint: api.ListJoinTokens,
		request: func(_ *invocation, pageReq api.PageRequest) api.ListJoinTokensRequest {
			return api.ListJoinTokensRequest{PageRequest: pageReq}
		},
		header: "TOKEN | NODE | STATE | KIND | CREATED | EXPIRES | USED",
		row: func(inv *invocation, t api.JoinToken) []string {
			expires := inv.relativeTime(&t.ExpiresAt)
			if t.State == api.TokenStateUsed || t.State == api.TokenStateRevoked {
				expires = placeholder
			}
			return []string{
				t.ID, cmp.Or(t.Node, t.NodeID), string(t.State), string(t.Kind),
				inv.relativeTime(&t.CreatedAt), expires, inv.relativeTime(t.UsedAt),
			}
		},
		emptyMessage: "no join tokens; create one with: beckon token create --name NODE",
	}
	return &urfave.Command{
		Name:  "token",
		Usage: "Manage join tokens, which add machines and Kubernetes clusters to the fleet",
		Subcommands: []*urfave.Command{
			createTokenCommand(),
			tokens.command(),
			{
				Name:  "revoke",
				Usage: "Revoke an unused join token",
				Description: `This also removes the placeholder node that was created with the token, which
"beckon node list" shows as pending.`,
				ArgsUsage: "TOKEN-ID",
				Action:    apiAction(revokeToken),
			},
		},
	}
}

func createTokenCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "create",
		Usage: "Create a join token and print the install command",
		Description: `Two commands are printed; run one of them on the new machine. The install command
downloads the agent from the server, verifies it, installs it as a systemd service and
joins the fleet. It needs only curl. The join command is for a machine that already has
the agent.

Only the install command is written to stdout. If the server has no agent binaries to
download, the join command is written there instead. The token can be used once and
cannot be retrieved later.

With --kubernetes, the install command is a Helm command that connects a Kubernetes
cluster. To reconnect a cluster, also pass its name to --replaces. The Helm command then
upgrades that cluster's existing release, and --tier, --namespace and --release default
to the cluster's current values.

` + kubeTierHelp,
		Flags: append([]urfave.Flag{
			&urfave.StringFlag{Name: "name", Usage: "Node `NAME` (default: the host name, or a generated name)"},
			&urfave.StringSliceFlag{Name: "label", Usage: "Set the node label `KEY=VALUE`"},
			&urfave.StringFlag{Name: "expires", Usage: "Expire the token after `DURATION`", DefaultText: "1h"},
			&urfave.StringFlag{
				Name:  "replaces",
				Usage: "Revoke `NODE` when the token is used, such as after reinstalling a machine",
			},
			&urfave.BoolFlag{
				Name:  "allow-machine-reuse",
				Usage: "Allow the join even if the machine or cluster is already an active node",
			},
			&urfave.BoolFlag{
				Name: "allow-signed",
				Usage: "Let the node authenticate with signed requests instead of mutual TLS, " +
					"because client certificates cannot pass through a TLS-intercepting proxy",
			},
			&urfave.BoolFlag{Name: "auto-approve", Usage: "Skip approval, so that anyone with the token can join"},
			&urfave.BoolFlag{Name: "kubernetes", Usage: "Connect a Kubernetes cluster instead of a machine"},
		}, helmFlags()...),
		Action: apiAction(createToken),
	}
}

func helmFlags() []urfave.Flag {
	return []urfave.Flag{
		&urfave.IntFlag{Name: "tier", DefaultText: "2", Usage: "With --kubernetes, grant access `TIER` 0, 1 or 2"},
		&urfave.StringFlag{
			Name: "namespace", DefaultText: api.DefaultKubeNamespace,
			Usage: "With --kubernetes, install the agent in `NAMESPACE`",
		},
		&urfave.StringFlag{
			Name: "release", DefaultText: api.DefaultKubeRelease,
			Usage: "With --kubernetes, the `NAME` of the Helm release",
		},
	}
}

// kubernetesInstall returns the Helm settings from the flags, or nil if the
// token is for a machine.
func (inv *invocation) kubernetesInstall() (*api.KubernetesInstall, error) {
	if !inv.Bool("kubernetes") {
		if inv.anySet(helmFlags()) {
			return nil, cmdline.Usagef("--tier, --namespace and --release require --kubernetes")
		}
		return nil, nil
	}
	install := &api.KubernetesInstall{Namespace: inv.String("namespace"), Release: inv.String("release")}
	if inv.IsSet("tier") {
		install.Tier = new(inv.Int("tier"))
	}
	return install, nil
}

func createToken(ctx context.Context, inv *invocation) error {
	labels, err := inv.keyValues("label")
	if err != nil {
		return err
	}
	expires, err := inv.expiresFlag(api.MaxJoinTokenTTL)
	if err != nil {
		return err
	}
	install, err := inv.kubernetesInstall()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.CreateJoinToken, api.CreateJoinTokenRequest{
		WriteOptions:      writeOptions(0),
		Name:              inv.String("name"),
		Labels:            labels,
		ExpiresInS:        expires,
		Replaces:          inv.String("replaces"),
		AllowMachineReuse: inv.Bool("allow-machine-reuse"),
		AutoApprove:       inv.Bool("auto-approve"),
		AllowSigned:       inv.Bool("allow-signed"),
		Kubernetes:        install,
	})
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		defer inv.warn(res.Value.Warnings...)
		if install != nil {
			return printHelmCommand(inv, res.Value)
		}
		return printInstallCommand(inv, res.Value)
	})
}

func printInstallCommand(inv *invocation, t api.CreatedJoinToken) error {
	inv.infof("Run this command on the machine. The token is single-use and expires %s.",
		inv.relativeTime(&t.ExpiresAt))
	if err := inv.printf("%s", cmp.Or(t.InstallCommand, t.Command)); err != nil {
		return err
	}
	if t.InstallCommand == "" {
		inv.infof("The machine must already have beckon-agent. To get a command that also installs it, " +
			"first run: beckon release add FILE")
	} else {
		inv.infof("")
		inv.infof("Behind a proxy, append --proxy URL or set HTTPS_PROXY. If the machine already has the agent:")
		inv.infof("  %s", t.Command)
		inv.infof("")
	}
	if t.AutoApprove {
		inv.infof("The machine will join as %s. Check its status with: beckon node list", futureNodeName(inv, t))
		return nil
	}
	inv.infof("The machine will join as %s and print an approval code. Approve it with:", futureNodeName(inv, t))
	inv.infof("  %s", approveCommand(inv, t))
	return nil
}

func printHelmCommand(inv *invocation, t api.CreatedJoinToken) error {
	if t.Kubernetes == nil {
		return cmdline.Failedf(
			"the server created token %s for a machine; upgrade the server to connect clusters", t.ID)
	}
	inv.infof("Run this command with the cluster as your kubectl context. The token is single-use and expires %s.",
		inv.relativeTime(&t.ExpiresAt))
	if err := inv.printf("%s", t.Command); err != nil {
		return err
	}
	inv.infof("")
	if t.AutoApprove {
		inv.infof("The cluster will join as %s. Check its status with: beckon cluster list", futureNodeName(inv, t))
		return nil
	}
	inv.infof("The cluster will join as %s. Read the approval code in the agent's log, then approve it:",
		futureNodeName(inv, t))
	inv.infof("  %s", kubeformat.LogsCommand(t.Kubernetes.Namespace, t.Kubernetes.Release))
	inv.infof("  %s", approveCommand(inv, t))
	return nil
}

// futureNodeName describes the node that the token will create, for use after "join as".
func futureNodeName(inv *invocation, t api.CreatedJoinToken) string {
	if replaced := inv.String("replaces"); replaced != "" && inv.String("name") == "" {
		return "the replacement for " + replaced // t.Node is only a placeholder
	}
	return nameWithID(t.Node, t.NodeID)
}

// approveCommand returns the command that approves the node. It uses the ID if
// --name is not set, because the node is then renamed when it joins.
func approveCommand(inv *invocation, t api.CreatedJoinToken) string {
	return "beckon node approve " + cmp.Or(inv.String("name"), t.NodeID) + " --code CODE"
}

func revokeToken(ctx context.Context, inv *invocation) error {
	id, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.RevokeJoinToken, api.RevokeJoinTokenRequest{WriteOptions: writeOptions(0), ID: id})
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		return inv.printf("token %s for node %s revoked", res.Value.ID, cmp.Or(res.Value.Node, res.Value.NodeID))
	})
}

// nameWithID returns "name (id)", or only the ID if there is no distinct name.
func nameWithID(name, id string) string {
	if name == "" || name == id {
		return id
	}
	return name + " (" + id + ")"
}
