package server

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

const (
	// shutdownTimeout is how long in-flight requests may take at shutdown if no
	// other server is online. It is below the five seconds that net/http would wait
	// for a connection that never sent a request.
	shutdownTimeout = 3 * time.Second
	// drainTimeout replaces shutdownTimeout if other servers are online. They handle
	// new requests in the meantime, so a longer wait causes no downtime.
	drainTimeout = 30 * time.Second
)

// drain hands this server's work over to the others, if there are any: it fails the
// readiness check and keeps serving until load balancers have noticed. It returns how
// long in-flight requests may then take.
func (s *Server) drain() time.Duration {
	s.svc.Membership.Drain()
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	if others, _ := s.svc.Membership.OthersOnline(ctx); !others { // also false if the database is unavailable
		return shutdownTimeout
	}
	s.cfg.Log.Info("draining before shutdown", "delay", s.cfg.ShutdownDelay)
	time.Sleep(s.cfg.ShutdownDelay)
	return drainTimeout
}

// closeWhenDraining asks the clients of a draining server to reconnect, which takes
// them to another server. With HTTP/2, the header causes a GOAWAY.
func (s *Server) closeWhenDraining(next http.Handler) http.Handler {
	if !s.store.Bus().MultiServer() {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.svc.Membership.Draining() {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}

// isHealthCheck reports whether r is a liveness or readiness check, which every
// listener serves.
func isHealthCheck(r *http.Request) bool {
	return r.URL.Path == api.Readyz.Path || r.URL.Path == api.Healthz.Path
}

// withHealthChecks adds the health checks of the operator API to the agent API.
func withHealthChecks(agents, operators http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isHealthCheck(r) {
			operators.ServeHTTP(w, r)
			return
		}
		agents.ServeHTTP(w, r)
	})
}

// shutdown stops servers gracefully, or forcibly after timeout.
func shutdown(servers []boundServer, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	errs := make([]error, len(servers))
	var wg sync.WaitGroup
	for i, srv := range servers {
		wg.Go(func() {
			if errs[i] = srv.Shutdown(ctx); errors.Is(errs[i], context.DeadlineExceeded) {
				errs[i] = srv.Close()
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}
