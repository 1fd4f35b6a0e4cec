// Package connectproxy is the proxy at the edge of a network, by which alone its machines get
// out. It takes CONNECT, and can be told to fail in the ways that such proxies do.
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

// Rules are what a gate does to what passes. The zero value lets all of it pass.
type Rules struct {
	Credentials string        // the USER:PASSWORD that it wants; "" for nobody's
	NTLM        bool          // it wants that, and no password
	Intercept   bool          // it leads to Opened, and not to Out
	MaxAge      time.Duration // after which a connection is cut, whatever it does
	IdleTimeout time.Duration // without a byte either way, after which it is cut
	// BlackholeAfter lets so many bytes more come back, and then none either way, and nobody is
	// told; below zero CONNECT itself is never answered. 0 lets all through.
	BlackholeAfter int
	Deny           bool // nobody is let through, which is said
}

// DialFunc is one that dials.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// Proxy is such a proxy. It is an http.Handler, for any listener.
type Proxy struct {
	Dial, DialInterceptor DialFunc // to what is outside, and to who opens TLS before that

	mu       sync.Mutex
	rules    Rules
	requests []time.Time
	tunnels  map[*tunnel]struct{}
}

// SetRules has other rules hold for what comes from now on.
func (p *Proxy) SetRules(r Rules) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rules = r
}

// CloseTunnels ends all that passes.
func (p *Proxy) CloseTunnels() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for t := range p.tunnels {
		t.close()
	}
}

// BlackholeTunnels has nothing more come through of what passes now, as after a sleep or a NAT
// that forgot it.
func (p *Proxy) BlackholeTunnels() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for t := range p.tunnels {
		t.blackhole()
	}
}

// Requests is how often somebody wanted to get out in a time.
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

// ServeHTTP takes CONNECT.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	rules := p.recordRequest()
	switch {
	case r.Method != http.MethodConnect || rules.Deny:
		writeErrorPage(w, http.StatusForbidden, "This address is not allowed here.")
		return
	case rules.NTLM:
		w.Header().Set("Proxy-Authenticate", "NTLM")
		writeErrorPage(w, http.StatusProxyAuthRequired, "Who are you?")
		return
	case rules.Credentials != "" && r.Header.Get("Proxy-Authorization") != "Basic "+base64.StdEncoding.EncodeToString([]byte(rules.Credentials)):
		w.Header().Set("Proxy-Authenticate", `Basic realm="gate"`)
		writeErrorPage(w, http.StatusProxyAuthRequired, "Who are you?")
		return
	case rules.BlackholeAfter < 0:
		<-r.Context().Done() // until the caller gives up
		return
	}
	dial := p.Dial
	if rules.Intercept {
		dial = p.DialInterceptor
	}
	upstream, err := dial(r.Context(), "tcp", r.Host)
	if err != nil {
		writeErrorPage(w, http.StatusBadGateway, "Nobody answers there.")
		return
	}
	client, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		upstream.Close()
		return
	}
	t := &tunnel{client: client, upstream: upstream, rules: rules, closed: make(chan struct{}), remaining: rules.BlackholeAfter, blackholed: make(chan struct{})}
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

// tunnel is one connection through a gate.
type tunnel struct {
	client, upstream net.Conn
	rules            Rules
	closeOnce        sync.Once
	closed           chan struct{}
	blackholeOnce    sync.Once
	blackholed       chan struct{}
	remaining        int // bytes that may come back until it is dark; 0 for no such end
}

func (t *tunnel) close() {
	t.closeOnce.Do(func() {
		close(t.closed)
		t.client.Close()
		t.upstream.Close()
	})
}

func (t *tunnel) blackhole() { t.blackholeOnce.Do(func() { close(t.blackholed) }) }

// run copies both ways until one side is done, or the gate has had enough.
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

// limit is how many of the next bytes may come back.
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
				continue // taken, and never brought
			}
			if dst == t.client {
				<-t.closed // the far side is gone, and nobody here learns it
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
