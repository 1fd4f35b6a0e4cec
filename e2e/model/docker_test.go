package model

import (
	"bytes"
	"io"
	"net/http"
	"time"
)

// dockerLatency is how long the engine takes for a change.
const dockerLatency = 100 * time.Millisecond

// serveDocker is the machine's container engine. Each change takes a moment, and is a place of
// a command's way. A process that was killed has nothing done for it any more.
func (p *agentProcess) serveDocker(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost && r.Method != http.MethodDelete {
		p.engine.ServeHTTP(w, r)
		return
	}
	body, err := io.ReadAll(r.Body) // else nobody here hears that the caller is gone
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	if p.reach(r.Context(), "before effect") {
		panic(http.ErrAbortHandler)
	}
	later(dockerLatency)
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
