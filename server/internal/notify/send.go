package notify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/textproto"
	"net/url"
	"strings"
	"time"

	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/slack"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/email/smtp"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/ntfy"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/specialized/generic"
	"github.com/nicholas-fedor/shoutrrr/pkg/types"

	"github.com/beckon-fleet/beckon/api"
)

const sendTimeout = 15 * time.Second

// sender is a shoutrrr service.
type sender interface {
	Initialize(*url.URL, types.StdLogger) error
	types.ContextSender
	types.HTTPClientSetter
}

// parseURL returns the service name and sender for a channel's URL, or an
// [api.Invalid] error. It discards library errors, which may quote the URL.
func parseURL(raw string) (service string, s sender, err error) {
	u, err := url.Parse(raw)
	if err != nil {
		return "", nil, api.Errorf(api.Invalid, "malformed URL; percent-encode special characters")
	}
	var example string
	switch u.Scheme {
	case "generic", "generic+https", "generic+http":
		service, s, example = "webhook", &generic.Service{}, "generic+https://HOST/PATH"
	case "slack":
		service, s, example = "slack", &slack.Service{}, "slack://hook:TEAM-BOT-SECRET@webhook"
	case "ntfy":
		service, s, example = "ntfy", &ntfy.Service{}, "ntfy://HOST/TOPIC"
	case "smtp":
		service, s = "email", &smtp.Service{}
		example = "smtp://USER:PASSWORD@HOST:587/?from=ADDRESS&to=ADDRESS"
	default:
		return "", nil, api.Errorf(api.Invalid,
			"the URL must start with generic+https:// (a webhook), slack://, ntfy:// or smtp://")
	}
	if s.Initialize(u, nil) != nil {
		return "", nil, api.Errorf(api.Invalid, "invalid %s URL or option (example: %s)", service, example)
	}
	return service, s, configure(s, u.Scheme)
}

// configure applies defaults and refuses the options that would not work.
func configure(s sender, scheme string) error {
	var skipVerify bool
	switch s := s.(type) {
	case *generic.Service:
		c := s.Config
		c.DisableTLS, skipVerify = c.DisableTLS || scheme == "generic+http", c.SkipTLSVerify
		if c.Template = strings.ToLower(cmp.Or(c.Template, "json")); c.Template != "json" {
			return api.Errorf(api.Invalid, "the only supported webhook template is json")
		}
	case *ntfy.Service:
		skipVerify = s.Config.SkipTLSVerify
	case *smtp.Service:
		// If one address were rejected, each retry would send the others a copy.
		if len(s.Config.ToAddresses) > 1 {
			return api.Errorf(api.Invalid,
				"an email channel has one recipient; use a mailing list or several channels")
		}
	}
	if skipVerify {
		return api.Errorf(api.Invalid,
			"skiptlsverify is not supported; add the service's CA to the server's trust store")
	}
	return nil
}

// send makes one delivery attempt. It returns the reason for a failure, which is
// safe to display, or "" on success.
func (s *Service) send(ctx context.Context, rawURL string, m Message) (failure string) {
	service, out, err := parseURL(rawURL)
	if err != nil {
		return "the stored URL is no longer valid; set it again"
	}
	title := "[Beckon] " + strings.Join(strings.Fields(sanitize(m.Title, 200)), " ")
	body, params, link := sanitize(m.Body, 3000), types.Params{types.TitleKey: title}, ""
	if s.cfg.PublicURL != "" {
		link = s.cfg.PublicURL + m.Path
		body += "\n" + link
	}
	switch {
	case service == "webhook":
		for name, value := range m.Fields {
			params[name] = sanitize(value, 1000)
		}
		params["link"] = link
	case service == "ntfy" && link != "":
		params["click"] = link
	}
	client := &httpClient{transport: s.cfg.Transport}
	out.SetHTTPClient(client)
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	if err := out.SendContext(ctx, body, &params); err != nil {
		return describeFailure(cmp.Or(client.err, err), client.status)
	}
	return ""
}

// markup replaces the characters that form mentions, HTML and Markdown links.
var markup = strings.NewReplacer("@", "(at)", "<", "(", ">", ")", "[", "(", "]", ")")

// sanitize removes control characters and markup and keeps up to limit bytes.
func sanitize(text string, limit int) string {
	return api.Truncate(markup.Replace(api.Printable(text)), limit)
}

// httpClient records the outcome of its last request. It does not follow
// redirects, which could disclose credentials or mistake a sign-in page for success.
type httpClient struct {
	transport http.RoundTripper
	status    int
	err       error
}

// Do implements [types.HTTPClient].
func (c *httpClient) Do(req *http.Request) (res *http.Response, err error) {
	client := http.Client{
		Transport:     c.transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	req.Close = true // notifications are too rare to keep connections open
	if res, c.err = client.Do(req); c.err == nil {
		c.status = res.StatusCode
	}
	return res, c.err
}

// knownCauses are the only parts of an error's text that are shown to operators.
// The rest may contain parts of the URL, in any encoding, because services echo
// requests.
var knownCauses = []string{
	"no such host", "server misbehaving", "connection refused", "connection reset",
	"network is unreachable", "no route to host", "Proxy Authentication Required", "Forbidden",
	"certificate signed by unknown authority", "certificate has expired",
	"failed to verify certificate", "server gave HTTP response to HTTPS client",
	"does not look like a TLS handshake", "unencrypted connection", smtp.ErrServerNoStartTLS.Error(),
	// Slack reports these with status 200.
	"invalid_auth", "token_revoked", "missing_scope", "channel_not_found", "not_in_channel", "is_archived",
}

// describeFailure explains err without quoting it. status is the HTTP status code,
// or 0 if there was no response.
func describeFailure(err error, status int) string {
	if status >= http.StatusMultipleChoices {
		return strings.TrimSpace(fmt.Sprintf("the service returned HTTP %d %s", status, http.StatusText(status)))
	}
	if reply, ok := errors.AsType[*textproto.Error](err); ok {
		return fmt.Sprintf("the mail server returned SMTP error %d", reply.Code)
	}
	var prefix string
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "proxyconnect" {
		prefix = "cannot reach the proxy: "
	}
	if e, ok := errors.AsType[net.Error](err); ok && e.Timeout() || errors.Is(err, context.DeadlineExceeded) {
		return prefix + "timed out"
	}
	for _, cause := range knownCauses {
		if strings.Contains(err.Error(), cause) {
			return prefix + cause
		}
	}
	if status != 0 {
		return "the service returned an unexpected response"
	}
	return prefix + "the connection failed"
}
