package signin

import (
	"net/url"
	"strings"
	"testing"
)

func FuzzLocalPath(f *testing.F) {
	for _, next := range []string{"/apps?q=1", "", "//evil.test", `/\evil.test`, "/\t/evil.test", "https://evil.test"} {
		f.Add(next)
	}
	asBrowser := strings.NewReplacer(`\`, "/", "\t", "", "\n", "", "\r", "")
	f.Fuzz(func(t *testing.T, next string) {
		got := asBrowser.Replace(LocalPath(next))
		if u, err := url.Parse(got); err != nil || u.IsAbs() || strings.HasPrefix(got, "//") {
			t.Errorf("LocalPath(%q) leads to %q, want a local path", next, got)
		}
	})
}
