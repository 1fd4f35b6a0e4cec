package server

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/beckon-fleet/beckon/server/internal/trace"
)

// frame is what every answer has, errors and 304 included, and where a panic
// becomes a problem (PROTOCOL.md section 1).
func (s *Server) frame(next http.Handler) http.Handler {
	lowest, highest := strconv.Itoa(s.cfg.Protocol.Min), strconv.Itoa(s.cfg.Protocol.Max)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Cache-Control", "no-store, no-transform")
		h.Set("Vary", "Accept-Encoding")
		h.Set(api.HeaderProtocolMin, lowest)
		h.Set(api.HeaderProtocolMax, highest)
		h.Set(api.HeaderRequestID, newUUID())
		if r.ContentLength != 0 {
			// Also of a body that nobody reads: net/http reads it to its end before
			// it sends an answer.
			if err := http.NewResponseController(w).SetReadDeadline(time.Now().Add(rest.ReadTimeout)); err != nil {
				s.cfg.Log.Debug("read deadline not set", "err", err)
			}
		}
		defer func() {
			p := recover()
			if p == nil {
				return
			}
			if p == http.ErrAbortHandler {
				panic(p)
			}
			rest.WriteError(w, r, api.Errorf(api.Internal, "the server failed; its log says why").WithCause(fmt.Errorf("panic: %v\n%s", p, debug.Stack())))
		}()
		next.ServeHTTP(w, r)
	})
}

// newUUID names a request: a version 4 UUID.
func newUUID() string {
	var b [16]byte
	rand.Read(b[:]) // it never fails
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	text := hex.EncodeToString(b[:])
	return text[:8] + "-" + text[8:12] + "-" + text[12:16] + "-" + text[16:20] + "-" + text[20:]
}

// identify answers "who" before anything else is done, and on every request: a
// connection may be older than a revocation, and outlives its certificate.
func (s *Server) identify(grace time.Duration) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			caller, err := s.who(r, grace)
			if err == nil {
				caller, err = s.svc.Nodes.Authorize(r.Context(), caller)
			}
			if err != nil {
				rest.WriteError(w, r, err)
				return
			}
			caller.Address, _, _ = net.SplitHostPort(r.RemoteAddr) // "" where it has none
			next.ServeHTTP(w, r.WithContext(auth.WithCaller(r.Context(), caller)))
		})
	}
}

// approved keeps what is work from a node that no operator has approved yet.
func approved(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if caller := auth.CallerFrom(r.Context()); caller.AwaitingApproval {
			rest.WriteError(w, r, api.Errorf(api.AwaitingApproval, "node %s awaits approval; give an operator the code that its agent shows", caller.Node))
			return
		}
		next.ServeHTTP(w, r)
	})
}

// recognise is identify for a call that anybody may make: it names the caller
// where that can be told, also one who is about to renew. A signature that is no
// good is refused all the same: its agent signs anew.
func (s *Server) recognise(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if by, signed := r.Context().Value(signatureKey{}).(signature); signed && by.err != nil {
			rest.WriteError(w, r, by.err)
			return
		}
		if caller, err := s.who(r, api.RenewGrace); err == nil {
			r = r.WithContext(auth.WithCaller(r.Context(), caller))
		}
		next.ServeHTTP(w, r)
	})
}

// describe reads what the agent says of itself in headers. A call whose
// protocol is outside of the served range has no effect at all, unless it is
// one of the frozen ones (PROTOCOL.md section 1).
func (s *Server) describe(frozen bool) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			caller, err := described(auth.CallerFrom(r.Context()), r.Header)
			if err == nil && !frozen {
				err = s.speaks(caller)
			}
			if err != nil {
				rest.WriteError(w, r, err)
				return
			}
			next.ServeHTTP(w, r.WithContext(auth.WithCaller(r.Context(), caller)))
		})
	}
}

func described(c auth.Caller, h http.Header) (_ auth.Caller, err error) {
	c.Protocol = 1 // older agents than the header said nothing
	if text := h.Get(api.HeaderProtocol); text != "" {
		if c.Protocol, err = strconv.Atoi(text); err != nil || c.Protocol < 0 {
			return c, api.Errorf(api.Invalid, "%s must be a whole number, not %q", api.HeaderProtocol, text)
		}
	}
	c.Version = h.Get(api.HeaderAgentVersion)
	if len(c.Version) > 64 || strings.ContainsFunc(c.Version, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return c, api.Errorf(api.Invalid, "%s must be at most 64 printable ASCII characters", api.HeaderAgentVersion)
	}
	if text := h.Get(api.HeaderAgentSession); text != "" {
		c.Session, err = api.ParseAgentSession(text)
	}
	return c, err
}

// hold lets only one process speak for a node.
func (s *Server) hold(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := s.svc.Heartbeats.AcquireSession(r.Context()); err != nil {
			rest.WriteError(w, r, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (s *Server) speaks(c auth.Caller) error {
	served := s.cfg.Protocol
	if c.Protocol >= served.Min && c.Protocol <= served.Max {
		return nil
	}
	s.svc.Presence.RecordProtocolMismatch(c)
	upgrade, side := "control-plane", "server"
	if c.Protocol < served.Min {
		upgrade, side = "agent", "agent"
	}
	e := api.Errorf(api.UpgradeRequired, "protocol %d is not served: this server serves %d to %d; upgrade the %s",
		c.Protocol, served.Min, served.Max, side)
	e.VersionMismatch = &api.VersionMismatch{
		Reason: e.Detail, AgentVersion: c.Version, AgentProtocol: c.Protocol,
		SupportedMin: served.Min, SupportedMax: served.Max, Upgrade: upgrade,
	}
	return e
}

// admitOperator lets in who holds an operator token that is good for the call, and
// has the audit know what becomes of it.
func (s *Server) admitOperator(call api.EndpointInfo) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			operator, err := s.svc.Operators.Authenticate(r)
			ctx := auth.WithOperator(r.Context(), operator)
			r = r.WithContext(s.audited(ctx, r, call, audit.Action{ActorID: operator.ID, Actor: operator.Name}))
			if err == nil {
				err = operator.RequireScope(call.Scope)
			}
			if err != nil {
				rest.WriteError(w, r, err)
				return
			}
			r = r.WithContext(trace.Extract(r))
			if r.Method == http.MethodGet {
				while, end := s.whileGood(r)
				defer end()
				r = r.WithContext(while)
			}
			next.ServeHTTP(w, r)
		})
	}
}

// whileGood is the context of a request that ends soon after its operator token is good
// no more: who follows events or a log asks once, and hears for days.
func (s *Server) whileGood(r *http.Request) (ctx context.Context, end func()) {
	ctx, cancel := context.WithCancel(r.Context())
	r = r.WithContext(ctx)
	var watch sync.WaitGroup
	watch.Go(func() {
		tick := time.NewTicker(s.cfg.Intervals.Sweep)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if _, err := s.svc.Operators.Authenticate(r); errors.Is(err, api.OperatorTokenInvalid) {
				cancel()
			}
		}
	})
	return ctx, func() {
		cancel()
		watch.Wait()
	}
}

// membership has the audit know of a call by which machines come and go.
func (s *Server) membership(call api.EndpointInfo) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			next.ServeHTTP(w, r.WithContext(s.audited(r.Context(), r, call, audit.Action{ActorID: auth.CallerFrom(r.Context()).Node})))
		})
	}
}

// audited is the context of a request whose change, or refusal, is in the audit.
func (s *Server) audited(ctx context.Context, r *http.Request, call api.EndpointInfo, act audit.Action) context.Context {
	act.Address, _, _ = net.SplitHostPort(r.RemoteAddr) // "" where it has none
	act.Call = call.Method + " " + call.Path
	var targets []string
	for _, m := range inPath.FindAllStringSubmatch(call.Path, -1) {
		targets = append(targets, r.PathValue(m[1]))
	}
	act.Target = strings.Join(targets, " ")
	refusing := ctx
	ctx = rest.WithErrorObserver(ctx, func(e *api.Error) {
		if e.Code != api.ApprovalRequired { // a question back, with which many joins begin
			s.svc.Audit.RecordRejection(refusing, act, e)
		}
	})
	if call.Method == http.MethodGet {
		return ctx
	}
	return s.svc.Audit.WithAction(ctx, act)
}

// inPath finds the parameters of a path, as {node}.
var inPath = regexp.MustCompile(`\{(\w+)\}`)
