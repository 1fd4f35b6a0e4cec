package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

type errorRecorder struct {
	testing.TB
	errors strings.Builder
}

func (r *errorRecorder) Errorf(format string, args ...any) {
	fmt.Fprintf(&r.errors, format+"\n", args...)
}

func TestProblemsFailTheTest(t *testing.T) {
	testenv.SkipUnlessFull(t)
	testenv.Tools(t, "chromium")
	problems := map[string]string{
		"logged":                  `<script>console.error("logged")</script>`,
		"thrown":                  `<script>throw new Error("thrown")</script>`,
		"alert dialog":            `<script>alert(1)</script>`,
		"Content Security Policy": `<p style="color: red">`,
		"external request":        `<img src="http://other.test:1/">`,
		"scrolls horizontally":    `<svg width="400"></svg>`,
	}
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Security-Policy", "style-src 'none'")
		fmt.Fprint(w, "<!doctype html>")
		for _, markup := range problems {
			fmt.Fprint(w, markup)
		}
	}))
	defer site.Close()
	var recorder errorRecorder
	t.Run("visit", func(t *testing.T) {
		recorder.TB = t
		New(&recorder, site.URL).Open("/")
	})
	for want := range problems {
		if got := recorder.errors.String(); !strings.Contains(got, want) {
			t.Errorf("no error mentions %q:\n%s", want, got)
		}
	}
}
