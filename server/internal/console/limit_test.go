package console_test

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

func TestFormSizeLimits(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		admin, reader := signIn(sim, sim.Token), signInWithScope(sim, "reader", api.ScopeRead)
		invalid := api.Invalid.Status()
		large := url.Values{"app": {"shop"}, "compose": {strings.Repeat("x", 20<<10)}, "curl": {""}}
		admin.post("/actions/app/deploy", large).expect(http.StatusOK, "curl -X")
		reader.post("/actions/app/deploy", large).expect(invalid, "too large")
		reader.post("/sign-in", large).expect(invalid, "too large")

		bulk := "/actions/node/label?curl" + strings.Repeat("&node=a", api.MaxPage)
		admin.post(bulk, url.Values{"unset": {"site"}}).expect(http.StatusOK, "curl -X")
		reader.post(bulk, url.Values{"unset": {strings.Repeat("x", 8<<10)}}).expect(invalid, "too large for")
	})
}

func TestStalledBodyTimesOut(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		for _, route := range []string{"GET /static/x/logo.svg", "GET /missing", "POST /sign-in", "POST /actions/x"} {
			conn, err := sim.DialOperatorAPI(t.Context(), "tcp", "server:80")
			if err != nil {
				t.Fatal(err)
			}
			conn.SetDeadline(time.Now().Add(time.Minute))
			fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: server\r\nAccept: text/html\r\nContent-Length: 9\r\n\r\n", route)
			if _, err := io.Copy(io.Discard, conn); err != nil {
				t.Errorf("%s: read error = %v, want the server to close the connection", route, err)
			}
			conn.Close()
		}
	})
}
