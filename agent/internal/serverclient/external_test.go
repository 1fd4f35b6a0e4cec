package serverclient

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync/atomic"
	"testing"
)

func TestExternalClientRefusesLocalAddresses(t *testing.T) {
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	defer server.Close()
	_, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	hosts := []string{
		"127.0.0.1", "127.8.9.1", "localhost", "0.0.0.0", "::1", "::", "::ffff:127.0.0.1",
		"169.254.169.254", "::ffff:169.254.169.254", "fe80::1", "fd00:ec2::254", "224.0.0.1",
	}
	own, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, addr := range own {
		hosts = append(hosts, addr.(*net.IPNet).IP.String())
	}
	viaProxy, err := NewProxyConfig("--proxy", server.URL, "")
	if err != nil {
		t.Fatal(err)
	}
	for proxy, hosts := range map[*ProxyConfig][]string{
		Direct("test"): hosts,
		viaProxy:       append([]string{"2130706433", "0x7f.1", "127.1", "app.localhost"}, hosts...),
	} {
		client := http.Client{Transport: externalTransport{proxy: proxy}}
		for _, host := range hosts {
			if _, err := client.Get("http://" + net.JoinHostPort(host, port)); !errors.Is(err, ErrForbiddenAddress) {
				t.Errorf("%s (%s): error = %v", host, proxy.source, err)
			}
		}
	}
	if requests.Load() > 0 {
		t.Errorf("the local server received %d requests", requests.Load())
	}
}

func TestExternalClientChecksRedirects(t *testing.T) {
	// The proxy also acts as the remote host.
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if target := r.URL.Query().Get("to"); target != "" {
			http.Redirect(w, r, target, http.StatusFound)
			return
		}
		_, _ = io.WriteString(w, r.Host+r.Referer())
	}))
	defer proxy.Close()
	cfg, err := NewProxyConfig("--proxy", proxy.URL, "")
	if err != nil {
		t.Fatal(err)
	}
	client := (&Client{cfg: Config{Proxy: cfg}}).ExternalClient()
	redirectTo := func(target string) (*http.Response, error) {
		return client.Get("http://203.0.113.1/?to=" + url.QueryEscape(target))
	}
	resp, err := redirectTo("http://10.255.255.254/dump")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, _ := io.ReadAll(resp.Body); string(body) != "10.255.255.254" {
		t.Errorf("body = %q, want the private host and no referrer", body)
	}
	for _, target := range []string{proxy.URL, "https://169.254.169.254/latest/meta-data"} {
		if _, err := redirectTo(target); !errors.Is(err, ErrForbiddenAddress) {
			t.Errorf("redirect to %s: error = %v", target, err)
		}
	}
	if _, err := redirectTo("file://203.0.113.1/etc/passwd"); err == nil {
		t.Error("followed a redirect to a file")
	}
}
