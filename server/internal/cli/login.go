package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli/apiclient"
	"github.com/beckon-fleet/beckon/server/internal/cli/contexts"
	"github.com/beckon-fleet/beckon/server/internal/cli/terminal"
	urfave "github.com/urfave/cli/v2"
)

func loginCommand() *urfave.Command {
	return &urfave.Command{
		Name:      "login",
		Usage:     "Log in to a server and save it as the current context",
		ArgsUsage: "[URL]",
		Description: `Prompt for an operator token, verify it and save it in ~/.config/beckon/config.json.
The context is named after the host and port unless you pass --context. Without URL,
log in to the server that other commands would use.`,
		Flags: []urfave.Flag{
			&urfave.BoolFlag{Name: "token-stdin", Usage: "Read the token from stdin"},
			cmdline.AllowEmpty(&urfave.StringFlag{
				Name:        "ca-sha256",
				Usage:       "Trust only the fleet CA with this `FINGERPRINT`; \"\" trusts the system's CAs",
				DefaultText: "$" + apiclient.PinEnv + ", or the saved fingerprint",
			}),
		},
		Action: localAction(login),
	}
}

func login(ctx context.Context, inv *invocation) error {
	if inv.IsSet("token") && inv.Bool("token-stdin") {
		return cmdline.Usagef("--token and --token-stdin cannot be used together")
	}
	target, err := inv.loginTarget()
	if err != nil {
		return err
	}
	token := inv.String("token")
	if token == "" {
		if token, err = inv.readSecret("token", "Operator token for "+target.URL+": "); err != nil {
			return err
		}
	}
	if target.Token = strings.TrimSpace(token); target.Token == "" {
		return cmdline.Usagef("the token is empty")
	}
	if err := inv.connect(target); err != nil {
		return err
	}
	defer inv.client.HTTP.CloseIdleConnections()
	identity, err := call(ctx, inv, api.GetIdentity, api.IdentityRequest{})
	if err != nil {
		return err
	}
	err = contexts.Update(func(config *contexts.Config) error {
		config.Current, config.Contexts[target.Name] = target.Name, target.Context
		return nil
	})
	if err != nil {
		return err
	}
	inv.warnIfOverridden(target.Name, target.URL)
	return inv.print(map[string]any{"context": target.Name, "url": target.URL, "identity": identity}, func() error {
		return inv.printf("logged in to %s as %s (scope %s); the current context is %s",
			target.URL, identity.Value.Name, identity.Value.Scope, target.Name)
	})
}

var contextNamePattern = regexp.MustCompile(`^\w[\w.-]*$`)

// loginTarget returns the context to save, without a token.
func (inv *invocation) loginTarget() (target apiclient.Target, err error) {
	if inv.Args().Present() && inv.IsSet("url") {
		return target, cmdline.Usagef("URL and --url cannot be used together")
	}
	name, address := inv.String("context"), cmp.Or(inv.Args().First(), inv.String("url"))
	if !inv.Args().Present() && address == "" {
		selected, err := apiclient.Resolve(inv.Context)
		if err != nil {
			return target, cmdline.WithHint(err, "to add a server, run: beckon login URL --context NAME")
		}
		name, address = selected.Name, selected.URL
	}
	base, err := apiclient.ParseURL(address)
	if err != nil {
		return target, err
	}
	config, err := contexts.Load()
	if err != nil {
		return target, err
	}
	target.Name, target.URL = cmp.Or(name, defaultContextName(config, base)), base.String()
	if !contextNamePattern.MatchString(target.Name) {
		return target, cmdline.Usagef(`invalid context name %q; use letters, digits, ".", "_" and "-" in --context`,
			target.Name)
	}
	switch saved, exists := config.Contexts[target.Name]; {
	case exists && name == "" && saved.URL != target.URL:
		return target, cmdline.Usagef("context %s refers to %s; choose a name with --context", target.Name, saved.URL)
	case inv.IsSet("ca-sha256"):
		target.CASHA256 = inv.String("ca-sha256")
	case saved.URL == target.URL:
		target.CASHA256 = cmp.Or(apiclient.EnvPin(saved.URL), saved.CASHA256)
	default:
		target.CASHA256 = os.Getenv(apiclient.PinEnv)
	}
	if host := base.Hostname(); base.Scheme == "http" && host != "localhost" && !net.ParseIP(host).IsLoopback() {
		inv.warn(target.URL + " does not use TLS, so the token is sent unencrypted")
	}
	return target, nil
}

// defaultContextName returns the name of a context for the server, preferring
// the current one. For a new server, it derives a name from the host and port.
func defaultContextName(config contexts.Config, server *url.URL) string {
	for _, name := range append([]string{config.Current}, slices.Sorted(maps.Keys(config.Contexts))...) {
		if config.Contexts[name].URL == server.String() {
			return name
		}
	}
	return strings.Trim(strings.ReplaceAll(server.Hostname()+"-"+server.Port(), ":", "-"), "-")
}

// readSecret reads stdin if the flag --<kind>-stdin is set, and otherwise
// prompts on the terminal without echo.
func (inv *invocation) readSecret(kind, prompt string) (string, error) {
	if inv.Bool(kind + "-stdin") {
		data, err := inv.readInput("-")
		return strings.TrimRight(string(data), "\r\n"), err
	}
	secret, err := terminal.ReadSecret(inv.App.Reader, inv.App.ErrWriter, prompt)
	switch {
	case errors.Is(err, terminal.ErrNoTerminal):
		return "", cmdline.Usagef("cannot prompt without a terminal; use --%s-stdin", kind)
	case errors.Is(err, io.EOF):
		return "", cmdline.Failedf("canceled")
	}
	return secret, err
}

func logoutCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "logout",
		Usage: "Delete the saved token of the current context",
		Description: `The context keeps its URL and CA fingerprint. The token remains valid until you
revoke it with "beckon operator revoke".`,
		Action: localAction(logout),
	}
}

func logout(_ context.Context, inv *invocation) error {
	target, err := apiclient.Resolve(inv.Context)
	if err != nil {
		return err
	}
	if target.Name == "" {
		return cmdline.Usagef("no context is in use; select one with --context, or unset %s", apiclient.TokenEnv)
	}
	return inv.changeContext(target.Name, "logged out of context "+target.Name, func(config *contexts.Config) {
		saved := config.Contexts[target.Name]
		saved.Token = ""
		config.Contexts[target.Name] = saved
	})
}
