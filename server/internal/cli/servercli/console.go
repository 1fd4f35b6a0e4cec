package servercli

import (
	"net"
	"net/url"
	"os"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server"
	"github.com/beckon-fleet/beckon/server/internal/signin"
	urfave "github.com/urfave/cli/v2"
)

// oidcSecretEnv is the environment variable for the OpenID Connect client secret. No
// flag takes the secret itself, because other users can see command lines.
const oidcSecretEnv = "BECKON_OIDC_CLIENT_SECRET"

// consoleFlags returns the server flags for browser access.
func consoleFlags() []urfave.Flag {
	return []urfave.Flag{
		&urfave.StringFlag{
			Name:  "public-url",
			Usage: "`URL` that browsers use to reach the console, such as https://beckon.example.com",
		},
		&urfave.StringFlag{
			Name:  "tls-cert",
			Usage: "PEM `FILE` with a certificate chain for the console and operator API; reloaded on change",
		},
		&urfave.StringFlag{Name: "tls-key", Usage: "PEM `FILE` with the private key for --tls-cert"},
		&urfave.StringFlag{
			Name:  "oidc-issuer",
			Usage: "Allow console sign-in with the OpenID Connect provider at `URL`",
		},
		&urfave.StringFlag{Name: "oidc-client-id", Usage: "OpenID Connect client `ID`"},
		&urfave.StringFlag{
			Name:  "oidc-client-secret-file",
			Usage: "`FILE` containing the OpenID Connect client secret; or set " + oidcSecretEnv,
		},
		&urfave.StringFlag{
			Name: "oidc-claim", Value: "groups",
			Usage: "`NAME` or dotted path of the claim that --oidc-grant matches",
		},
		&urfave.StringSliceFlag{
			Name: "oidc-grant",
			Usage: "Grant a Beckon scope, such as admin, to users whose --oidc-claim contains VALUE, " +
				"given as `VALUE=SCOPE`; other users are denied",
		},
		&urfave.StringSliceFlag{
			Name:  "oidc-extra-scope",
			Usage: "Request the OAuth scope `NAME` in addition to openid, profile and email",
		},
	}
}

// parseConsoleFlags validates [consoleFlags].
func parseConsoleFlags(c *urfave.Context) (publicURL string, oidc *server.OIDCConfig, err error) {
	if (c.String("tls-cert") == "") != (c.String("tls-key") == "") {
		return "", nil, cmdline.Usagef("--tls-cert and --tls-key must be used together")
	}
	if c.String("tls-cert") != "" && c.Bool("insecure-dev") {
		return "", nil, cmdline.Usagef("--tls-cert cannot be used with --insecure-dev")
	}
	if publicURL, err = signin.ParsePublicURL(c.String("public-url")); err != nil {
		return "", nil, cmdline.Usagef("--public-url: %v", err)
	}
	if oidc, err = parseOIDCFlags(c); err != nil {
		return "", nil, err
	}
	if err := oidc.Validate(publicURL); err != nil {
		return "", nil, cmdline.Usagef("%v", err)
	}
	return publicURL, oidc, nil
}

// parseOIDCFlags returns nil if OpenID Connect is not configured.
func parseOIDCFlags(c *urfave.Context) (*server.OIDCConfig, error) {
	cfg := &server.OIDCConfig{
		Issuer: c.String("oidc-issuer"), ClientID: c.String("oidc-client-id"),
		ClientSecret: os.Getenv(oidcSecretEnv), ExtraScopes: listFlag(c, "oidc-extra-scope"),
		Claim: c.String("oidc-claim"), Grants: map[string]api.Scope{},
	}
	for _, grant := range listFlag(c, "oidc-grant") {
		i := strings.LastIndexByte(grant, '=') // LDAP group names contain "="
		if i < 0 {
			return nil, cmdline.Usagef("--oidc-grant: invalid grant %q (example: platform-team=admin)", grant)
		}
		if _, duplicate := cfg.Grants[grant[:i]]; duplicate {
			return nil, cmdline.Usagef("--oidc-grant: duplicate value %q", grant[:i])
		}
		cfg.Grants[grant[:i]] = api.Scope(grant[i+1:])
	}
	if path := c.String("oidc-client-secret-file"); path != "" {
		secret, err := os.ReadFile(path)
		if err != nil {
			return nil, cmdline.Usagef("--oidc-client-secret-file: %v", err)
		}
		cfg.ClientSecret = strings.TrimSpace(string(secret))
	}
	if cfg.Issuer == "" && cfg.ClientID == "" && cfg.ClientSecret == "" && len(cfg.Grants) == 0 {
		return nil, nil
	}
	return cfg, nil
}

// consoleURL returns the public URL, or else the URL of the operator listener.
func consoleURL(publicURL string, listeners server.Listeners) string {
	if publicURL != "" {
		return publicURL
	}
	u := url.URL{Scheme: "http", Host: listeners.Operators.Addr().String()}
	if host, port, _ := net.SplitHostPort(u.Host); net.ParseIP(host).IsUnspecified() {
		u.Host = net.JoinHostPort("localhost", port)
	}
	if listeners.OperatorsTLS {
		u.Scheme = "https"
	}
	return u.String()
}
