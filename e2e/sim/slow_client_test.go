package sim

import (
	"io"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

// The server disconnects a client that announces a body and never sends it,
// even if the request is unauthenticated, has no route or takes no body.
func TestServerTimesOutMissingRequestBody(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		for _, line := range []string{
			"POST /api/v1/commands", "GET /healthz", "DELETE /api/v1/apps/web", "POST /nowhere", "PUT /api/v1/files",
		} {
			conn, err := sim.DialOperatorAPI(t.Context(), "tcp", "server:80")
			if err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			header := line + " HTTP/1.1\r\nHost: server\r\nContent-Length: 10\r\n\r\n"
			if _, err := io.WriteString(conn, header); err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadAll(conn); err != nil || time.Since(start) > time.Minute {
				t.Errorf("%s: connection closed after %v (error: %v), want within 1m", line, time.Since(start), err)
			}
			conn.Close()
		}
	})
}
