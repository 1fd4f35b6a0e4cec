package api_test

import (
	"cmp"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestValidateRouteHost(t *testing.T) {
	for want, hosts := range map[string][]string{
		"": {"example.com", "Example.COM.", "*.example.com", "localhost", "10.0.0.1", "xn--bcher-kva.example"},
		"invalid host": {
			"", "_", "a_b.example.com", "bücher.example", "*", "*.", "a.*.com", "*.*.com", "-a.com", "a..com",
			strings.Repeat("a.", 149) + "aa", strings.Repeat("a", 64) + ".com", "a.com:443", "https://a.com",
			"a.com/x", "a.com\r\nX: 1", "a.com\n", "a.com b.com", "{env.HOME}", "::1",
		},
	} {
		for _, host := range hosts {
			service := api.Service{Image: "web", Routes: []api.Route{{Host: host, Port: 80, TLS: api.TLSNone}}}
			wantInvalid(t, host, api.AppSpec{Services: map[string]api.Service{"web": service}}.Validate(), want)
		}
	}
}

func TestValidateRoutes(t *testing.T) {
	for _, tt := range []struct {
		route api.Route
		want  string
	}{
		{api.Route{Path: "/.well-known/x/", Port: 80}, ""},
		{api.Route{Redirect: "https://b.com/x"}, ""},
		{api.Route{}, "port: required"},
		{api.Route{Port: 65536}, "port:"},
		{api.Route{Path: "api", Port: 80}, "path:"},
		{api.Route{Path: "/api/*", Port: 80}, "path:"},
		{api.Route{Path: "/a/../b", Port: 80}, "path:"},
		{api.Route{Path: "/{env.HOME}", Port: 80}, "path:"},
		{api.Route{Path: "/TAKEN/", Port: 80}, "already routed"},
		{api.Route{Redirect: "https://b.com/{file./etc/shadow}"}, "redirect:"},
		{api.Route{Redirect: "https://b.com\r\nX: 1"}, "redirect:"},
		{api.Route{Redirect: "javascript:x"}, "redirect:"},
		{api.Route{Redirect: "https://b.com", Port: 80}, "cannot be combined"},
		{api.Route{Port: 80, TLS: api.TLSNone}, "same tls"},
		{api.Route{Port: 80, TLS: api.TLSCustom}, "must name"},
		{api.Route{Port: 80, Certificate: "../key"}, "must name"},
		{api.Route{Port: 80, TLS: api.TLSACME, Certificate: "site"}, "cannot be combined"},
		{api.Route{Host: "*.a.com", Port: 80}, "wildcard"},
		{api.Route{Host: "10.0.0.1", Port: 80, TLS: api.TLSACME}, "IP address"},
	} {
		tt.route.Host = cmp.Or(tt.route.Host, "a.com")
		service := api.Service{Image: "web", Routes: []api.Route{{Host: "a.com", Path: "/taken", Port: 80}, tt.route}}
		wantInvalid(t, tt.route, api.AppSpec{Services: map[string]api.Service{"web": service}}.Validate(), tt.want)
	}
}

func TestRouteDefaultTLS(t *testing.T) {
	for route, want := range map[api.Route]api.TLSMode{
		{Host: "example.com"}:              api.TLSACME,
		{Host: "Shop.Localhost."}:          api.TLSInternal,
		{Host: "nas"}:                      api.TLSInternal,
		{Host: "10.0.0.1"}:                 api.TLSNone,
		{Host: "nas", Certificate: "site"}: api.TLSCustom,
	} {
		if got := route.Normalize().TLS; got != want {
			t.Errorf("%+v: TLS = %s, want %s", route, got, want)
		}
	}
}

func TestValidateIngressSettings(t *testing.T) {
	for want, all := range map[string][]api.IngressSettings{
		"": {{}, {HTTPAddress: "[::1]:8080", ACMEEmail: "ops@a.com", TrustedProxies: []string{"10.0.0.0/8"}}},
		"http_address": {
			{HTTPAddress: "80"}, {HTTPAddress: ":0"}, {HTTPAddress: ":65536"}, {HTTPAddress: "{env.IP}:80"},
		},
		"different ports": {{HTTPSAddress: ":80"}},
		"trusted_proxies": {{TrustedProxies: []string{"any"}}},
		"acme_email":      {{ACMEEmail: "Ops <ops@a.com>"}, {ACMEEmail: "{env.KEY}@a.com"}},
		"acme_directory": {
			{ACMEDirectory: "http://a.com"}, {ACMEDirectory: "https://u:p@a.com"}, {ACMEDirectory: "https://a.com/{x}"},
		},
		"acme_roots": {{ACMERoots: "not PEM"}},
		"image":      {{Image: "caddy --privileged"}},
	} {
		for _, settings := range all {
			wantInvalid(t, settings, settings.Validate(), want)
		}
	}
}
