package meshprobe

// The tests of package gateway cover the Server and the Prober together.

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/api"
)

var gateways = []netip.Addr{netip.MustParseAddr("192.0.2.1")}

func poll(s *Server, gateway, target string) int {
	req, res := httptest.NewRequest(http.MethodGet, target, nil), httptest.NewRecorder()
	req.Header.Set(GatewayHeader, gateway)
	s.ServeHTTP(res, req)
	return res.Code
}

func TestServerChecksRequests(t *testing.T) {
	s := NewServer(filepath.Join(t.TempDir(), "socket"))
	s.SetGateways(gateways)
	for _, c := range []struct {
		gateway, target string
		want            int
	}{
		{"192.0.2.1", "/v1/status?version=0&wait_ms=0", http.StatusOK},
		{"192.0.2.2", "/v1/status?version=0&wait_ms=0", http.StatusForbidden},
		{"", "/v1/status?version=0&wait_ms=0", http.StatusForbidden},
		{"192.0.2.1", "/v1/status?version=-1&wait_ms=0", http.StatusBadRequest},
		{"192.0.2.1", "/", http.StatusNotFound},
	} {
		if got := poll(s, c.gateway, c.target); got != c.want {
			t.Errorf("GET %s from %q = %d, want %d", c.target, c.gateway, got, c.want)
		}
	}
}

// A socket file left by an earlier agent process means that gateways may still be
// sending traffic to the node, so the new Server waits for them to confirm its status.
func TestRestartedServerWaitsForTheGatewaysOfItsPredecessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		socket := filepath.Join(t.TempDir(), "socket")
		first := NewServer(socket)
		if first.SetGateways(gateways); first.WaitForGateways(t.Context()) {
			t.Error("a new node waited for a gateway that never polled")
		}
		if err := os.WriteFile(socket, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		second, start := NewServer(socket), time.Now()
		second.SetGateways(gateways)
		poll(second, "192.0.2.1", "/v1/status?version=18446744073709551615&wait_ms=0")
		if second.WaitForGateways(t.Context()); time.Since(start) < confirmTimeout {
			t.Errorf("WaitForGateways() returned after %s without a confirmation, want %s",
				time.Since(start), confirmTimeout)
		}
	})
}

func FuzzDecodeStatus(f *testing.F) {
	f.Add([]byte(`{"version": 1, "services": {"shop/web": {"80": {"message": "a\nb\u001b[2J"}}}}`))
	f.Add([]byte(`{"version": 1, "services": {"shop/web": null}}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		status, err := decodeStatus(body)
		if err != nil {
			return
		}
		r, _ := status.Lookup(upstream.Backend{App: "shop", Service: "web", Port: 81}, true)
		if status.Version == 0 || len(r.Message) > maxMessage || api.Printable(r.Message) != r.Message {
			t.Errorf("accepted version %d with message %q", status.Version, r.Message)
		}
	})
}
