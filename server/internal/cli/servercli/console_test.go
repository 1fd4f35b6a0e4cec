package servercli

import (
	"io"
	"reflect"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server"
	urfave "github.com/urfave/cli/v2"
)

func newApp() *urfave.App {
	return &urfave.App{Name: "beckon", Commands: []*urfave.Command{Command(&urfave.Command{Name: "list"})}}
}

func TestEveryServerFlagHasEnvVar(t *testing.T) {
	for _, f := range Command(nil).Flags {
		if len(f.(urfave.DocGenerationFlag).GetEnvVars()) == 0 {
			t.Errorf("--%s has no environment variable", f.Names()[0])
		}
	}
}

func TestOIDCFlagsOverrideEnvironment(t *testing.T) {
	for name, value := range map[string]string{
		"DATA": "unused", "PUBLIC_URL": "https://beckon.test", "OIDC_ISSUER": "https://id.test",
		"OIDC_CLIENT_ID": "id", "OIDC_CLIENT_SECRET": "secret", "OIDC_GRANT": "ops=admin, all staff=read",
		"OIDC_EXTRA_SCOPE": "groups,roles",
	} {
		t.Setenv("BECKON_"+name, value)
	}
	for args, grants := range map[string]map[string]api.Scope{
		"":                                   {"ops": api.ScopeAdmin, "all staff": api.ScopeRead},
		"--oidc-grant cn=dev,dc=corp=deploy": {"cn=dev,dc=corp": api.ScopeDeploy},
	} {
		var got *server.OIDCConfig
		app := newApp()
		app.Command("server").Action = func(c *urfave.Context) (err error) {
			_, got, err = parseConsoleFlags(c)
			return err
		}
		cmdline.Run(app, strings.Fields("beckon server "+args), io.Discard, t.Output())
		want := &server.OIDCConfig{
			Issuer: "https://id.test", ClientID: "id", ClientSecret: "secret",
			ExtraScopes: []string{"groups", "roles"}, Claim: "groups", Grants: grants,
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("with %q: config = %+v, want %+v", args, got, want)
		}
	}
}

func TestInvalidConsoleFlags(t *testing.T) {
	const oidc = "--public-url https://b.test --oidc-issuer https://id.test --oidc-client-id id"
	for args, want := range map[string]string{
		"--public-url https://b.test/ui":          "invalid public URL",
		"--tls-key k":                             "used together",
		"--tls-cert c --tls-key k --insecure-dev": "cannot be used with",
		"--oidc-client-id id":                     "--oidc-issuer must be",
		"--oidc-issuer http://id.test":            "https:// URL",
		"--oidc-issuer https://id.test":           "requires --public-url",
		oidc:                                      "denied by default",
		oidc + " --oidc-grant ops":                "invalid grant",
		oidc + " --oidc-grant ops=root":           "invalid grant",

		"--operator-listen :8443 --agent-url https://b.test --public-url https://b.test": "different host names",
	} {
		var errOut strings.Builder
		line := append([]string{"beckon", "server", "--data", t.TempDir()}, strings.Fields(args)...)
		code := cmdline.Run(newApp(), line, io.Discard, &errOut)
		if code != 2 || !strings.Contains(errOut.String(), want) {
			t.Errorf("%s: exit %d, %s; want 2 and %q", args, code, &errOut, want)
		}
	}
}
