package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/netns"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/chromedp/chromedp"
)

type errorRecorder struct {
	testing.TB
	errors strings.Builder
}

func (r *errorRecorder) Errorf(format string, args ...any) {
	fmt.Fprintf(&r.errors, format+"\n", args...)
}

func TestPageErrorsFailTheTest(t *testing.T) {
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

// Chromium normally aborts requests when the host's network interfaces change, which
// happens whenever a test creates a network namespace.
func TestNewNetworkInterfacesDoNotAbortRequests(t *testing.T) {
	testenv.SkipUnlessFull(t)
	// The TLS handshake stalls until the server starts.
	site := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(site.Close)
	b := New(t, "https://"+site.Listener.Addr().String())
	done := make(chan error, 1)
	go func() {
		_, err := try(b, chromedp.Navigate(b.origin))
		done <- err
	}()
	for range 3 {
		netns.New(t)
		time.Sleep(500 * time.Millisecond) // give Chromium time to react; there is no event to wait for
	}
	site.StartTLS()
	if err := <-done; err != nil {
		t.Errorf("Navigate() = %v, want success", err)
	}
}
