package probe

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// portDialer forwards connections for port 80 to address and refuses all other ports.
// If address is empty, connections succeed but never respond.
type portDialer struct {
	address string
	refuse  atomic.Bool
}

func (d *portDialer) Dial(_ context.Context, _ string, port int) (net.Conn, error) {
	if port != 80 || d.refuse.Load() {
		return nil, syscall.ECONNREFUSED
	}
	if d.address == "" {
		conn, _ := net.Pipe()
		return conn, nil
	}
	return net.Dial("tcp", d.address)
}

func TestHTTPStatuses(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(r.URL.Path[1:])
		w.Header().Set("Location", "/500")
		w.WriteHeader(status)
	}))
	defer server.Close()
	for target, want := range map[string]bool{"/200": true, "/302": true, "/404": false, "/503": false} {
		p, _ := For(api.Service{Ports: []api.Port{{Target: 80}}, Readiness: &api.Readiness{HTTP: target}})
		err := p.Check(t.Context(), &portDialer{address: server.Listener.Addr().String()}, "")
		if (err == nil) != want {
			t.Errorf("Check(%s) = %v, want success: %t", target, err, want)
		}
	}
}

func TestResponseHeadersAreLimited(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Padding", strings.Repeat("x", 2*maxHeaderBytes))
	}))
	defer server.Close()
	err := Probe{Ports: []int{80}, Path: "/"}.Check(t.Context(), &portDialer{address: server.Listener.Addr().String()}, "")
	if err == nil || !strings.Contains(err.Error(), "headers exceeded") {
		t.Errorf("Check() = %v, want an error about the size of the headers", err)
	}
}

func TestUnresponsiveServerTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		err := Probe{Ports: []int{80}, Path: "/"}.Check(t.Context(), &portDialer{}, "")
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Check() = %v, want a timeout", err)
		}
	})
}

func TestOnlyExplicitProbesContinueAfterStartup(t *testing.T) {
	for implicit, final := range map[bool]api.InstanceHealth{true: api.Healthy, false: api.Unhealthy} {
		synctest.Test(t, func(t *testing.T) {
			d := &portDialer{}
			d.refuse.Store(true)
			m := Start(Probe{Ports: []int{443, 80}, Implicit: implicit}, d, "", nil)
			defer m.Stop()
			for i, want := range []api.InstanceHealth{api.HealthStarting, api.Healthy, api.Healthy, final} {
				d.refuse.Store(i != 1)
				time.Sleep(9 * time.Second)
				if got := m.Result().Health; got != want {
					t.Errorf("implicit = %t, step %d: health = %s, want %s", implicit, i, got, want)
				}
			}
		})
	}
}

func TestErrorsOmitTheQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		err := Probe{Ports: []int{80}, Path: "/ready?token=canary"}.Check(t.Context(), &portDialer{}, "")
		if err == nil || !strings.Contains(err.Error(), "/ready") || strings.Contains(err.Error(), "canary") {
			t.Errorf("Check() = %v, want an error with the path but not the query", err)
		}
	})
}
