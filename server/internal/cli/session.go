package cli

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"regexp"
	"runtime"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

func consoleCommand() *urfave.Command {
	return &urfave.Command{
		Name:  "console",
		Usage: "Sign in to the web console",
		Description: `Prints a link that signs a browser in with the permissions of your operator token.
The link works once and expires after 10 minutes. In a terminal on a desktop, it is
also opened in the default browser.`,
		Flags:  []urfave.Flag{&urfave.BoolFlag{Name: "no-browser", Usage: "Only print the link"}},
		Action: apiAction(openConsole),
	}
}

// signInURL matches the links that are safe to pass to the [browserOpener] command. A
// malicious server must not be able to make it open a file or another application.
var signInURL = regexp.MustCompile(`^https?://[\w.:\[\]-]+` + api.SignInLinkPath + `#\w+$`)

func openConsole(ctx context.Context, inv *invocation) error {
	res, err := call(ctx, inv, api.CreateSignInLink, api.CreateSignInLinkRequest{})
	if err != nil {
		return err
	}
	link := res.Value
	link.URL = cmp.Or(link.URL, inv.client.Base+api.SignInLinkPath+"#"+link.Code)
	return inv.print(link, func() error {
		inv.infof("Open this link to sign in. It works once and expires %s.", inv.relativeTime(&link.ExpiresAt))
		if err := inv.printf("%s", link.URL); err != nil {
			return err
		}
		opener := browserOpener(runtime.GOOS, os.Getenv)
		if opener == nil || inv.Bool("no-browser") || !cmdline.IsTerminal(inv.out) || !signInURL.MatchString(link.URL) {
			return nil
		}
		// Do not wait: the opener may run until the browser exits.
		cmd := exec.Command(opener[0], append(opener[1:], link.URL)...)
		if err := cmd.Start(); err != nil {
			inv.warn("cannot open a browser: " + err.Error())
			return nil
		}
		return cmd.Process.Release()
	})
}

// browserOpener returns the command that opens a URL, or nil if the user is not
// at this machine's desktop.
func browserOpener(goos string, getenv func(string) string) []string {
	switch {
	case getenv("SSH_CONNECTION") != "":
		return nil
	case goos == "darwin":
		return []string{"open"}
	case goos == "windows":
		return []string{"rundll32", "url.dll,FileProtocolHandler"}
	case getenv("DISPLAY") != "" || getenv("WAYLAND_DISPLAY") != "":
		return []string{"xdg-open"}
	}
	return nil
}

func sessionCommand() *urfave.Command {
	sessions := list[api.ListSessionsRequest, api.Session]{
		usage:    "List active console sessions, newest first",
		endpoint: api.ListSessions,
		request: func(_ *invocation, pageReq api.PageRequest) api.ListSessionsRequest {
			return api.ListSessionsRequest{PageRequest: pageReq}
		},
		header: "NAME | SCOPE | METHOD | ADDRESS | SIGNED IN | EXPIRES | ID",
		row: func(inv *invocation, s api.Session) []string {
			return []string{
				s.Name, string(s.Scope), s.Method, s.Address,
				inv.relativeTime(&s.CreatedAt), inv.relativeTime(&s.ExpiresAt), s.ID,
			}
		},
		emptyMessage: "no console sessions",
	}
	return &urfave.Command{
		Name:  "session",
		Usage: "Manage web console sessions",
		Subcommands: []*urfave.Command{
			sessions.command(),
			{Name: "revoke", Usage: "Sign a browser out", ArgsUsage: "ID", Action: apiAction(revokeSession)},
		},
	}
}

func revokeSession(ctx context.Context, inv *invocation) error {
	id, err := inv.nameArg()
	if err != nil {
		return err
	}
	res, err := call(ctx, inv, api.RevokeSession, api.RevokeSessionRequest{WriteOptions: writeOptions(0), ID: id})
	if err != nil {
		return err
	}
	return inv.print(res, func() error {
		return inv.printf("session %s of %s revoked", res.Value.ID, res.Value.Name)
	})
}
