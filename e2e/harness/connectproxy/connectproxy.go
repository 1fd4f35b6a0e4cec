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

	mu      sync.Mutex
	rules   Rules
	asked   []time.Time
	passing map[*passage]struct{}
}

// SetRules has other rules hold for what comes from now on.
func (g *Proxy) SetRules(r Rules) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.rules = r
}

// CloseTunnels ends all that passes.
func (g *Proxy) CloseTunnels() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for p := range g.passing {
		p.end()
	}
}

// BlackholeTunnels has nothing more come through of what passes now, as after a sleep or a NAT
// that forgot it.
func (g *Proxy) BlackholeTunnels() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for p := range g.passing {
		p.darken()
	}
}

// Requests is how often somebody wanted to get out in a time.
func (g *Proxy) Requests(from time.Time, within time.Duration) (n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, at := range g.asked {
		if !at.Before(from) && at.Before(from.Add(within)) {
			n++
		}
	}
	return n
}

func (g *Proxy) ask() Rules {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.asked = append(g.asked, time.Now())
	return g.rules
}

// ServeHTTP takes CONNECT.
func (g *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	rules := g.ask()
	switch {
	case r.Method != http.MethodConnect || rules.Deny:
		page(w, http.StatusForbidden, "This address is not allowed here.")
		return
	case rules.NTLM:
		w.Header().Set("Proxy-Authenticate", "NTLM")
		page(w, http.StatusProxyAuthRequired, "Who are you?")
		return
	case rules.Credentials != "" && r.Header.Get("Proxy-Authorization") != "Basic "+base64.StdEncoding.EncodeToString([]byte(rules.Credentials)):
		w.Header().Set("Proxy-Authenticate", `Basic realm="gate"`)
		page(w, http.StatusProxyAuthRequired, "Who are you?")
		return
	case rules.BlackholeAfter < 0:
		<-r.Context().Done() // until the caller gives up
		return
	}
	out := g.Dial
	if rules.Intercept {
		out = g.DialInterceptor
	}
	far, err := out(r.Context(), "tcp", r.Host)
	if err != nil {
		page(w, http.StatusBadGateway, "Nobody answers there.")
		return
	}
	near, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		far.Close()
		return
	}
	p := &passage{near: near, far: far, rules: rules, ended: make(chan struct{}), left: rules.BlackholeAfter, dark: make(chan struct{})}
	g.pass(p)
}

func page(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/html")
	w.WriteHeader(status)
	io.WriteString(w, "<html><h1>"+text+"</h1></html>")
}

func (g *Proxy) pass(p *passage) {
	g.mu.Lock()
	if g.passing == nil {
		g.passing = map[*passage]struct{}{}
	}
	g.passing[p] = struct{}{}
	g.mu.Unlock()
	io.WriteString(p.near, "HTTP/1.1 200 Connection established\r\n\r\n")
	p.run()
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.passing, p)
}

// passage is one connection through a gate.
type passage struct {
	near, far net.Conn
	rules     Rules
	once      sync.Once
	ended     chan struct{}
	blind     sync.Once
	dark      chan struct{}
	left      int // bytes that may come back until it is dark; 0 for no such end
}

func (p *passage) end() {
	p.once.Do(func() {
		close(p.ended)
		p.near.Close()
		p.far.Close()
	})
}

func (p *passage) darken() { p.blind.Do(func() { close(p.dark) }) }

// run copies both ways until one side is done, or the gate has had enough.
func (p *passage) run() {
	if p.rules.MaxAge > 0 {
		defer time.AfterFunc(p.rules.MaxAge, p.end).Stop()
	}
	var idle *time.Timer
	if p.rules.IdleTimeout > 0 {
		idle = time.AfterFunc(p.rules.IdleTimeout, p.end)
		defer idle.Stop()
	}
	moved := func() {
		if idle != nil {
			idle.Reset(p.rules.IdleTimeout)
		}
	}
	var both sync.WaitGroup
	both.Go(func() { p.copy(p.far, p.near, moved, func(n int) int { return n }) })
	both.Go(func() { p.copy(p.near, p.far, moved, p.allow) })
	both.Wait()
}

// allow is how many of the next bytes may come back.
func (p *passage) allow(n int) int {
	if p.rules.BlackholeAfter == 0 {
		return n
	}
	n = min(n, p.left)
	if p.left -= n; p.left == 0 {
		p.darken()
	}
	return n
}

func (p *passage) copy(to, from net.Conn, moved func(), allow func(int) int) {
	defer p.end()
	for buffer := make([]byte, 16<<10); ; {
		n, err := from.Read(buffer)
		select {
		case <-p.dark:
			if err == nil {
				continue // taken, and never brought
			}
			if to == p.near {
				<-p.ended // the far side is gone, and nobody here learns it
			}
			return
		default:
		}
		if n = allow(n); n > 0 {
			moved()
			if _, err := to.Write(buffer[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}
