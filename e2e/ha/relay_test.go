package ha

import (
	"bytes"
	"net"
	"strings"
	"sync"

	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

// notificationSessions occurs in the application_name of the sessions on which a server
// sends and receives notifications. allSessions occurs in every startup message.
const (
	notificationSessions = "beckon-bus-"
	allSessions          = "user"
)

// relay forwards one server's connections to PostgreSQL, and can stall some of them as
// a network partition does: neither side receives data or an error.
type relay struct {
	mu      sync.Mutex
	pattern string        // selects the stalled connections; empty for none
	resumed chan struct{} // closed when the stall ends
	stalled int
}

// relayDatabase makes s, which must not be running, connect through a new relay.
func (f *fixture) relayDatabase(s *testfleet.Server) *relay {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	f.must(err)
	r := &relay{}
	f.t.Cleanup(func() {
		listener.Close()
		r.resume()
	})
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go r.serve(conn, f.Postgres.Addr)
		}
	}()
	url := strings.Replace(f.Postgres.URL, f.Postgres.Addr, listener.Addr().String(), 1)
	s.Env = append(s.Env, "BECKON_DATABASE="+url)
	return r
}

// stall stalls the current and future connections whose startup message contains pattern.
func (r *relay) stall(pattern string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pattern, r.resumed = pattern, make(chan struct{})
}

// resume ends the stall and returns how many writes it delayed.
func (r *relay) resume() (stalled int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pattern != "" {
		r.pattern = ""
		close(r.resumed)
	}
	return r.stalled
}

func (r *relay) waitWhileStalled(startup []byte) {
	r.mu.Lock()
	if r.pattern == "" || !bytes.Contains(startup, []byte(r.pattern)) {
		r.mu.Unlock()
		return
	}
	r.stalled++
	resumed := r.resumed
	r.mu.Unlock()
	<-resumed
}

func (r *relay) serve(client net.Conn, target string) {
	defer client.Close()
	startup := make([]byte, 1024)
	n, err := client.Read(startup)
	if err != nil {
		return
	}
	startup = startup[:n]
	r.waitWhileStalled(startup)
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer server.Close()
	if _, err := server.Write(startup); err != nil {
		return
	}
	go r.copy(client, server, startup)
	r.copy(server, client, startup)
}

func (r *relay) copy(dst, src net.Conn, startup []byte) {
	defer dst.Close()
	buf := make([]byte, 32<<10)
	for {
		n, readErr := src.Read(buf)
		r.waitWhileStalled(startup)
		if _, err := dst.Write(buf[:n]); err != nil || readErr != nil {
			return
		}
	}
}
