package git

import (
	"cmp"
	"net"
	"net/url"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// location is a parsed repository URL.
type location struct {
	scheme string // https, http or ssh
	user   string // only for SSH; may be empty
	host   string // in lowercase, without brackets
	port   int
	path   string // not percent-encoded; relative only in the form USER@HOST:PATH
}

var (
	scpPattern  = regexp.MustCompile(`^(?:([\w.-]+)@)?([\w.-]+):([^:]*)$`)
	hostPattern = regexp.MustCompile(`^[\w:][\w.:-]*$`)
	// unsafePathPattern matches paths that a host could take for an option, or resolve to
	// a repository outside a credential's prefix.
	unsafePathPattern = regexp.MustCompile(`^/?-|(^|/)\.(/|$)|\.\.|//|[%\\[:cntrl:]]`)
)

func defaultPort(scheme string) int {
	return map[string]int{"https": 443, "http": 80, "ssh": 22}[scheme]
}

// parseLocation parses an https, http, ssh or scp-style URL. It discards any
// password, and its error does not quote the URL, which may contain a password.
func parseLocation(text string) (l location, err error) {
	if m := scpPattern.FindStringSubmatch(text); m != nil && !strings.HasPrefix(m[3], "//") {
		l = location{scheme: "ssh", user: m[1], host: m[2], port: 22, path: m[3]}
	} else if u, err := url.Parse(text); err == nil && u.RawQuery == "" && u.Fragment == "" {
		l = location{scheme: u.Scheme, host: u.Hostname(), path: u.Path}
		l.port, _ = strconv.Atoi(cmp.Or(u.Port(), strconv.Itoa(defaultPort(l.scheme))))
		if l.scheme == "ssh" {
			l.user = u.User.Username()
		}
	}
	l.host, l.path = strings.ToLower(l.host), strings.TrimRight(l.path, "/")
	validPort := l.port > 0 && l.port <= 65535
	if defaultPort(l.scheme) == 0 || !validPort || !hostPattern.MatchString(l.host) ||
		unsafePathPattern.MatchString(l.path) {
		return l, api.Errorf(api.Invalid,
			"invalid repository URL: use an https, http or ssh URL (example: https://github.com/example/shop.git)")
	}
	return l, nil
}

// resolve returns the location of a submodule. A URL that starts with ./ or ../ is
// relative to l itself, not to its parent.
func (l location) resolve(submoduleURL string) (location, error) {
	if !strings.HasPrefix(submoduleURL, "./") && !strings.HasPrefix(submoduleURL, "../") {
		return parseLocation(submoduleURL)
	}
	l.path = path.Join(l.path, submoduleURL)
	return parseLocation(l.String())
}

// address returns HOST:PORT.
func (l location) address() string { return net.JoinHostPort(l.host, strconv.Itoa(l.port)) }

// authority is like address, but omits the default port.
func (l location) authority() string {
	return strings.TrimSuffix(l.address(), ":"+strconv.Itoa(defaultPort(l.scheme)))
}

// String returns the URL.
func (l location) String() string {
	u := url.URL{Scheme: l.scheme, Host: l.authority(), Path: l.path}
	if l.user != "" {
		u.User = url.User(l.user)
	}
	if l.path != "" && !path.IsAbs(l.path) {
		return strings.TrimPrefix(l.user+"@", "@") + l.host + ":" + l.path
	}
	return u.String()
}

// name returns the path normalized for comparing repositories: in lowercase, without
// a leading slash or a .git suffix.
func (l location) name() string {
	return strings.TrimSuffix(strings.ToLower(strings.TrimPrefix(l.path, "/")), ".git")
}

// key returns the normalized URL under which a credential is stored.
func (l location) key() string {
	u := url.URL{Scheme: l.scheme, Host: l.authority(), Path: l.name()}
	return u.String()
}

// HasName reports whether the repository at a URL has the given full name, such as
// example/shop. The URL's path may have a prefix before the name.
func HasName(repositoryURL, name string) bool {
	l, err := parseLocation(repositoryURL)
	return err == nil && strings.HasSuffix("/"+l.name(), "/"+strings.ToLower(name))
}
