// Package rest binds service methods to HTTP endpoints. It decodes and
// validates requests, and encodes responses and errors.
package rest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/go-chi/chi/v5"
)

// defaultRetryAfter is the Retry-After value for errors that do not set one.
const defaultRetryAfter = 5 * time.Second

// Router routes the requests of one API (agent or operator).
type Router struct {
	chi.Router
	strict      bool
	idempotency *idempotency.Service // nil if Idempotency-Key is ignored
	callerID    func(*http.Request) string
	guard       Guard    // nil if the endpoints need no guard
	admit       Admitter // nil if requests are not limited
}

// Admitter waits until a request may run. It returns a request context that holds one
// of the concurrency slots of an [admission.Limiter], or an error if the request is
// rejected because the server is overloaded.
type Admitter func(*http.Request) (context.Context, error)

// WithAdmission returns a router whose JSON endpoints run only after admit returns
// successfully. A request takes its slot after its body has been read and releases it
// before the response is written, so a slow client does not occupy a slot. [BindRaw]
// endpoints are exempt.
func (r *Router) WithAdmission(admit Admitter) *Router {
	next := *r
	next.admit = admit
	return &next
}

// Guard returns the middleware that authorizes requests to an endpoint.
type Guard func(api.EndpointInfo) func(http.Handler) http.Handler

// WithIdempotency returns a router whose endpoints execute requests with the
// same Idempotency-Key only once. Keys are scoped to the client that callerID
// identifies.
func (r *Router) WithIdempotency(service *idempotency.Service, callerID func(*http.Request) string) *Router {
	return &Router{r.Router, r.strict, service, callerID, r.guard, r.admit}
}

// NewRouter returns a router that reports 404 and 405 as problem details (RFC
// 9457), because clients attribute plain-text errors to an intermediary. A
// strict router rejects unknown JSON fields and query parameters.
func NewRouter(strict bool, middleware ...func(http.Handler) http.Handler) *Router {
	r := chi.NewRouter()
	r.Use(middleware...)
	r.NotFound(func(w http.ResponseWriter, r *http.Request) {
		WriteError(w, r, api.Errorf(api.NotFound, "no endpoint at %s", r.URL.Path))
	})
	r.MethodNotAllowed(func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("Allow", allowedMethods(r, cmp.Or(req.URL.RawPath, req.URL.Path)))
		WriteError(w, req, api.Errorf(api.MethodNotAllowed, "%s does not support method %s", req.URL.Path, req.Method))
	})
	return &Router{Router: r, strict: strict}
}

// allowedMethods returns the value of the Allow header for path.
func allowedMethods(r chi.Routes, path string) string {
	methods := []string{
		http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete,
	}
	return strings.Join(slices.DeleteFunc(methods, func(method string) bool {
		return !r.Match(chi.NewRouteContext(), method, path)
	}), ", ")
}

// Group calls register with a router that applies middleware to its endpoints.
func (r *Router) Group(register func(*Router), middleware ...func(http.Handler) http.Handler) {
	r.Router.Group(func(inner chi.Router) {
		inner.Use(middleware...)
		register(&Router{inner, r.strict, r.idempotency, r.callerID, r.guard, r.admit})
	})
}

// Guarded calls register with a router that applies guard to its endpoints.
func (r *Router) Guarded(guard Guard, register func(*Router)) {
	register(&Router{r.Router, r.strict, r.idempotency, r.callerID, guard, r.admit})
}

// handle registers handler for endpoint, behind the guard if there is one.
func (r *Router) handle(endpoint api.EndpointInfo, handler http.HandlerFunc) {
	if r.guard == nil {
		r.MethodFunc(endpoint.Method, endpoint.Path, handler)
		return
	}
	r.Method(endpoint.Method, endpoint.Path, r.guard(endpoint)(handler))
}

// Bind serves the JSON endpoint e with handler. It panics if e has a parameter
// of an unsupported type.
func Bind[Req, Res any](
	r *Router, e api.Endpoint[Req, Res], handler func(context.Context, Req) (Res, error), options ...Option[Req, Res],
) {
	e.CheckParams()
	b := binding[Req, Res]{
		router: r, endpoint: e, handler: handler, hasParams: hasParams[Req](),
		decoder: api.NewRequestDecoder(reflect.TypeFor[Req](), r.strict), queryParams: e.QueryParams(),
	}
	for _, o := range options {
		o(&b)
	}
	r.handle(e.Describe(), b.serve)
}

// Option configures an endpoint in [Bind].
type Option[Req, Res any] func(*binding[Req, Res])

// WithContentType sends requests that accept contentType to handler, which must
// either write the response or return an error without writing anything. It must
// not hold the admission slot while it writes; see [admission.Pause].
func WithContentType[Req, Res any](
	contentType string, handler func(http.ResponseWriter, *http.Request, Req) error,
) Option[Req, Res] {
	return func(b *binding[Req, Res]) {
		b.contentTypeHandlers = append(b.contentTypeHandlers, contentTypeHandler[Req]{contentType, handler})
	}
}

// WithReplay is for endpoints whose response contains a secret, which is never
// stored. When an idempotent request is replayed, reissue builds a complete
// response from the stored first response, which lacks the secret.
func WithReplay[Req, Res any](reissue func(ctx context.Context, first Res) (Res, error)) Option[Req, Res] {
	return func(b *binding[Req, Res]) { b.reissue = reissue }
}

// binding connects an endpoint to its handler.
type binding[Req, Res any] struct {
	router              *Router
	endpoint            api.Endpoint[Req, Res]
	handler             func(context.Context, Req) (Res, error)
	decoder             api.RequestDecoder
	queryParams         []string
	hasParams           bool
	paginated           bool
	isValidSortKey      func(string) bool // see WithSortKeyAsCursor; may be nil
	contentTypeHandlers []contentTypeHandler[Req]
	reissue             func(context.Context, Res) (Res, error)
}

type contentTypeHandler[Req any] struct {
	contentType string
	handler     func(http.ResponseWriter, *http.Request, Req) error
}

func (b *binding[Req, Res]) serve(w http.ResponseWriter, r *http.Request) {
	ctx, body, err := b.readAndAdmit(w, r)
	if err != nil {
		WriteError(w, r, err)
		return
	}
	defer admission.ReleaseSlot(ctx)
	req, err := b.decodeRequest(r, body)
	if err != nil {
		admission.ReleaseSlot(ctx)
		WriteError(w, r, err)
		return
	}
	for _, h := range b.contentTypeHandlers {
		if strings.Contains(r.Header.Get("Accept"), h.contentType) {
			if err := h.handler(w, r.WithContext(ctx), req); err != nil {
				admission.ReleaseSlot(ctx)
				WriteError(w, r, err)
			}
			return
		}
	}
	key := r.Header.Get(api.HeaderIdempotencyKey)
	if key != "" && b.router.idempotency != nil && r.Method != http.MethodGet {
		b.serveIdempotent(w, r.WithContext(ctx), key, req, body)
		return
	}
	res, err := b.handler(ctx, req)
	admission.ReleaseSlot(ctx)
	if err != nil {
		WriteError(w, r, err)
		return
	}
	WriteResponse(w, r, cmp.Or(b.endpoint.Status, http.StatusOK), res)
}

// readAndAdmit reads the decompressed body, if the endpoint has one, and then
// waits for an admission slot.
func (b *binding[Req, Res]) readAndAdmit(
	w http.ResponseWriter, r *http.Request,
) (ctx context.Context, body []byte, err error) {
	if b.endpoint.HasBody() {
		body, err = readBody(w, r)
	}
	if err != nil || b.router.admit == nil {
		return r.Context(), body, err
	}
	ctx, err = b.router.admit(r)
	return ctx, body, err
}

// BindRaw serves e with handler, which must either write the response or return
// an error without writing anything.
func BindRaw(r *Router, e api.RawEndpoint, handler func(http.ResponseWriter, *http.Request) error) {
	known := e.QueryParams()
	r.handle(e.Describe(), func(w http.ResponseWriter, req *http.Request) {
		_, err := parseQuery(req, r.strict, known)
		if err == nil {
			err = handler(w, req)
		}
		if err != nil {
			WriteError(w, req, err)
		}
	})
}

// WriteResponse writes res as JSON. Optional methods of res refine the
// response: HTTPStatus overrides status, Location sets that header, and ETag
// enables 304 Not Modified, which long polling relies on.
func WriteResponse(w http.ResponseWriter, r *http.Request, status int, res any) {
	status = statusOf(status, res)
	setResponseHeaders(w, r, status, res)
	if t, ok := res.(interface{ ETag() string }); ok {
		w.Header().Set("ETag", t.ETag())
		if etagMatches(r.Header.Get("If-None-Match"), t.ETag()) {
			status = http.StatusNotModified
		}
	}
	writeJSON(w, status, "application/json", res)
}

// etagMatches reports whether an If-None-Match header matches etag. It uses weak
// comparison (RFC 9110, section 13.1.2), because compressing proxies weaken tags.
func etagMatches(header, etag string) bool {
	for tag := range strings.SplitSeq(header, ",") {
		if tag = strings.TrimSpace(tag); tag == "*" || strings.TrimPrefix(tag, "W/") == etag {
			return true
		}
	}
	return false
}

func statusOf(status int, res any) int {
	if s, ok := res.(interface{ HTTPStatus() int }); ok {
		return s.HTTPStatus()
	}
	return status
}

func setResponseHeaders(w http.ResponseWriter, r *http.Request, status int, res any) {
	if l, ok := res.(interface{ Location() string }); ok && status != http.StatusOK {
		w.Header().Set("Location", l.Location())
	}
	waited, ok := res.(interface{ Waited() bool })
	if wait := new(api.Wait); ok && waited.Waited() && wait.UnmarshalText([]byte(r.Header.Get("Prefer"))) == nil {
		w.Header().Set("Preference-Applied", "wait="+strconv.Itoa(int(*wait)))
	}
}

type errorObserverKey struct{}

// WithErrorObserver returns a request context for which [WriteError] calls
// observe before it sends the response.
func WithErrorObserver(ctx context.Context, observe func(*api.Error)) context.Context {
	return context.WithValue(ctx, errorObserverKey{}, observe)
}

// WriteError writes err as problem details (RFC 9457). It logs the cause of a
// 5xx error, unless the cause is that the client disconnected.
func WriteError(w http.ResponseWriter, r *http.Request, err error) {
	e := *api.AsError(err)
	if id := w.Header().Get(api.HeaderRequestID); id != "" {
		e.Instance = "urn:uuid:" + id
	}
	disconnected := r.Context().Err() != nil && errors.Is(e.Unwrap(), context.Canceled)
	if e.Code.Status() >= http.StatusInternalServerError && e.Unwrap() != nil && !disconnected {
		slog.ErrorContext(r.Context(), "request failed",
			"method", r.Method, "path", r.URL.Path, "code", e.Code, "err", e.Unwrap())
	}
	if observe, ok := r.Context().Value(errorObserverKey{}).(func(*api.Error)); ok {
		observe(&e)
	}
	switch e.Code.Status() {
	case http.StatusUnauthorized:
		w.Header().Set("WWW-Authenticate", authChallenge(e.Code))
	case http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusInsufficientStorage:
		if e.Code == api.NoEligibleNode { // an operator has to act first
			break
		}
		w.Header().Set("Retry-After", strconv.Itoa(int(cmp.Or(e.RetryAfter, defaultRetryAfter).Seconds())))
	case http.StatusUnsupportedMediaType:
		w.Header().Set("Accept-Encoding", "gzip")
	}
	if e.VersionMismatch != nil && r.ProtoMajor == 1 { // HTTP/2 forbids both headers
		w.Header().Set("Upgrade", "beckon/"+strconv.Itoa(e.SupportedMax))
		w.Header().Set("Connection", "Upgrade")
	}
	writeJSON(w, e.Code.Status(), "application/problem+json", &e)
}

// authChallenge returns the WWW-Authenticate header for a 401 error code.
func authChallenge(c api.Code) string {
	if c == api.OperatorTokenMissing || c == api.OperatorTokenInvalid {
		return `Bearer realm="beckon"`
	}
	return `Beckon realm="agent", error="` + string(c) + `"`
}

func writeJSON(w http.ResponseWriter, status int, contentType string, v any) {
	extendWriteDeadline(w)
	if status == http.StatusNotModified {
		w.WriteHeader(status)
		return
	}
	body, err := json.Marshal(v)
	if err != nil {
		slog.Error("failed to encode response", "err", err)
		status, contentType = http.StatusInternalServerError, "application/problem+json"
		body = []byte(`{"code":"internal","status":500}`)
	}
	w.Header().Set("Content-Type", contentType)
	w.WriteHeader(status)
	w.Write(append(body, '\n')) // fails only if the client disconnected
}
