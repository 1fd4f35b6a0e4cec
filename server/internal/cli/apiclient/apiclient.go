// Package apiclient configures an operator API client from command-line flags,
// environment variables and saved contexts.
package apiclient

import (
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	urfave "github.com/urfave/cli/v2"
)

const (
	defaultURL = "http://127.0.0.1:8080"

	// responseTimeout exceeds the longest time the server holds a request open.
	responseTimeout = time.Duration(api.MaxWait)*time.Second + 15*time.Second
)

// New returns a client for the server that [Resolve] selects.
func New(c *urfave.Context) (*client.Client, error) {
	target, err := Resolve(c)
	if err != nil {
		return nil, err
	}
	return target.Client(c.App)
}

// Client returns an authenticated client without contacting the server. It fails
// if the token is missing or if the token, URL or CA pin is malformed.
func (t Target) Client(app *urfave.App) (*client.Client, error) {
	base, err := ParseURL(t.URL)
	if err != nil {
		return nil, err
	}
	token := strings.TrimSpace(t.Token)
	if token == "" && t.Name != "" {
		return nil, api.Errorf(api.OperatorTokenMissing, "not logged in to context %s", t.Name)
	}
	if token == "" {
		return nil, api.Errorf(api.OperatorTokenMissing, "no operator token provided")
	}
	if strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return nil, api.Errorf(api.OperatorTokenInvalid, "operator token contains invalid characters")
	}
	transport, err := t.transport(base)
	if err != nil {
		return nil, err
	}
	return client.New(base.String(), overloadRetrier{transport}, http.Header{
		"Authorization": {"Bearer " + token},
		"User-Agent":    {app.Name + "/" + app.Version},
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
		return nil, cmdline.Usagef("invalid server URL %q (example: %s)", text, defaultURL)
	}
	return u, nil
}

func (t Target) transport(base *url.URL) (*http.Transport, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.ResponseHeaderTimeout = responseTimeout
	if t.CASHA256 == "" {
		return transport, nil
	}
	source := PinEnv
	if t.Name != "" && t.CASHA256 != EnvPin(t.URL) {
		source = "the CA fingerprint"
	}
	if base.Scheme != "https" {
		return nil, cmdline.Usagef("%s is set but %s does not use TLS; use https:// or unset it", source, base)
	}
	pin, err := seal.ParsePin(t.CASHA256)
	if err != nil {
		return nil, cmdline.Usagef("%s: %s", source, api.AsError(err).Detail)
	}
	transport.TLSClientConfig = client.PinnedTLS(time.Now, pin)
	transport.TLSClientConfig.NextProtos = []string{"h2", "http/1.1", api.PinnedALPN}
	return transport, nil
}
