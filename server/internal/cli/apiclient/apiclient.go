// Package apiclient configures an operator API client from command-line flags
// and environment variables.
package apiclient

import (
	"cmp"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

// PinEnv is the environment variable that holds the SHA-256 fingerprint of the
// cluster CA. If it is set, the client trusts only that CA.
const PinEnv = "BECKON_CA_SHA256"

const (
	defaultURL = "http://127.0.0.1:8080"

	// responseTimeout exceeds the longest time the server holds a request open.
	responseTimeout = time.Duration(api.MaxWait)*time.Second + 15*time.Second
)

// Flags returns the --url and --token flags that [New] reads.
func Flags() []urfave.Flag {
	return []urfave.Flag{
		&urfave.StringFlag{
			Name:        "url",
			EnvVars:     []string{"BECKON_URL"},
			Usage:       "`URL` of the operator API",
			DefaultText: defaultURL,
		},
		&urfave.StringFlag{
			Name:    "token",
			EnvVars: []string{"BECKON_TOKEN"},
			Usage: "Operator API `TOKEN`; prefer the environment variable, because other " +
				"users can see command lines",
		},
	}
}

// New returns an authenticated client without contacting the server. It fails
// if the token is missing or if the token, URL or CA pin is malformed.
func New(c *urfave.Context) (*client.Client, error) {
	base, err := ParseURL(cmp.Or(c.String("url"), defaultURL))
	if err != nil {
		return nil, err
	}
	token := strings.TrimSpace(c.String("token"))
	if token == "" {
		return nil, api.Errorf(api.OperatorTokenMissing, "no operator token provided")
	}
	if strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return nil, api.Errorf(api.OperatorTokenInvalid, "operator token contains invalid characters")
	}
	transport, err := newTransport(base)
	if err != nil {
		return nil, err
	}
	return client.New(base.String(), transport, http.Header{
		"Authorization": {"Bearer " + token},
		"User-Agent":    {c.App.Name + "/" + c.App.Version},
	}), nil
}

// ParseURL parses a server's base URL and removes trailing slashes. It returns
// a usage error unless the URL is HTTP or HTTPS with no credentials or query.
func ParseURL(text string) (*url.URL, error) {
	u, err := url.Parse(strings.TrimRight(text, "/"))
	if err == nil && u.User != nil {
		return nil, cmdline.Usagef("server URL must not contain credentials; set BECKON_TOKEN instead")
	}
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.RawQuery != "" {
		return nil, cmdline.Usagef("invalid server URL %q in --url or BECKON_URL (example: %s)", text, defaultURL)
	}
	return u, nil
}

func newTransport(base *url.URL) (*http.Transport, error) {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.ResponseHeaderTimeout = responseTimeout
	text := os.Getenv(PinEnv)
	if text == "" {
		return t, nil
	}
	if base.Scheme != "https" {
		return nil, cmdline.Usagef("%s is set but %s does not use TLS; use https:// or unset it", PinEnv, base)
	}
	pin, err := seal.ParsePin(text)
	if err != nil {
		return nil, cmdline.Usagef("%s: %s", PinEnv, api.AsError(err).Detail)
	}
	t.TLSClientConfig = client.PinnedTLS(time.Now, pin)
	t.TLSClientConfig.NextProtos = []string{"h2", "http/1.1", api.PinnedALPN}
	return t, nil
}
