package signin

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"unicode"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
)

// ParsePublicURL validates the URL of the console and returns it as a browser
// would send it in the Origin header. It returns "" for "".
func ParsePublicURL(text string) (string, error) {
	if text == "" {
		return "", nil
	}
	origin := strings.ToLower(strings.TrimSuffix(text, "/"))
	u, err := url.Parse(origin)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" ||
		origin != u.Scheme+"://"+strings.TrimSuffix(u.Host, ":") ||
		strings.ContainsFunc(origin, func(r rune) bool { return r > unicode.MaxASCII }) {
		return "", fmt.Errorf("invalid public URL %q: expected only a scheme, an ASCII host name and "+
			"an optional port (example: https://beckon.example.com)", text)
	}
	if u.Scheme == "http" {
		return strings.TrimSuffix(origin, ":80"), nil
	}
	return strings.TrimSuffix(origin, ":443"), nil
}

// CheckOrigin protects a state-changing request against cross-site request
// forgery. It returns [api.InsufficientScope] if a browser sent the request from
// another origin, including another port of the same host. If a public URL is
// configured, it is the only accepted origin, whatever the Host header is.
//
// Pages must not use "Referrer-Policy: no-referrer", which hides their origin.
func (s *Service) CheckOrigin(r *http.Request) error {
	origin := r.Header.Get("Origin")
	if origin == "null" {
		origin = ""
	}
	allowed := s.origins.Check(r) == nil
	if s.cfg.PublicURL != "" && origin != "" {
		allowed = origin == s.cfg.PublicURL
	}
	if allowed {
		return nil
	}
	return s.recordFailure(r, opOrigin, auth.Operator{}, api.Errorf(api.InsufficientScope,
		"the request came from %s, but the console is at %s; open the console there, or set the "+
			"server's --public-url to the address that browsers use, including the port",
		cmp.Or(sanitize(origin), "an unknown origin"), sanitize(s.origin(r))))
}

// origin returns the console's own origin.
func (s *Service) origin(r *http.Request) string {
	switch {
	case s.cfg.PublicURL != "":
		return s.cfg.PublicURL
	case r.TLS != nil:
		return "https://" + r.Host
	}
	return "http://" + r.Host
}

// LocalPath returns next if it is a short path on this server, and "/"
// otherwise. Browsers treat a backslash as a slash, and ignore tabs and newlines,
// which [url.Parse] accepts in a fragment.
func LocalPath(next string) string {
	_, err := url.Parse(next)
	if err != nil || len(next) > 1024 || !strings.HasPrefix(next, "/") ||
		strings.HasPrefix(next, "//") || strings.Contains(next, `\`) ||
		strings.ContainsFunc(next, unicode.IsControl) {
		return "/"
	}
	return next
}
