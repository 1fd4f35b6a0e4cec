package apiclient

import (
	"cmp"
	"os"
	"strings"

	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/cli/contexts"
	urfave "github.com/urfave/cli/v2"
)

// Environment variables that select a server.
const (
	ContextEnv = "BECKON_CONTEXT"
	URLEnv     = "BECKON_URL"
	TokenEnv   = "BECKON_TOKEN"
	// PinEnv holds the SHA-256 fingerprint of the only CA to trust.
	PinEnv = "BECKON_CA_SHA256"
)

// Flags returns the flags that [Resolve] reads. They do not declare EnvVars,
// because precedence depends on where a value came from.
func Flags() []urfave.Flag {
	return []urfave.Flag{
		&urfave.StringFlag{Name: "context", Usage: "Use the server and token saved as `CONTEXT` [$" + ContextEnv + "]"},
		&urfave.StringFlag{
			Name: "url", Usage: "`URL` of the operator API (default: " + defaultURL + ") [$" + URLEnv + "]",
		},
		&urfave.StringFlag{
			Name: "token",
			Usage: "Operator API `TOKEN`; prefer the environment variable, because other " +
				"users can see command lines [$" + TokenEnv + "]",
		},
	}
}

// Target is the server that a command uses.
type Target struct {
	contexts.Context
	Name string // name of the saved context, if one was selected
}

// Resolve selects a server from the flags, the environment or the current
// context, in that order. A saved token is only ever combined with the URL that
// was saved with it.
func Resolve(c *urfave.Context) (Target, error) {
	name, address, token := c.String("context"), c.String("url"), c.String("token")
	envToken := os.Getenv(TokenEnv)
	switch {
	case name != "" && address != "":
		return Target{}, cmdline.Usagef("--context and --url cannot be used together")
	case name == "" && address == "":
		name, address = os.Getenv(ContextEnv), os.Getenv(URLEnv)
		if name != "" && address+envToken != "" {
			return Target{}, cmdline.Usagef("%s conflicts with %s and %s; unset one or pass --context",
				ContextEnv, URLEnv, TokenEnv)
		}
	}
	direct := Target{Context: contexts.Context{
		URL:      strings.TrimRight(cmp.Or(address, defaultURL), "/"),
		Token:    cmp.Or(token, envToken),
		CASHA256: os.Getenv(PinEnv),
	}}
	if name == "" && (envToken != "" || address != "" && token != "") {
		return direct, nil
	}
	config, err := contexts.Load()
	if err != nil {
		return Target{}, err
	}
	if name == "" {
		name = cmp.Or(os.Getenv(ContextEnv), config.Current)
		if name == "" || address != "" && config.Contexts[name].URL != direct.URL {
			return direct, nil
		}
	}
	saved, err := config.Get(name)
	saved.Token = cmp.Or(token, saved.Token)
	saved.CASHA256 = cmp.Or(EnvPin(saved.URL), saved.CASHA256)
	return Target{saved, name}, err
}

// EnvPin returns the value of [PinEnv], which overrides a server's saved CA
// pin. It returns "" if [URLEnv] names a different server.
func EnvPin(serverURL string) string {
	if address := os.Getenv(URLEnv); address != "" && strings.TrimRight(address, "/") != serverURL {
		return ""
	}
	return os.Getenv(PinEnv)
}
