// Package clienttest connects a client to a fake server.
package clienttest

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
)

// Run calls test in a synctest bubble and passes it a client whose requests go to
// handler over an in-memory network.
func Run(t *testing.T, handler http.HandlerFunc, test func(*testing.T, *serverclient.Client)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(api.HeaderProtocolMax, "1")
			handler(w, r)
		})}
		go func() { _ = s.Serve(n) }() // returns after Close
		defer s.Close()
		client := serverclient.New(serverclient.Config{
			Server: "http://server", Version: "1", Clock: time.Now, Dial: n.Dial,
		}, nil)
		defer client.Close()
		test(t, client)
	})
}
