package serverclient

import (
	"errors"
	"net/netip"
	"strconv"
	"strings"
)

// A noProxyRule is one entry of NO_PROXY. It matches like
// golang.org/x/net/http/httpproxy, which is not used because it silently
// ignores invalid entries. TestNoProxyMatchesHTTPProxy compares the two.
type noProxyRule struct {
	text           string
	all            bool
	net            netip.Prefix // valid only for a CIDR entry
	host           string       // host name or IP address
	subdomainsOnly bool         // do not match host itself
	port           string       // empty matches any port
}

func parseNoProxyRule(text string) (rule noProxyRule, err error) {
	rule = noProxyRule{text: text, host: strings.ToLower(text)}
	if rule.all = text == "*"; rule.all {
		return rule, nil
	}
	switch {
	case strings.ContainsAny(text, "; \t|"):
		return rule, errors.New("entries must be separated by commas")
	case strings.Contains(text, "://"):
		return rule, errors.New("specify the host without a URL scheme")
	case strings.Contains(text, "/"):
		rule.net, err = netip.ParsePrefix(text)
		if err != nil {
			return rule, errors.New("invalid CIDR (example: 10.0.0.0/8)")
		}
		return rule, nil
	}
	if host, port, ok := cutPort(rule.host); ok {
		if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 {
			return rule, errors.New("invalid port")
		}
		rule.host, rule.port = host, port
	}
	rule.host = strings.TrimSuffix(strings.TrimPrefix(rule.host, "["), "]")
	if address, err := netip.ParseAddr(rule.host); err == nil {
		rule.host = address.String()
		return rule, nil
	}
	rule.host = strings.TrimPrefix(rule.host, "*")
	rule.host, rule.subdomainsOnly = strings.CutPrefix(rule.host, ".")
	if rule.host == "" || strings.Contains(rule.host, "*") || text[0] == '*' && !rule.subdomainsOnly {
		return rule, errors.New("invalid host; * must appear alone or before a leading dot")
	}
	return rule, nil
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
func (rule noProxyRule) matches(host, port string, address netip.Addr) bool {
	switch {
	case rule.all:
		return true
	case rule.net.IsValid():
		return address.IsValid() && rule.net.Contains(address.Unmap())
	case rule.port != "" && rule.port != port:
		return false
	case address.IsValid():
		return rule.host == address.String()
	}
	return !rule.subdomainsOnly && host == rule.host || strings.HasSuffix(host, "."+rule.host)
}
