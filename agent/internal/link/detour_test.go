package link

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

// Field case: NO_PROXY means something else than its writer thinks. Ours is read as
// Go's own programs read it, and what these skip in silence is named.
func TestExceptions(t *testing.T) {
	servers := []string{
		"https://cp.corp", "https://cp.corp:8443", "https://corp", "https://xcorp:8443", "https://a.b.corp:443", "https://CP.Corp:8443",
		"https://10.1.2.3", "https://10.1.2.3:8443", "https://11.1.2.3", "https://[fd00::5]:8443", "https://[fd00::5]", "https://[fe00::5]",
		"https://localhost:8443", "https://127.0.0.1:8443", "https://[::1]:8443",
	}
	for entry, misfit := range map[string]bool{
		"": false, "*": false, "cp.corp": false, ".corp": false, "*.corp": false, "corp": false, "CP.CORP": false, "cp.corp:8443": false, "cp.corp:443": false,
		"10.0.0.0/8": false, "10.1.2.3": false, "10.1.2.3:443": false, "fd00::/8": false, "fd00::5": false, "[fd00::5]:8443": false, "a.b.corp, cp.corp": false, ",,": false,
		"a;cp.corp": true, "a cp.corp": true, "http://cp.corp": true, "10.0.0.0/33": true, "10.*": true, "*corp": true, "cp.corp:https": true, ":8443": true, "10.0.0.0/8,cp corp": true,
	} {
		d, err := NewProxyConfig("HTTPS_PROXY", "http://px:3128", "")
		if err != nil {
			t.Fatal(err)
		}
		if misfits := d.SetNoProxy(entry); len(misfits) > 0 != misfit {
			t.Errorf("%q: %v", entry, misfits)
			continue
		}
		theirs := (&httpproxy.Config{HTTPSProxy: "http://px:3128", NoProxy: entry}).ProxyFunc()
		for _, server := range servers {
			to, err := url.Parse(server)
			if err != nil {
				t.Fatal(err)
			}
			want, err := theirs(to)
			taken, failed := d.take(&http.Request{URL: to})
			if got := d.Proxied(server); errors.Join(err, failed) != nil || got != (want != nil) || got != (taken != nil) {
				t.Errorf("with NO_PROXY=%q %s is reached by %q, in fact by %v, and by %v for Go (%v, %v)", entry, server, d.Describe(server), taken, want, failed, err)
			}
		}
	}
}

// Field case: a password that breaks the URL sends the agent past the proxy, or shows up
// in an error.
func TestProxyURLs(t *testing.T) {
	for text, want := range map[string]string{
		"http://px:3128": "http://px:3128", "px:3128": "http://px:3128", "10.0.0.1:3128": "http://10.0.0.1:3128", "https://px/": "http://px:443",
		"socks5://u:secret@px:1080": "socks5://u:secret@px:1080", "http://u:secret%40@px:3128": "http://u:secret%40@px:3128", "http://u:secret@x@px:3128": "http://u:secret%40x@px:3128",
		"http://u:secret%zz@px:3128": "", "http://u:secret#x@px:3128": "", "http://u:secret/x@px:3128": "", "http://u:1/secret@px:3128": "", "http://u:1?secret@px:3128": "",
		"https://pröxy:3128": "xn--", "http://px:port": "", "http://": "", "ftp://px:21": "ftp", "http://px/proxy.pac": "PAC", "pac+http://px/": "PAC", "http://px/wpad.dat?x": "PAC",
	} {
		d, err := NewProxyConfig("HTTPS_PROXY", text, "")
		if err != nil {
			if says := err.Error(); !strings.HasPrefix(says, "HTTPS_PROXY: ") || strings.Contains(says, "secret") || strings.Contains(want, "://") || !strings.Contains(says, want) {
				t.Errorf("%s: %v", text, err)
			}
			continue
		}
		got, err := d.take(&http.Request{URL: &url.URL{Scheme: "https", Host: "server:8443"}})
		if err != nil || got.String() != want {
			t.Errorf("%s: it goes by %v, %v; want %s", text, got, err, want)
		}
		if way := d.Describe("https://server:8443"); strings.Contains(way, "secret") || !strings.Contains(way, "(HTTPS_PROXY)") {
			t.Errorf("%s is shown as %s", text, way)
		}
	}
}

func TestProxyCredentials(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	for text, want := range map[string]string{"u:p@:/#%\n": "u:p%40%3A%2F%23%25", "u:\r\n": "u:", "": "", "u": "", ":p": "", "u:p\nv:q\n": ""} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		d, err := NewProxyConfig("--proxy", "http://px:3128", file)
		if (err == nil) != (want != "") {
			t.Errorf("%q: %v", text, err)
		}
		if err != nil {
			continue
		}
		if got, err := d.take(&http.Request{URL: &url.URL{Scheme: "https", Host: "localhost"}}); err != nil || got.User.String() != want {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	if _, err := NewProxyConfig("--proxy", "http://px:3128", filepath.Join(t.TempDir(), "none")); err == nil {
		t.Error("a file that is not there is taken")
	}
}

// What a proxy says to CONNECT is told with what to do.
func TestProxyErrors(t *testing.T) {
	for _, c := range []struct{ status, scheme, sent, says string }{
		{"403 Forbidden", "", "", "have it allow CONNECT"},
		{"407 Proxy Authentication Required", `Basic realm="x"`, "", "put USER:PASSWORD into a file"},
		{"407 Proxy Authentication Required", `basic`, "Basic dTpw", "user or password are wrong"},
		{"407 Proxy Authentication Required", `NTLM`, "", "asks for NTLM, which is not supported"},
		{"503 Service Unavailable", "", "", "name that address in NO_PROXY"},
	} {
		asked := &http.Request{Host: "server:8443", Header: http.Header{"Proxy-Authorization": {c.sent}}}
		code, err := strconv.Atoi(c.status[:3])
		if err != nil {
			t.Fatal(err)
		}
		answer := &http.Response{StatusCode: code, Status: c.status, Header: http.Header{"Proxy-Authenticate": {c.scheme}}}
		if err := connected(context.Background(), nil, asked, answer); err == nil || !strings.Contains(err.Error(), c.says) || !strings.Contains(err.Error(), c.status) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// So is what a SOCKS proxy says.
func TestSOCKSErrors(t *testing.T) {
	for answer, says := range map[string]string{
		"\x05\xff":                 "put USER:PASSWORD into a file",
		"\x05\x02\x01\x01":         "user or password are wrong",
		"\x05\x00\x05\x02\x00\x01": "not allowed by ruleset; have it allow CONNECT",
		"\x05\x00\x05\x05\x00\x01": "connection refused; see that the server runs",
	} {
		d, err := NewProxyConfig("--proxy", "socks5://u:p@px", "")
		if err != nil {
			t.Fatal(err)
		}
		way := socks{&http.Transport{Proxy: d.take, DialContext: func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			go io.Copy(io.Discard, far)
			go io.WriteString(far, answer)
			return near, nil
		}}}
		_, err = way.RoundTrip(httptest.NewRequestWithContext(t.Context(), http.MethodGet, "https://server", nil))
		if refused, ok := errors.AsType[*ProxyError](err); !ok || !strings.Contains(err.Error(), "to server:443: ") || !strings.Contains(err.Error(), says) {
			t.Errorf("%q: %v, %v", answer, err, refused)
		}
	}
}
