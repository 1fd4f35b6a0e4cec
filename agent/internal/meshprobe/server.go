package meshprobe

import (
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"os"
	"reflect"
	"strconv"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/retry"
)

const (
	maxWait = time.Minute
	// confirmTimeout is how long a node waits for a gateway, counted from the end of
	// its last poll. It covers a restart of the gateway's agent.
	confirmTimeout = 10 * time.Second
	// Bounds of the time allowed for requests that a gateway sent before it confirmed.
	minTransitTime = 200 * time.Millisecond
	maxTransitTime = 2 * time.Second
)

// Server publishes a node's [Status] to its gateways. It is safe for concurrent use.
type Server struct {
	socket string
	// restartedAt is when the Server was created, if an earlier agent process had left
	// its socket behind. Gateways may have been polling that process until then.
	restartedAt time.Time

	listenMu sync.Mutex // guards http and serving
	http     *http.Server
	serving  sync.WaitGroup

	mu       sync.Mutex
	status   Status
	gateways map[netip.Addr]*gatewayState
	changed  chan struct{} // closed and replaced when status or gateways change
}

type gatewayState struct {
	confirmed uint64    // the version that the gateway has applied
	polls     int       // in progress
	lastSeen  time.Time // when the last poll ended
}

// NewServer returns a Server for the Unix socket at the given path. The mode of the
// socket's directory must keep out everyone but the proxy.
func NewServer(socket string) *Server {
	s := &Server{socket: socket, status: Status{Version: 1 + rand.Uint64N(1<<52)}, changed: make(chan struct{})}
	if _, err := os.Lstat(socket); err == nil {
		s.restartedAt = time.Now()
	}
	return s
}

// Listen starts serving in the background. It does nothing if the server is already
// listening and its socket has not been deleted.
func (s *Server) Listen(ctx context.Context) error {
	s.listenMu.Lock()
	defer s.listenMu.Unlock()
	if _, err := os.Lstat(s.socket); err == nil && s.http != nil {
		return nil
	}
	s.stop()
	if err := os.RemoveAll(s.socket); err != nil {
		return err
	}
	l, err := (&net.ListenConfig{}).Listen(ctx, "unix", s.socket)
	if err != nil {
		return err
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false) // see restartedAt
	if err := os.Chmod(s.socket, 0o666); err != nil {
		return errors.Join(err, l.Close())
	}
	server := &http.Server{Handler: s, ReadHeaderTimeout: 10 * time.Second, MaxHeaderBytes: maxHeaderSize}
	s.http = server
	s.serving.Go(func() { _ = server.Serve(l) }) // it returns when the server is closed
	return nil
}

// Close stops serving until the next call to [Server.Listen].
func (s *Server) Close() {
	s.listenMu.Lock()
	defer s.listenMu.Unlock()
	s.stop()
}

func (s *Server) stop() {
	if s.http != nil {
		s.http.Close()
		s.serving.Wait()
		s.http = nil
	}
}

// SetGateways replaces the mesh addresses of the gateways that serve the node.
func (s *Server) SetGateways(addresses []netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := map[netip.Addr]*gatewayState{}
	for _, address := range addresses {
		if next[address] = s.gateways[address]; next[address] == nil {
			next[address] = &gatewayState{lastSeen: s.restartedAt}
		}
	}
	s.gateways = next
	s.broadcast()
}

// ResetGateways makes [Server.WaitForGateways] ignore each gateway until it polls again.
func (s *Server) ResetGateways() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for address := range s.gateways {
		s.gateways[address] = &gatewayState{}
	}
	s.broadcast()
}

// Publish replaces the status, ignoring its version. The caller must not modify it
// afterward.
func (s *Server) Publish(status Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if status.Version = s.status.Version; !reflect.DeepEqual(status, s.status) {
		status.Version++
		s.status = status
		s.broadcast()
	}
}

func (s *Server) broadcast() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// WaitForGateways waits until the gateways have applied the current status and the
// requests that they sent before that have arrived. It gives up on a gateway after
// 10 seconds, and ignores those that have not polled for that long. It reports
// whether any gateway was polling.
func (s *Server) WaitForGateways(ctx context.Context) (polled bool) {
	start := time.Now()
	s.mu.Lock()
	version := s.status.Version
	s.mu.Unlock()
	for ctx.Err() == nil {
		deadline, polling, changed := s.confirmDeadline(version, start)
		if polled = polled || polling; !deadline.After(time.Now()) {
			break
		}
		select {
		case <-changed:
		case <-time.After(time.Until(deadline)):
		case <-ctx.Done():
		}
	}
	if polled {
		// Wait for requests in transit. The confirmation took about one round trip, and
		// a request on a new connection takes two.
		retry.Sleep(ctx, min(minTransitTime+2*time.Since(start), maxTransitTime))
	}
	return polled
}

// confirmDeadline returns the time until which to wait for the gateways that have not
// confirmed version, and whether any gateway was polling at start.
func (s *Server) confirmDeadline(
	version uint64, start time.Time,
) (deadline time.Time, polling bool, changed chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.gateways {
		limit := start.Add(confirmTimeout)
		if g.polls == 0 && g.lastSeen.Before(start) {
			limit = g.lastSeen.Add(confirmTimeout)
		}
		polling = polling || limit.After(start)
		if g.confirmed < version && limit.After(deadline) {
			deadline = limit
		}
	}
	return deadline, polling, s.changed
}

// ServeHTTP responds to a poll with the status, or with 204 if that does not change
// in time.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet || r.URL.Path != statusPath {
		http.NotFound(w, r)
		return
	}
	version, versionErr := strconv.ParseUint(r.URL.Query().Get("version"), 10, 64)
	waitMS, waitErr := strconv.ParseUint(r.URL.Query().Get("wait_ms"), 10, 32)
	if versionErr != nil || waitErr != nil {
		http.Error(w, "version and wait_ms must be unsigned integers", http.StatusBadRequest)
		return
	}
	gateway, _ := netip.ParseAddr(r.Header.Get(GatewayHeader)) // an invalid address is not a gateway
	ctx, cancel := context.WithTimeout(r.Context(), min(time.Duration(waitMS)*time.Millisecond, maxWait))
	defer cancel()
	status, ok := s.poll(ctx, gateway, version)
	w.Header()[PaddingHeader] = r.Header[PaddingHeader]
	switch {
	case !ok:
		http.Error(w, "not a gateway of this node", http.StatusForbidden)
	case status.Version == version:
		w.WriteHeader(http.StatusNoContent)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(status) // the gateway polls again
	}
}

// poll records that a gateway has applied version, and returns the status once it
// has another version or ctx is done. ok is false for an unknown gateway.
func (s *Server) poll(ctx context.Context, gateway netip.Addr, version uint64) (status Status, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.gateways[gateway]
	if g == nil {
		return Status{}, false
	}
	g.polls++
	if g.confirmed = version; version > s.status.Version { // from an earlier process
		g.confirmed = 0
	}
	s.broadcast()
	for s.status.Version == version && ctx.Err() == nil {
		changed := s.changed
		s.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		s.mu.Lock()
	}
	g.polls--
	g.lastSeen = time.Now()
	return s.status, true
}
