package git

import (
	"strings"
	"testing"
)

func TestLocationKey(t *testing.T) {
	for url, want := range map[string]string{
		"https://GitHub.com:443/Team/Shop.git/": "https://github.com/team/shop",
		"https://user:token@host/te%61m":        "https://host/team",
		"http://[::1]:3000":                     "http://[::1]:3000",
		"git@host:team/shop.git":                "ssh://host/team/shop",
		"ssh://git@host:22/team/shop":           "ssh://host/team/shop",
		"ssh://host:2222/~me/shop":              "ssh://host:2222/~me/shop",

		"file:///etc": "", "/srv/repo": "", "git://host/a": "", "ext::sh -c id": "", "https:///a": "",
		"https://host/team/%2e%2e/other": "", "https://host/team/%252e%252e/other": "", "https://host/a/./b": "",
		"https://host/a?b": "", "https://host:0/a": "", "git@host:-oProxyCommand=id": "", "ssh://-oX/a": "",
	} {
		var got string
		if l, err := parseLocation(url); err == nil {
			got = l.key()
		}
		if got != want {
			t.Errorf("key of %q = %q, want %q", url, got, want)
		}
	}
}

func TestResolveSubmoduleURL(t *testing.T) {
	for _, tc := range []struct{ parent, url, want string }{
		{"https://host/team/shop.git", "../lib.git", "https://host/team/lib.git"},
		{"https://host/team/shop", "./lib", "https://host/team/shop/lib"},
		{"git@host:team/shop.git", "../../other/lib.git", "git@host:other/lib.git"},
		{"git@host:shop.git", "https://user:token@other/lib", "https://other/lib"},
	} {
		parent, _ := parseLocation(tc.parent)
		if got, err := parent.resolve(tc.url); err != nil || got.String() != tc.want {
			t.Errorf("resolve(%q, %q) = %s, %v, want %s", tc.parent, tc.url, got, err, tc.want)
		}
	}
}

func FuzzParseLocation(f *testing.F) {
	f.Add("https://user:token@host:8443/team/shop.git")
	f.Add("git@host:team/shop.git")
	f.Fuzz(func(t *testing.T, url string) {
		l, err := parseLocation(url)
		if err == nil && (defaultPort(l.scheme) == 0 || strings.Contains(l.path, "..")) {
			t.Errorf("parseLocation(%q) = %+v, want an error", url, l)
		}
	})
}

func TestDialerRefusesMetadataAddresses(t *testing.T) {
	for _, address := range []string{
		"169.254.169.254:80", "[::ffff:169.254.0.1]:22", "[fd00:ec2::254]:80", "[fe80::1%lo]:80",
	} {
		if err := newDialer().Control("tcp", address, nil); err == nil {
			t.Errorf("the dialer accepts %s", address)
		}
	}
}
