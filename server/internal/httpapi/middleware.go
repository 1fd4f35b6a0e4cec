package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"regexp"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"time"
	"uuid"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/beckon-fleet/beckon/server/internal/trace"
)

// CommonHeaders sets the headers that every response carries, including errors
// and 304s, and converts panics to 500 errors. See PROTOCOL.md, "Headers".
func (s *Server) CommonHeaders(next http.Handler) http.Handler {
	fixed := http.Header{}
	fixed.Set("Cache-Control", "no-store, no-transform")
	fixed.Set("Vary", "Accept-Encoding")
	fixed.Set(api.HeaderProtocolMin, strconv.Itoa(s.cfg.Protocol.Min))
	fixed.Set(api.HeaderProtocolMax, strconv.Itoa(s.cfg.Protocol.Max))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		maps.Copy(h, fixed) // sharing the slices is safe: they have no spare capacity, so Add copies them
		h.Set(api.HeaderRequestID, uuid.NewV4().String())
		if r.ContentLength != 0 {
			// Set the deadline even if no handler reads the body: net/http
			// drains it before sending the response.
			rest.ExtendReadDeadline(w)
			growStack()
		}
		defer func() {
			p := recover()
			if p == nil {
				return
			}
			if p == http.ErrAbortHandler {
				panic(p)
			}
			cause := fmt.Errorf("panic: %v\n%s", p, debug.Stack())
			rest.WriteError(w, r, api.Errorf(api.Internal, "internal server error; see the server log").WithCause(cause))
		}()
		next.ServeHTTP(w, r)
	})
}

// growStack grows the goroutine's stack to the 16 KiB that decoding a JSON body
// needs. HTTP/2 starts a goroutine for each request, and growing a stack is cheapest
// while it has few frames. Otherwise it would grow twice, deep in the call chain,
// which takes about 10% of a heartbeat's CPU time.
//
//go:noinline
func growStack() {
	var frame [8 << 10]byte
	runtime.KeepAlive(&frame)
}

// withContext returns middleware that replaces the request's context with the
// result of prepare, or rejects the request with its error. The local variables of
// prepare are not on the stack while the request is served, which matters for the
// event stream that each node holds open.
func withContext(prepare func(*http.Request) (context.Context, error)) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			ctx, err := prepare(r)
			if err != nil {
				rest.WriteError(w, r, err)
				return
			}
			next.ServeHTTP(w, r.WithContext(ctx))
		})
	}
}

// requireNode authenticates the calling node, accepting a certificate for up to
// grace after it expires. It checks every request, because a connection can
// outlast its certificate or the node's revocation.
func (s *Server) requireNode(grace time.Duration) func(http.Handler) http.Handler {
	return withContext(func(r *http.Request) (context.Context, error) {
		caller, err := s.authenticateNode(r, grace)
		// The rate limit comes first, so that it also applies to a revoked node.
		limiter, client := s.limiterFor(r, caller.Node)
		if err = cmp.Or(limiter.Throttle(r.Context(), client), err); err == nil {
			caller, err = s.svc.Nodes.Authorize(r.Context(), caller)
		}
		if err == nil {
			err = s.svc.Presence.Refresh(r.Context())
		}
		caller.Address, _, _ = net.SplitHostPort(r.RemoteAddr) // empty if not host:port
		return auth.WithCaller(r.Context(), caller), err
	})
}

// syncCaches reloads the keys if another server has rotated the CA. For a heartbeat,
// it checks once for changes by other servers, and all cache reads of the request
// share that check. Other requests check before each read, because they may block
// while the cached data changes.
func (s *Server) syncCaches(next http.Handler) http.Handler {
	if !s.store.Bus().MultiServer() {
		return next
	}
	return withContext(func(r *http.Request) (context.Context, error) {
		ctx := r.Context()
		if r.URL.Path == api.Heartbeat.Path {
			ctx = s.store.SyncCaches(ctx)
		}
		return ctx, s.authority.Refresh(ctx)
	})(next)
}

// requireApproved rejects nodes that an operator has not approved yet.
func requireApproved(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if caller := auth.CallerFrom(r.Context()); caller.AwaitingApproval {
			rest.WriteError(w, r, api.Errorf(api.AwaitingApproval,
				"node %s is awaiting approval; give an operator the approval code that the agent printed", caller.Node))
			return
		}
		next.ServeHTTP(w, r)
	})
}

// requireNodeKind rejects a node whose kind (machine or Kubernetes cluster) may not
// call the endpoint. It runs after [Server.requireNode].
func requireNodeKind(endpoint api.EndpointInfo) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		if endpoint.Public || endpoint.Callers == api.AnyNode {
			return next
		}
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if kind := auth.CallerFrom(r.Context()).Kind; !endpoint.Callers.Includes(kind) {
				rest.WriteError(w, r, api.Errorf(api.WrongNodeKind,
					"a node of kind %s cannot call %s %s", kind, endpoint.Method, endpoint.Path))
				return
			}
			next.ServeHTTP(w, r)
		})
	}
}

// optionalNodeAuth identifies the caller of a public endpoint if it can, including
// a node whose certificate has expired but is still renewable. An invalid
// signature is still an error, so that the agent signs the request again.
func (s *Server) optionalNodeAuth(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if sig, signed := r.Context().Value(signatureResultContextKey{}).(signatureResult); signed && sig.err != nil {
			rest.WriteError(w, r, sig.err)
			return
		}
		if caller, err := s.authenticateNode(r, api.RenewGrace); err == nil {
			r = r.WithContext(auth.WithCaller(r.Context(), caller))
		}
		next.ServeHTTP(w, r)
	})
}

// agentHeaders parses the agent's protocol, version and session headers into the
// [auth.Caller] in the request's context. Unless anyProtocol is set, it rejects an
// unsupported protocol version before the request has any effect. See PROTOCOL.md,
// "Version negotiation".
func (s *Server) agentHeaders(anyProtocol bool) func(http.Handler) http.Handler {
	return withContext(func(r *http.Request) (context.Context, error) {
		caller, err := parseAgentHeaders(auth.CallerFrom(r.Context()), r.Header)
		if err == nil && !anyProtocol {
			err = s.checkProtocol(caller)
		}
		return auth.WithCaller(r.Context(), caller), err
	})
}

func parseAgentHeaders(c auth.Caller, h http.Header) (_ auth.Caller, err error) {
	c.Protocol = 1 // default if the header is absent
	if text := h.Get(api.HeaderProtocol); text != "" {
		if c.Protocol, err = strconv.Atoi(text); err != nil || c.Protocol < 0 {
			return c, api.Errorf(api.Invalid, "%s must be a non-negative integer, got %q", api.HeaderProtocol, text)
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

// requireSession ensures that only one agent process acts as a node at a time.
func (s *Server) requireSession(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := s.svc.Heartbeats.AcquireSession(r.Context()); err != nil {
			rest.WriteError(w, r, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// checkProtocol returns [api.UpgradeRequired], and records the mismatch, if the
// server does not support the caller's protocol version.
func (s *Server) checkProtocol(c auth.Caller) error {
	supported := s.cfg.Protocol
	if c.Protocol >= supported.Min && c.Protocol <= supported.Max {
		return nil
	}
	s.svc.Presence.RecordProtocolMismatch(c)
	upgrade, side := "control-plane", "server"
	if c.Protocol < supported.Min {
		upgrade, side = "agent", "agent"
	}
	e := api.Errorf(api.UpgradeRequired, "protocol %d is not supported (server supports %d to %d); upgrade the %s",
		c.Protocol, supported.Min, supported.Max, side)
	e.VersionMismatch = &api.VersionMismatch{
		Reason: e.Detail, AgentVersion: c.Version, AgentProtocol: c.Protocol,
		SupportedMin: supported.Min, SupportedMax: supported.Max, Upgrade: upgrade,
	}
	return e
}

// requireOperator requires an operator token that may use the endpoint, and
// audits the request.
func (s *Server) requireOperator(endpoint api.EndpointInfo) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			revoked := s.svc.Operators.NextRevocation() // before authenticating, to miss no revocation
			operator, err := s.authenticateOperator(r)
			ctx := auth.WithOperator(r.Context(), operator)
			r = r.WithContext(s.withAudit(ctx, r, endpoint, audit.Action{ActorID: operator.ID, Actor: operator.Name}))
			if err == nil {
				err = operator.Authorize(endpoint)
			}
			if err == nil {
				err = s.authority.Refresh(r.Context())
			}
			if err == nil {
				err = s.svc.Presence.Refresh(r.Context()) // authority.Refresh has processed pending notifications
			}
			if err != nil {
				rest.WriteError(w, r, err)
				return
			}
			r = r.WithContext(trace.Extract(r))
			if r.Method == http.MethodGet {
				watchedCtx, stop := s.watchToken(r, revoked)
				defer stop()
				r = r.WithContext(watchedCtx)
			}
			next.ServeHTTP(w, r)
		})
	}
}

// watchToken returns a context that is canceled when the request's token or session
// is revoked, or soon after it expires. Otherwise an event or log stream could stay
// open for days on a single authentication. The caller must call stop.
func (s *Server) watchToken(r *http.Request, revoked <-chan struct{}) (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancel(r.Context())
	r = r.WithContext(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(s.cfg.TokenCheckInterval)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			case <-revoked:
				revoked = s.svc.Operators.NextRevocation()
			}
			if _, err := s.svc.Operators.Authenticate(r); errors.Is(err, api.OperatorTokenInvalid) {
				cancel()
			}
		}
	})
	return ctx, func() {
		cancel()
		wg.Wait()
	}
}

// auditJoinOrLeave audits requests to the join and leave endpoints.
func (s *Server) auditJoinOrLeave(endpoint api.EndpointInfo) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			action := audit.Action{ActorID: auth.CallerFrom(r.Context()).Node}
			next.ServeHTTP(w, r.WithContext(s.withAudit(r.Context(), r, endpoint, action)))
		})
	}
}

// withAudit returns a context that records the request's change, or its
// rejection, in the audit log.
func (s *Server) withAudit(
	ctx context.Context, r *http.Request, endpoint api.EndpointInfo, action audit.Action,
) context.Context {
	action.Address, _, _ = net.SplitHostPort(r.RemoteAddr) // empty if not host:port
	action.Operation = endpoint.Method + " " + endpoint.Path
	var targets []string
	for _, m := range pathParam.FindAllStringSubmatch(endpoint.Path, -1) {
		targets = append(targets, r.PathValue(m[1]))
	}
	action.Target = strings.Join(targets, " ")
	baseCtx := ctx
	ctx = rest.WithErrorObserver(ctx, func(e *api.Error) {
		switch {
		case e.Code == api.ApprovalRequired: // a normal first step of many joins
		case e.Code == api.NotFound && endpoint.Method == http.MethodGet: // how clients test for existence
		default:
			s.svc.Audit.RecordRejection(baseCtx, action, e)
		}
	})
	if endpoint.ReadOnly {
		return ctx
	}
	return s.svc.Audit.WithAction(ctx, action)
}

// pathParam matches a parameter in an endpoint's path, such as {node}.
var pathParam = regexp.MustCompile(`\{(\w+)\}`)
