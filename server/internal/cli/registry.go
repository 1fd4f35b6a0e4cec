package cli

import (
	"context"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func registryCommand() *urfave.Command {
	logins := list[api.ListRegistryLoginsRequest, api.RegistryLogin]{
		usage:    "List registry logins",
		endpoint: api.ListRegistryLogins,
		request: func(_ *invocation, pageReq api.PageRequest) api.ListRegistryLoginsRequest {
			return api.ListRegistryLoginsRequest{PageRequest: pageReq}
		},
		header: "REGISTRY | USERNAME | STATUS | UPDATED",
		row: func(inv *invocation, l api.RegistryLogin) []string {
			status := "unverified"
			if l.Verified {
				status = "verified"
			}
			return []string{l.Host, l.Username, status, inv.relativeTime(&l.UpdatedAt)}
		},
		emptyMessage: "no registry logins; add one with: beckon registry login HOST --username USER",
	}
	return &urfave.Command{
		Name:  "registry",
		Usage: "Manage credentials for private image registries",
		Description: `The server stores each credential encrypted and sends it to the nodes that deploy an
image from that registry. Use a read-only token.`,
		Subcommands: []*urfave.Command{
			{
				Name:  "login",
				Usage: "Store the credential for a registry",
				Description: `HOST is the registry as it appears in image names, such as ghcr.io. For Docker Hub,
use docker.io. Without --password-stdin, prompt for the password.`,
				ArgsUsage: "HOST",
				Flags: []urfave.Flag{
					&urfave.StringFlag{
						Name: "username", Aliases: []string{"u"}, Required: true, Usage: "Log in as `USER`",
					},
					&urfave.BoolFlag{Name: "password-stdin", Usage: "Read the password or access token from stdin"},
				},
				Action: apiAction(registryLogin),
			},
			logins.command(),
			{
				Name:      "logout",
				Usage:     "Delete the credential for a registry",
				ArgsUsage: "HOST",
				Action:    apiAction(registryLogout),
			},
		},
	}
}

// registryArg returns the host in the first argument, which may be a URL.
func (inv *invocation) registryArg() (string, error) {
	arg := inv.Args().First()
	host, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(arg, "https://"), "http://"), "/")
	if strings.Trim(host, ".") == "" {
		return "", cmdline.Usagef("invalid registry %q (example: ghcr.io)", arg)
	}
	return host, nil
}

func registryLogin(ctx context.Context, inv *invocation) error {
	host, err := inv.registryArg()
	if err != nil {
		return err
	}
	password, err := inv.readSecret("password", "Password: ")
	if err != nil {
		return err
	}
	if password == "" {
		return cmdline.Usagef("the password is empty")
	}
	res, err := call(ctx, inv, api.PutRegistryLogin, api.PutRegistryLoginRequest{
		WriteOptions: writeOptions(0), Host: host, Username: inv.String("username"), Password: password,
	})
	if err != nil {
		return err
	}
	if !res.Value.Verified {
		inv.warn("the server could not check the credential with the registry; nodes will try it when they pull")
	}
	return inv.print(res, func() error {
		return inv.printf("login for %s saved (user %s)", res.Value.Host, res.Value.Username)
	})
}

func registryLogout(ctx context.Context, inv *invocation) error {
	host, err := inv.registryArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.DeleteRegistryLogin, api.DeleteRegistryLoginRequest{
		WriteOptions: writeOptions(0), Host: host,
	})
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printf("login for %s removed", res.Value.Host) })
}
