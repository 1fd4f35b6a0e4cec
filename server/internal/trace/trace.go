// Package trace shows the way of a command in the traces of whoever asked for it: W3C
// Trace Context comes in with a request and goes on to the node, and spans go out over
// OTLP where an endpoint is configured (PROTOCOL.md section 13.8).
package trace

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"net/http"
	"regexp"
	"strings"
)

// Context is a place in a trace, as the headers traceparent and tracestate say it. The
// zero one is in none.
type Context struct{ Parent, State string }

// parent is a traceparent. Of versions to come the beginning is the same.
var parent = regexp.MustCompile(`^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$`)

// parts are trace id, span id and flags; ok is false where l is in no trace.
func (l Context) parts() (trace, span, flags string, ok bool) {
	m := parent.FindStringSubmatch(l.Parent)
	if m == nil || m[1] == "ff" || m[1] == "00" && m[5] != "" || strings.Trim(m[2], "0") == "" || strings.Trim(m[3], "0") == "" {
		return "", "", "", false
	}
	return m[2], m[3], m[4], true
}

type linkKey struct{}

// Extract is the context of a request, with the place that its headers name. What is
// malformed names none. What versions to come have behind that is left out: it may be
// long, and no text that can be stored. So is baggage, which may hold anything.
func Extract(r *http.Request) context.Context {
	l := Context{r.Header.Get("Traceparent"), strings.Join(r.Header.Values("Tracestate"), ",")}
	trace, span, flags, ok := l.parts()
	if !ok {
		return r.Context()
	}
	l.Parent = "00-" + trace + "-" + span + "-" + flags
	if len(l.State) > 512 || strings.ContainsFunc(l.State, func(r rune) bool { return r < ' ' || r > '~' }) {
		l.State = ""
	}
	return context.WithValue(r.Context(), linkKey{}, l)
}

// FromContext is the place in a context.
func FromContext(ctx context.Context) Context {
	l, _ := ctx.Value(linkKey{}).(Context)
	return l
}

// below is a new place under l, or in a trace of its own.
func (l Context) below() Context {
	trace, _, flags, ok := l.parts()
	if !ok {
		trace, flags = random(16), "01" // sampled
	}
	return Context{"00-" + trace + "-" + random(8) + "-" + flags, l.State}
}

func random(n int) string {
	id := make([]byte, n)
	rand.Read(id) // it never fails
	return hex.EncodeToString(id)
}
