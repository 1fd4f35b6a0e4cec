package model

import (
	"bytes"
	"io"
	"net/http"
	"time"
)

// dockerLatency is the duration of each mutating Docker request.
const dockerLatency = 100 * time.Millisecond

// serveDocker wraps the fake Docker daemon. Mutating requests take
// dockerLatency, pass the "effect" breakpoints and are dropped if the agent has
// been killed.
func (p *agentProcess) serveDocker(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost && r.Method != http.MethodDelete {
		p.engine.ServeHTTP(w, r)
		return
	}
	body, err := io.ReadAll(r.Body) // net/http detects a disconnect only after the body is read
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	if p.reach(r.Context(), "before effect") {
		panic(http.ErrAbortHandler)
	}
	time.Sleep(dockerLatency)
	if p.killed() {
		panic(http.ErrAbortHandler)
	}
	p.engine.ServeHTTP(w, r)
	if p.reach(r.Context(), "after effect") {
		panic(http.ErrAbortHandler)
	}
}

func (p *agentProcess) killed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.dead
}
