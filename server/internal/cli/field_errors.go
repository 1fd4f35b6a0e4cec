package cli

import (
	"cmp"
	"errors"
	"regexp"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// flagsByField maps a request's JSON field to the CLI flag that sets it, for flags
// whose names cannot be derived from the field name.
var flagsByField = map[string]string{
	"allowed_apps":    "allow",
	"gateway_labels":  "mesh-gateway-label",
	"http_address":    "ingress-http",
	"https_address":   "ingress-https",
	"listen_port":     "mesh-port",
	"options":         "option",
	"servers":         "fallback-url",
	"trusted_proxies": "ingress-trusted-proxy",
}

var fieldErrorPattern = regexp.MustCompile(`^([a-z_]+)(: | must )`)

// replaceFieldWithFlag rewrites a validation error such as "acme_email: must be ..." to name
// the flag that set the field. JSON output keeps the server's text.
func (inv *invocation) replaceFieldWithFlag(err error) {
	e, ok := errors.AsType[*api.Error](err)
	if !ok || e.Code != api.Invalid || inv.json {
		return
	}
	m := fieldErrorPattern.FindStringSubmatch(e.Detail)
	if m == nil {
		return
	}
	field := m[1]
	name := cmp.Or(flagsByField[field], strings.ReplaceAll(field, "_", "-"))
	for _, flag := range []string{name, "ingress-" + name, "mesh-" + name} {
		if inv.IsSet(flag) {
			e.Detail = "--" + flag + e.Detail[len(field):]
			return
		}
	}
}
