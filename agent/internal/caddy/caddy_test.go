package caddy

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/api"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func TestDigestDependsOnlyOnContent(t *testing.T) {
	digest := func(s api.IngressSettings, hosts ...string) string {
		var routes []api.AppRoute
		for _, host := range hosts {
			routes = append(routes, api.AppRoute{
				App: "a", Service: "b", Route: api.Route{Host: host, Port: 80}.Normalize(),
			})
		}
		c, err := Render("/run/test", s, routes, nil, Mesh{})
		must(t, err)
		return c.Digest
	}
	settings := api.IngressSettings{Enabled: true, ACMERoots: "one"}
	base := digest(settings, "a.com", "b.com")
	if digest(settings.WithDefaults(), "b.com", "a.com") != base {
		t.Error("equivalent configurations have different digests")
	}
	otherRoots := api.IngressSettings{Enabled: true, ACMERoots: "two"}
	if digest(settings, "a.com") == base || digest(otherRoots, "a.com", "b.com") == base {
		t.Error("different configurations have the same digest")
	}
}

func TestPrepareDiscardsFilesOfAnEarlierBoot(t *testing.T) {
	d := RuntimeDir(filepath.Join(t.TempDir(), "run"))
	must(t, d.Prepare(), d.write(configFile, nil), d.Prepare())
	_, err := os.Stat(d.path(configFile))
	must(t, err, d.write(bootIDFile, []byte("earlier")), d.Prepare())
	if _, err := os.Stat(d.path(configFile)); err == nil {
		t.Error("the configuration survived a reboot")
	}
}

func TestLogReadsEachEntryOnce(t *testing.T) {
	d := RuntimeDir(t.TempDir())
	path := d.path(accessLogFile)
	must(t, d.grantAccess(nil))
	write := func(text string) {
		f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		must(t, err)
		_, err = f.WriteString(text)
		must(t, err, f.Close())
	}
	write(`{"status":1}` + "\n")
	log := d.AccessLog()
	defer log.Close()
	want := func(want ...int) {
		t.Helper()
		var got []int
		log.Read(func(e AccessEntry) { got = append(got, e.Status) })
		if !slices.Equal(got, want) {
			t.Errorf("Read() = %v, want %v", got, want)
		}
	}
	write(`{"status":2}` + "\n" + strings.Repeat("x", 100_000) + "\n" + `{"stat`)
	want(2)
	write(`us":3}` + "\n")
	must(t, os.Rename(path, path+".1"))
	write(`{"status":4}` + "\n")
	want(3, 4)
	must(t, os.Remove(path), os.Symlink(path+".1", path))
	want()
}

func TestFindBinaryChecksVersion(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for output, want := range map[string]error{
		"2.6.2": ErrTooOld, "v2.11.3 h1:x": ErrTooOld, "v2.11.10 h1:x": nil, "v2.12.0-beta.1": nil,
	} {
		must(t, os.WriteFile(filepath.Join(dir, "caddy"), []byte("#!/bin/sh\necho "+output), 0o755))
		if _, _, err := findBinary(t.Context()); !errors.Is(err, want) {
			t.Errorf("findBinary() with version %q = %v, want %v", output, err, want)
		}
	}
}

// A new digest reloads Caddy on every node that upgrades, which can drop requests.
// Change it only for a fix that justifies the reload, and mention it in the changelog.
func TestDigestIsStable(t *testing.T) {
	var routes []api.AppRoute
	for _, r := range []api.Route{
		{Host: "shop.example.com", Port: 80},
		{Host: "shop.example.com", Path: "/api", StripPath: true, Port: 81},
		{Host: "www.example.com", Redirect: "https://shop.example.com"},
		{Host: "*.example.com", Port: 80, TLS: api.TLSInternal},
		{Host: "plain.example.org", Port: 80, TLS: api.TLSNone},
		{Host: "corp.example.org", Port: 80, Certificate: "corp"},
	} {
		routes = append(routes, api.AppRoute{App: "shop", Service: "web", Route: r.Normalize()})
	}
	settings := api.IngressSettings{
		Enabled: true, TrustedProxies: []string{"10.0.0.0/8"}, ACMEEmail: "a@example.com", ACMERoots: "pem",
	}
	certs := map[string]api.KeyPair{"corp": {Certificate: "a", PrivateKey: "b"}}
	c, err := Render("/run/test", settings, routes, certs, Mesh{})
	must(t, err)
	if want := "config-ce0f0c8356955ed2f1e4ed7cedb3033d2b7543cb884ec207f17eee0509c4a110"; c.Digest != want {
		t.Errorf("Digest = %s, want %s", c.Digest, want)
	}
}

func TestMeshConfiguration(t *testing.T) {
	a, b := netip.MustParseAddr("198.19.0.1"), netip.MustParseAddr("198.19.0.2")
	routes := []api.AppRoute{
		{App: "blog", Service: "web", Route: api.Route{Host: "blog.example.com", Port: 80}.Normalize()},
		{App: "shop", Service: "web", Route: api.Route{Host: "shop.example.com", Port: 80}.Normalize()},
	}
	mesh := Mesh{
		Address: netip.MustParseAddr("198.19.0.3"), Gateways: []netip.Addr{a, b},
		Backends: []upstream.Backend{upstream.BackendOf(routes[0]), upstream.BackendOf(routes[1])},
	}
	render := func(ingress bool) Config {
		c, err := Render("/run/test", api.IngressSettings{Enabled: ingress}, routes, nil, mesh)
		must(t, err)
		return c
	}
	node := render(false)
	if text := string(node.json); strings.Count(text, `"listen":[`) != 1 || strings.Contains(text, "example.com") {
		t.Error("a node without ingress has more than the mesh listener")
	}
	mesh.Gateway = true
	single := render(true)
	mesh.ChallengePeers = []netip.Addr{a, b}
	gateway, noALPN := render(true), `"tls-alpn":{"disabled":true}`
	if strings.Contains(string(single.json), noALPN) || !strings.Contains(string(gateway.json), noALPN) {
		t.Error("TLS-ALPN must be disabled if and only if there are challenge peers")
	}
	slices.Reverse(mesh.Gateways)
	slices.Reverse(mesh.Backends)
	slices.Reverse(mesh.ChallengePeers)
	if render(true).Digest != gateway.Digest {
		t.Error("the digest depends on the order of peers or backends")
	}
	// See TestDigestIsStable.
	const want = "config-482dee87642f28127ac79e5560afcf6b9c439bb31e23d9ae95b5f0fb62bf30d4 " +
		"config-db64859d84982ec87ddefcfc44153cd82572f7a64581fb770c06fc94a8d2ec5e"
	if got := node.Digest + " " + gateway.Digest; got != want {
		t.Errorf("digests = %s, want %s", got, want)
	}
}
