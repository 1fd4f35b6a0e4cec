// Package linktest connects a link to a fake server.
package linktest

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
)

// Run calls test in a synctest bubble with a link that handler serves over an
// in-memory network.
func Run(t *testing.T, handler http.HandlerFunc, test func(*testing.T, *link.Link)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(api.HeaderProtocolMax, "1")
			handler(w, r)
		})}
		go func() { _ = s.Serve(n) }() // returns after Close
		defer s.Close()
		l := link.New(link.Config{Server: "http://server", Version: "1", Clock: time.Now, Dial: n.Dial}, nil)
		defer l.Close()
		test(t, l)
	})
}
