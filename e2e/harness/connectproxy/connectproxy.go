// Package connectproxy implements an HTTP CONNECT proxy that can simulate the
// failures of corporate forward proxies.
package connectproxy

import (
	"context"
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

// Rules control how a [Proxy] treats new connections. The zero value forwards
// everything.
type Rules struct {
	Credentials string        // required Basic credentials as USER:PASSWORD, if any
	NTLM        bool          // demand NTLM authentication
	Intercept   bool          // connect with DialInterceptor instead of Dial
	MaxAge      time.Duration // close tunnels after this long
	IdleTimeout time.Duration // close tunnels that are idle for this long
	// BlackholeAfter, if positive, is the number of bytes delivered to the
	// client before the tunnel silently drops all traffic. If it is negative,
	// the proxy never responds to CONNECT.
	BlackholeAfter int
	Deny           bool // reject every request with 403
}

// DialFunc has the signature of [net.Dialer.DialContext].
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// Proxy is an [http.Handler] that serves CONNECT requests.
type Proxy struct {
	Dial            DialFunc // connects to the destination
	DialInterceptor DialFunc // connects to a TLS-intercepting proxy; see Rules.Intercept

	mu       sync.Mutex
	rules    Rules
	requests []time.Time
	tunnels  map[*tunnel]struct{}
}

// SetRules replaces the rules. Open tunnels are not affected.
func (p *Proxy) SetRules(r Rules) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rules = r
}

// CloseTunnels closes all open tunnels.
func (p *Proxy) CloseTunnels() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for t := range p.tunnels {
		t.close()
	}
}

// BlackholeTunnels silently drops all further traffic on the open tunnels, as
// happens after a suspend or when a NAT mapping expires.
func (p *Proxy) BlackholeTunnels() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for t := range p.tunnels {
		t.blackhole()
	}
}

// Requests returns the number of requests received in [from, from+window).
func (p *Proxy) Requests(from time.Time, window time.Duration) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, at := range p.requests {
		if !at.Before(from) && at.Before(from.Add(window)) {
			n++
		}
	}
	return n
}

func (p *Proxy) recordRequest() Rules {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests = append(p.requests, time.Now())
	return p.rules
}

// ServeHTTP implements [http.Handler].
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	rules := p.recordRequest()
	switch {
	case r.Method != http.MethodConnect || rules.Deny:
		writeErrorPage(w, http.StatusForbidden, "Access denied.")
		return
	case rules.NTLM:
		w.Header().Set("Proxy-Authenticate", "NTLM")
		writeErrorPage(w, http.StatusProxyAuthRequired, "Authentication required.")
		return
	case rules.Credentials != "" &&
		r.Header.Get("Proxy-Authorization") != "Basic "+base64.StdEncoding.EncodeToString([]byte(rules.Credentials)):
		w.Header().Set("Proxy-Authenticate", `Basic realm="proxy"`)
		writeErrorPage(w, http.StatusProxyAuthRequired, "Authentication required.")
		return
	case rules.BlackholeAfter < 0:
		<-r.Context().Done()
		return
	}
	dial := p.Dial
	if rules.Intercept {
		dial = p.DialInterceptor
	}
	upstream, err := dial(r.Context(), "tcp", r.Host)
	if err != nil {
		writeErrorPage(w, http.StatusBadGateway, "Destination unreachable.")
		return
	}
	client, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		upstream.Close()
		return
	}
	t := &tunnel{
		client:     client,
		upstream:   upstream,
		rules:      rules,
		closed:     make(chan struct{}),
		remaining:  rules.BlackholeAfter,
		blackholed: make(chan struct{}),
	}
	p.serveTunnel(t)
}

func writeErrorPage(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/html")
	w.WriteHeader(status)
	io.WriteString(w, "<html><h1>"+text+"</h1></html>")
}

func (p *Proxy) serveTunnel(t *tunnel) {
	p.mu.Lock()
	if p.tunnels == nil {
		p.tunnels = map[*tunnel]struct{}{}
	}
	p.tunnels[t] = struct{}{}
	p.mu.Unlock()
	io.WriteString(t.client, "HTTP/1.1 200 Connection established\r\n\r\n")
	t.run()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.tunnels, t)
}

// tunnel is an established CONNECT tunnel.
type tunnel struct {
	client, upstream net.Conn
	rules            Rules
	closeOnce        sync.Once
	closed           chan struct{}
	blackholeOnce    sync.Once
	blackholed       chan struct{}
	remaining        int // bytes left of Rules.BlackholeAfter
}

func (t *tunnel) close() {
	t.closeOnce.Do(func() {
		close(t.closed)
		t.client.Close()
		t.upstream.Close()
	})
}

func (t *tunnel) blackhole() { t.blackholeOnce.Do(func() { close(t.blackholed) }) }

// run copies in both directions until either side closes or a timeout expires.
func (t *tunnel) run() {
	if t.rules.MaxAge > 0 {
		defer time.AfterFunc(t.rules.MaxAge, t.close).Stop()
	}
	var idle *time.Timer
	if t.rules.IdleTimeout > 0 {
		idle = time.AfterFunc(t.rules.IdleTimeout, t.close)
		defer idle.Stop()
	}
	resetIdle := func() {
		if idle != nil {
			idle.Reset(t.rules.IdleTimeout)
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() { t.copy(t.upstream, t.client, resetIdle, func(n int) int { return n }) })
	wg.Go(func() { t.copy(t.client, t.upstream, resetIdle, t.limit) })
	wg.Wait()
}

// limit returns how many of the next n bytes may be delivered to the client.
func (t *tunnel) limit(n int) int {
	if t.rules.BlackholeAfter == 0 {
		return n
	}
	n = min(n, t.remaining)
	if t.remaining -= n; t.remaining == 0 {
		t.blackhole()
	}
	return n
}

func (t *tunnel) copy(dst, src net.Conn, resetIdle func(), limit func(int) int) {
	defer t.close()
	for buffer := make([]byte, 16<<10); ; {
		n, err := src.Read(buffer)
		select {
		case <-t.blackholed:
			if err == nil {
				continue // discard
			}
			if dst == t.client {
				<-t.closed // hide the upstream's close from the client
			}
			return
		default:
		}
		if n = limit(n); n > 0 {
			resetIdle()
			if _, err := dst.Write(buffer[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}
