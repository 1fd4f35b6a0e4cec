package model

import (
	"bytes"
	"cmp"
	"io"
	"net/http"
	"path"
	"strings"
	"time"
)

// dockerLatency is the duration of each Docker request that changes a container.
const dockerLatency = 100 * time.Millisecond

// serveDocker wraps the fake Docker daemon. It drops the requests of a killed
// agent. Requests that change a container take dockerLatency and can be paused at a
// breakpoint.
func (p *agentProcess) serveDocker(w http.ResponseWriter, r *http.Request) {
	// The agent detects a Docker restart by a change in the bridge network's ID.
	readsBootID := strings.HasSuffix(r.URL.Path, "/networks/bridge")
	if p.killed() || readsBootID && p.pauseAtBreakpoint(r.Context(), "before bridge") {
		panic(http.ErrAbortHandler)
	}
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		p.engine.ServeHTTP(w, r)
		return
	}
	if !strings.Contains(r.URL.Path, "/containers/") {
		defer p.recordEngineViolation()
		p.engine.ServeHTTP(w, r)
		return
	}
	body, err := io.ReadAll(r.Body) // net/http detects a disconnect only after the body is read
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	action := path.Base(r.URL.Path)
	if r.Method == http.MethodDelete {
		action = "remove"
	}
	if p.pauseAtBreakpoint(r.Context(), "before effect", "before "+action) {
		panic(http.ErrAbortHandler)
	}
	time.Sleep(dockerLatency)
	if p.killed() {
		panic(http.ErrAbortHandler)
	}
	if action == "create" && p.nameReserved.Swap(false) {
		http.Error(w, "The container name is already in use by another container", http.StatusConflict)
		return
	}
	p.engine.ServeHTTP(w, r)
	if p.alterEngine != nil {
		p.alterEngine(p.engine, action)
	}
	p.recordEngineViolation()
	if p.pauseAtBreakpoint(r.Context(), "after effect", "after "+action) {
		panic(http.ErrAbortHandler)
	}
}

// recordEngineViolation checks the invariants that must hold after every change to the
// fake Docker daemon, and stores the first violation.
func (m *machine) recordEngineViolation() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.engineViolation = cmp.Or(m.engineViolation, m.checkEngine(), m.checkMaxParallel())
}

func (p *agentProcess) killed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.dead
}
