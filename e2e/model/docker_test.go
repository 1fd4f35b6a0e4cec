package model

import (
	"bytes"
	"io"
	"net/http"
	"time"
)

// work is how long the engine takes for a change.
const work = 100 * time.Millisecond

// serve is the machine's container engine. Each change takes a moment, and is a place of
// a command's way. A process that was killed has nothing done for it any more.
func (l *agentLife) serve(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost && r.Method != http.MethodDelete {
		l.engine.ServeHTTP(w, r)
		return
	}
	body, err := io.ReadAll(r.Body) // else nobody here hears that the caller is gone
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	if l.pass(r.Context(), "before effect") {
		panic(http.ErrAbortHandler)
	}
	later(work)
	if l.killed() {
		panic(http.ErrAbortHandler)
	}
	l.engine.ServeHTTP(w, r)
	if l.pass(r.Context(), "after effect") {
		panic(http.ErrAbortHandler)
	}
}

func (l *agentLife) killed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.dead
}
