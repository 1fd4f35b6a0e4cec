package serverclient

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/net/http/httpproxy"
)

// NO_PROXY must match the same hosts as in other Go programs. Invalid entries,
// which those programs silently ignore, must be reported.
func TestNoProxyMatchesHTTPProxy(t *testing.T) {
	servers := []string{
		"https://cp.corp", "https://cp.corp:8443", "https://corp",
		"https://xcorp:8443", "https://a.b.corp:443", "https://CP.Corp:8443",
		"https://10.1.2.3", "https://10.1.2.3:8443", "https://11.1.2.3",
		"https://[fd00::5]:8443", "https://[fd00::5]", "https://[fe00::5]",
		"https://localhost:8443", "https://127.0.0.1:8443", "https://[::1]:8443",
	}
	for entry, invalid := range map[string]bool{
		"":                   false,
		"*":                  false,
		"cp.corp":            false,
		".corp":              false,
		"*.corp":             false,
		"corp":               false,
		"CP.CORP":            false,
		"cp.corp:8443":       false,
		"cp.corp:443":        false,
		"10.0.0.0/8":         false,
		"10.1.2.3":           false,
		"10.1.2.3:443":       false,
		"fd00::/8":           false,
		"fd00::5":            false,
		"[fd00::5]:8443":     false,
		"a.b.corp, cp.corp":  false,
		",,":                 false,
		"a;cp.corp":          true,
		"a cp.corp":          true,
		"http://cp.corp":     true,
		"10.0.0.0/33":        true,
		"10.*":               true,
		"*corp":              true,
		"cp.corp:https":      true,
		":8443":              true,
		"10.0.0.0/8,cp corp": true,
	} {
		p, err := NewProxyConfig("HTTPS_PROXY", "http://px:3128", "")
		if err != nil {
			t.Fatal(err)
		}
		if errs := p.SetNoProxy(entry); (len(errs) > 0) != invalid {
			t.Errorf("SetNoProxy(%q) = %v, want error = %t", entry, errs, invalid)
			continue
		}
		reference := (&httpproxy.Config{HTTPSProxy: "http://px:3128", NoProxy: entry}).ProxyFunc()
		for _, server := range servers {
			target, err := url.Parse(server)
			if err != nil {
				t.Fatal(err)
			}
			want, err := reference(target)
			gotURL, urlErr := p.proxyURL(&http.Request{URL: target})
			got := p.Proxied(server)
			if errors.Join(err, urlErr) != nil || got != (want != nil) || got != (gotURL != nil) {
				t.Errorf("NO_PROXY=%q, %s: Describe() = %q, proxyURL() = %v, want %v (errors: %v, %v)",
					entry, server, p.Describe(server), gotURL, want, urlErr, err)
			}
		}
	}
}

// A password that makes the URL invalid must not cause the proxy to be bypassed
// or appear in an error.
func TestProxyURLs(t *testing.T) {
	// Each value is the expected URL or, if it is not a URL, part of the expected error.
	for text, want := range map[string]string{
		"http://px:3128":             "http://px:3128",
		"px:3128":                    "http://px:3128",
		"10.0.0.1:3128":              "http://10.0.0.1:3128",
		"https://px/":                "http://px:443",
		"socks5://u:secret@px:1080":  "socks5://u:secret@px:1080",
		"http://u:secret%40@px:3128": "http://u:secret%40@px:3128",
		"http://u:secret@x@px:3128":  "http://u:secret%40x@px:3128",
		"http://u:secret%zz@px:3128": "",
		"http://u:secret#x@px:3128":  "",
		"http://u:secret/x@px:3128":  "",
		"http://u:1/secret@px:3128":  "",
		"http://u:1?secret@px:3128":  "",
		"https://pröxy:3128":         "xn--",
		"http://px:port":             "",
		"http://":                    "",
		"ftp://px:21":                "ftp",
		"http://px/proxy.pac":        "PAC",
		"pac+http://px/":             "PAC",
		"http://px/wpad.dat?x":       "PAC",
	} {
		p, err := NewProxyConfig("HTTPS_PROXY", text, "")
		if err != nil {
			message := err.Error()
			if !strings.HasPrefix(message, "HTTPS_PROXY: ") || strings.Contains(message, "secret") ||
				strings.Contains(want, "://") || !strings.Contains(message, want) {
				t.Errorf("%s: error = %v, want %q and no password", text, err, want)
			}
			continue
		}
		got, err := p.proxyURL(&http.Request{URL: &url.URL{Scheme: "https", Host: "server:8443"}})
		if err != nil || got.String() != want {
			t.Errorf("%s: proxyURL() = %v, %v; want %s", text, got, err, want)
		}
		route := p.Describe("https://server:8443")
		if strings.Contains(route, "secret") || !strings.Contains(route, "(HTTPS_PROXY)") {
			t.Errorf("%s: Describe() = %s, want the source and no password", text, route)
		}
	}
}

func TestProxyCredentials(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	for text, want := range map[string]string{
		"u:p@:/#%\n": "u:p%40%3A%2F%23%25",
		"u:\r\n":     "u:",
		"":           "",
		"u":          "",
		":p":         "",
		"u:p\nv:q\n": "",
	} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		p, err := NewProxyConfig("--proxy", "http://px:3128", file)
		if (err == nil) != (want != "") {
			t.Errorf("%q: error = %v, want success = %v", text, err, want != "")
		}
		if err != nil {
			continue
		}
		got, err := p.proxyURL(&http.Request{URL: &url.URL{Scheme: "https", Host: "localhost"}})
		if err != nil || got.User.String() != want {
			t.Errorf("%q: got %v, %v; want credentials %q", text, got, err, want)
		}
	}
	if _, err := NewProxyConfig("--proxy", "http://px:3128", filepath.Join(t.TempDir(), "none")); err == nil {
		t.Error("NewProxyConfig accepted a missing credentials file")
	}
}

func TestConnectErrorsIncludeRemedy(t *testing.T) {
	for _, c := range []struct{ status, scheme, sent, message string }{
		{"403 Forbidden", "", "", "configure the proxy to allow CONNECT"},
		{"407 Proxy Authentication Required", `Basic realm="x"`, "", "put USER:PASSWORD into a file"},
		{"407 Proxy Authentication Required", `basic`, "Basic dTpw", "incorrect user name or password"},
		{"407 Proxy Authentication Required", `NTLM`, "", "requires NTLM, which is not supported"},
		{"503 Service Unavailable", "", "", "add the address to NO_PROXY"},
	} {
		req := &http.Request{Host: "server:8443", Header: http.Header{"Proxy-Authorization": {c.sent}}}
		code, err := strconv.Atoi(c.status[:3])
		if err != nil {
			t.Fatal(err)
		}
		header := http.Header{"Proxy-Authenticate": {c.scheme}}
		resp := &http.Response{StatusCode: code, Status: c.status, Header: header}
		err = checkConnectResponse(context.Background(), nil, req, resp)
		if err == nil || !strings.Contains(err.Error(), c.message) || !strings.Contains(err.Error(), c.status) {
			t.Errorf("%+v: error = %v, want it to contain the status and message", c, err)
		}
	}
}

func TestSOCKSErrorsIncludeRemedy(t *testing.T) {
	for resp, message := range map[string]string{
		"\x05\xff":                 "put USER:PASSWORD into a file",
		"\x05\x02\x01\x01":         "incorrect user name or password",
		"\x05\x00\x05\x02\x00\x01": "not allowed by ruleset; configure the proxy to allow CONNECT",
		"\x05\x00\x05\x05\x00\x01": "connection refused; check that the server is running",
	} {
		p, err := NewProxyConfig("--proxy", "socks5://u:p@px", "")
		if err != nil {
			t.Fatal(err)
		}
		rt := socksErrorTransport{
			&http.Transport{Proxy: p.proxyURL, DialContext: func(context.Context, string, string) (net.Conn, error) {
				local, remote := net.Pipe()
				go io.Copy(io.Discard, remote)
				go io.WriteString(remote, resp)
				return local, nil
			}},
		}
		_, err = rt.RoundTrip(httptest.NewRequestWithContext(t.Context(), http.MethodGet, "https://server", nil))
		proxyErr, ok := errors.AsType[*ProxyError](err)
		if !ok || !strings.Contains(err.Error(), "to server:443: ") || !strings.Contains(err.Error(), message) {
			t.Errorf("%q: error = %v (%v), want a ProxyError containing %q", resp, err, proxyErr, message)
		}
	}
}
