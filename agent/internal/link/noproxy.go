package link

import (
	"errors"
	"net/netip"
	"strconv"
	"strings"
)

// A noProxyRule is one entry of NO_PROXY. It matches like
// golang.org/x/net/http/httpproxy, which is not used because it silently
// ignores invalid entries. A test compares the two.
type noProxyRule struct {
	text           string
	all            bool
	net            netip.Prefix // valid only for a CIDR entry
	host           string       // host name or IP address
	subdomainsOnly bool         // do not match host itself
	port           string       // empty matches any port
}

func parseNoProxyRule(text string) (e noProxyRule, err error) {
	e = noProxyRule{text: text, host: strings.ToLower(text)}
	if e.all = text == "*"; e.all {
		return e, nil
	}
	switch {
	case strings.ContainsAny(text, "; \t|"):
		return e, errors.New("entries must be separated by commas")
	case strings.Contains(text, "://"):
		return e, errors.New("specify the host without a URL scheme")
	case strings.Contains(text, "/"):
		e.net, err = netip.ParsePrefix(text)
		if err != nil {
			return e, errors.New("invalid CIDR (example: 10.0.0.0/8)")
		}
		return e, nil
	}
	if host, port, ok := cutPort(e.host); ok {
		if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 {
			return e, errors.New("invalid port")
		}
		e.host, e.port = host, port
	}
	e.host = strings.TrimSuffix(strings.TrimPrefix(e.host, "["), "]")
	if address, err := netip.ParseAddr(e.host); err == nil {
		e.host = address.String()
		return e, nil
	}
	e.host = strings.TrimPrefix(e.host, "*")
	e.host, e.subdomainsOnly = strings.CutPrefix(e.host, ".")
	if e.host == "" || strings.Contains(e.host, "*") || text[0] == '*' && !e.subdomainsOnly {
		return e, errors.New("invalid host; * must appear alone or before a leading dot")
	}
	return e, nil
}

// cutPort splits host:port. It does not split an IPv6 address that has no
// brackets.
func cutPort(text string) (host, port string, ok bool) {
	i := strings.LastIndexByte(text, ':')
	if i < 0 || strings.IndexByte(text, ':') != i && text[i-1] != ']' {
		return text, "", false
	}
	return text[:i], text[i+1:], true
}

// matches reports whether the rule covers host and port. address is valid if
// host is an IP literal. CIDR rules match only literals, because names are not
// resolved.
func (e noProxyRule) matches(host, port string, address netip.Addr) bool {
	switch {
	case e.all:
		return true
	case e.net.IsValid():
		return address.IsValid() && e.net.Contains(address.Unmap())
	case e.port != "" && e.port != port:
		return false
	case address.IsValid():
		return e.host == address.String()
	}
	return !e.subdomainsOnly && host == e.host || strings.HasSuffix(host, "."+e.host)
}
