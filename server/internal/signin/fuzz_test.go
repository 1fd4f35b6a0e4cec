package signin

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

func FuzzLocalPath(f *testing.F) {
	for _, next := range []string{
		"/apps?q=1", "", "//evil.test", `/\evil.test`, "/\t/evil.test", "https://evil.test", "/#/../\t/evil.test",
	} {
		f.Add(next)
	}
	asBrowser := strings.NewReplacer(`\`, "/", "\t", "", "\n", "", "\r", "")
	f.Fuzz(func(t *testing.T, next string) {
		w := httptest.NewRecorder()
		http.Redirect(w, httptest.NewRequest(http.MethodPost, "/sign-in", nil), LocalPath(next), http.StatusSeeOther)
		got := asBrowser.Replace(w.Header().Get("Location"))
		if u, err := url.Parse(got); err != nil || u.IsAbs() || strings.HasPrefix(got, "//") {
			t.Errorf("LocalPath(%q) leads to %q, want a local path", next, got)
		}
	})
}
