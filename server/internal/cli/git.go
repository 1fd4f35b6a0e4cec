package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func gitCommand() *urfave.Command {
	credentials := list[api.ListGitCredentialsRequest, api.GitCredential]{
		usage:    "List git credentials",
		endpoint: api.ListGitCredentials,
		request: func(_ *invocation, pageReq api.PageRequest) api.ListGitCredentialsRequest {
			return api.ListGitCredentialsRequest{PageRequest: pageReq}
		},
		header: "URL | USERNAME | APPS | UPDATED | PUBLIC KEY",
		row: func(inv *invocation, c api.GitCredential) []string {
			apps := cmp.Or(strings.Join(c.Apps, ", "), "all")
			return []string{c.URL, c.Username, apps, inv.relativeTime(&c.UpdatedAt), c.PublicKey}
		},
		emptyMessage: "no git credentials; add one with: beckon git login URL",
	}
	return &urfave.Command{
		Name:  "git",
		Usage: "Manage credentials for private git repositories",
		Description: `The server stores each credential encrypted and fetches repositories itself, so nodes
never receive credentials. Use a read-only token or deploy key.`,
		Subcommands: []*urfave.Command{
			{
				Name:  "login",
				Usage: "Store the credential for a repository, or for all repositories below a URL",
				Description: `For an HTTPS URL, prompt for a password or access token. For an SSH URL, generate a
key pair and print the public key, which you add to the repository as a deploy key.

Logging in again keeps the username, SSH key, host keys and list of apps, unless you
specify new ones.

  beckon git login https://github.com/example
  beckon git login git@github.com:example/shop.git`,
				ArgsUsage: "URL",
				Flags: []urfave.Flag{
					&urfave.StringFlag{
						Name: "username", Aliases: []string{"u"}, Usage: "Log in as `USER`",
						DefaultText: "the user in the URL, the stored username, or git",
					},
					&urfave.BoolFlag{Name: "password-stdin", Usage: "Read the password or access token from stdin"},
					&urfave.StringFlag{Name: "ssh-key", Usage: "Use the unencrypted private key in `FILE`"},
					&urfave.StringFlag{
						Name: "known-hosts", Usage: "Trust the SSH host keys in `FILE`",
						DefaultText: "the keys that the host presents at the first login",
					},
					cmdline.AllowEmptyItems(&urfave.StringSliceFlag{
						Name: "app", Usage: "Let only `APP` use the credential; \"\" allows all apps",
						DefaultText: "unchanged, or all apps for a new credential",
					}),
				},
				Action: apiAction(gitLogin),
			},
			credentials.command(),
			{Name: "logout", Usage: "Delete the credential for a URL", ArgsUsage: "URL", Action: apiAction(gitLogout)},
		},
	}
}

func gitLogin(ctx context.Context, inv *invocation) (err error) {
	req := api.PutGitCredentialRequest{
		WriteOptions: writeOptions(0), URL: inv.Args().First(),
		Username: inv.String("username"),
	}
	if inv.IsSet("app") {
		req.Apps = append([]string{}, inv.nonemptyItems("app")...)
	}
	for flag, value := range map[string]*string{"ssh-key": &req.SSHKey, "known-hosts": &req.KnownHosts} {
		if inv.IsSet(flag) {
			data, err := inv.readInput(inv.String(flag))
			if err != nil {
				return err
			} else if len(data) == 0 { // the server would treat an empty value as unset
				return cmdline.Usagef("--%s: %s is empty", flag, inv.String(flag))
			}
			*value = string(data)
		}
	}
	if scheme, _, _ := strings.Cut(req.URL, "://"); scheme == "https" || scheme == "http" || inv.Bool("password-stdin") {
		if req.Password, err = inv.readSecret("password", "Password or access token: "); err != nil {
			return err
		}
	}
	if err := req.Validate(); err != nil {
		return err
	}
	res, err := call(ctx, inv, api.PutGitCredential, req)
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		c := res.Value
		text := "login for " + c.URL + " saved"
		if c.PublicKey != "" {
			text += formatList("Public key (add it to the repository as a deploy key)", []string{strings.TrimSpace(c.PublicKey)})
		}
		return inv.printf("%s%s", text,
			formatList("Trusted host keys (compare them with those that the git host publishes)", c.HostKeyFingerprints))
	})
}

func gitLogout(ctx context.Context, inv *invocation) error {
	res, err := call(ctx, inv, api.DeleteGitCredential, api.DeleteGitCredentialRequest{
		WriteOptions: writeOptions(0), URL: inv.Args().First(),
	})
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printf("login for %s removed", res.Value.URL) })
}

func webhookCommand() *urfave.Command {
	withApp := func(action func(context.Context, *invocation, string) error) urfave.ActionFunc {
		return apiAction(func(ctx context.Context, inv *invocation) error {
			app, err := inv.nameArg()
			if err != nil {
				return err
			}
			return action(ctx, inv, app)
		})
	}
	return &urfave.Command{
		Name:  "webhook",
		Usage: "Redeploy an app when its git repository receives a push",
		Subcommands: []*urfave.Command{
			{
				Name:  "set",
				Usage: "Create an app's webhook, or replace its secret and settings",
				Description: `Print the URL and a new secret to enter at GitHub, GitLab or Gitea. The secret cannot
be shown again. The URL stays the same when you repeat the command.`,
				ArgsUsage: "APP",
				Flags: []urfave.Flag{
					&urfave.BoolFlag{Name: "secret-stdin", Usage: "Read the secret from stdin instead of generating one"},
					&urfave.BoolFlag{
						Name: "allow-host-access",
						Usage: "Allow deploys triggered by this webhook to use settings that give " +
							"root access to the node, such as privileged containers; requires an admin token",
					},
				},
				Action: withApp(setWebhook),
			},
			{Name: "show", Usage: "Show an app's webhook and its last delivery", ArgsUsage: "APP", Action: withApp(showWebhook)},
			{Name: "remove", Usage: "Delete an app's webhook", ArgsUsage: "APP", Action: withApp(removeWebhook)},
		},
	}
}

func setWebhook(ctx context.Context, inv *invocation, app string) (err error) {
	var result struct {
		api.Webhook
		Secret string `json:"secret,omitempty"` // only if it was generated
	}
	req := api.PutWebhookRequest{WriteOptions: writeOptions(0), App: app, AllowHostAccess: inv.Bool("allow-host-access")}
	if !inv.Bool("secret-stdin") {
		req.Secret = rand.Text()
		result.Secret = req.Secret
	} else if req.Secret, err = inv.readSecret("secret", ""); err != nil {
		return err
	}
	res, err := call(ctx, inv, api.PutWebhook, req)
	if err != nil {
		return err
	}
	result.Webhook = res.Value
	result.URL = inv.webhookURL(res.Value)
	return inv.print(result, func() error {
		defer inv.infof("add a webhook for push events at the git host, with this URL and the secret")
		return inv.printFields(omitEmpty([]field{{"url", result.URL}, {"secret", result.Secret}})...)
	})
}

// webhookURL returns a webhook's absolute URL. A server without a public URL returns
// only the path, so the URL that the CLI connects to is prepended.
func (inv *invocation) webhookURL(w api.Webhook) string {
	if !strings.HasPrefix(w.URL, "/") {
		return w.URL
	}
	inv.warn("the server has no public URL; check that the git host can reach this address")
	return strings.TrimRight(inv.target.URL, "/") + w.URL
}

func showWebhook(ctx context.Context, inv *invocation, app string) error {
	res, err := call(ctx, inv, api.GetWebhook, api.AppRequest{App: app})
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		w := res.Value
		fields := []field{{"url", inv.webhookURL(w)}, {"updated", inv.timestamp(&w.UpdatedAt)}, {"created by", w.CreatedBy}}
		if w.AllowHostAccess {
			fields = append(fields, field{"host access", "allowed"})
		}
		if d := w.LastDelivery; d == nil {
			fields = append(fields, field{"last delivery", "none (requests with an invalid signature are not recorded)"})
		} else {
			fields = append(fields,
				field{"last delivery", inv.timestamp(&d.ReceivedAt)}, field{"result", d.Message}, field{"build", d.BuildID})
		}
		return inv.printFields(omitEmpty(fields)...)
	})
}

func removeWebhook(ctx context.Context, inv *invocation, app string) error {
	res, err := call(ctx, inv, api.DeleteWebhook, api.DeleteWebhookRequest{WriteOptions: writeOptions(0), App: app})
	if err != nil {
		return err
	}
	return inv.print(res, func() error { return inv.printf("webhook of %s removed", res.Value.App) })
}
