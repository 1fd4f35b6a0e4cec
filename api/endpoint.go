package api

import (
	"crypto/sha256"
	"encoding"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// An Endpoint describes a JSON API operation. The server registers its handler
// and clients build their requests from the same value.
type Endpoint[Req, Res any] struct {
	Method                string
	Path                  string   // "{id}" is filled from the field of Req tagged `path:"id"`
	Status                int      // success status (default: 200)
	AltStatuses           []int    // other statuses that Res.HTTPStatus may return
	AltContentTypes       []string // response types available besides JSON
	Scope                 Scope    // required operator token scope
	AllowAppLimitedTokens bool     // accepts app-limited tokens; the handler enforces the limit
	Public                bool     // requires no credentials
	ReadOnly              bool     // changes nothing; implied by GET
	ReplacesState         bool     // overwrites stored values; implied by PUT
	AnyProtocol           bool     // exempt from protocol version negotiation
	AllowUnapproved       bool     // available to nodes awaiting approval
	Callers               Callers  // kinds of nodes that may call an agent endpoint
	Errors                []Code   // endpoint-specific codes; see [EndpointInfo.Codes]
}

// A RawEndpoint describes an operation whose request or response body is not
// JSON, such as a stream or a file.
type RawEndpoint struct {
	Method                string
	Path                  string
	Status                int      // success status (default: 200)
	AltStatuses           []int    // other success statuses
	Params                any      // zero value of the parameter struct, or nil
	RequestContentType    string   // empty if the request has no body
	ContentType           string   // default type of a successful response
	AltContentTypes       []string // other available response types
	Response              any      // zero value of the response type, if it is JSON
	Ranges                bool     // supports range and conditional requests (RFC 9110)
	Scope                 Scope    // required operator token scope
	AllowAppLimitedTokens bool     // accepts app-limited tokens; the handler enforces the limit
	Public                bool     // requires no credentials
	AllowUnapproved       bool     // available to nodes awaiting approval
	Callers               Callers  // kinds of nodes that may call an agent endpoint
	Errors                []Code   // endpoint-specific codes; see [EndpointInfo.Codes]
}

// Callers specifies which kinds of nodes may call an agent endpoint that is not
// public. See PROTOCOL.md, "Kubernetes clusters".
type Callers int

// Values of [Callers]. By default, an endpoint is closed to Kubernetes clusters.
const (
	MachinesOnly Callers = iota
	ClustersOnly
	AnyNode
)

// Includes reports whether a node of the given kind is one of the callers.
func (c Callers) Includes(kind NodeKind) bool {
	return c == AnyNode || c == MachinesOnly && kind == NodeKindMachine ||
		c == ClustersOnly && kind == NodeKindKubernetes
}

// HasBody reports whether requests to e have a body.
func (e Endpoint[Req, Res]) HasBody() bool {
	return e.Method != http.MethodGet && e.Method != http.MethodDelete
}

// RequiresBody reports whether an empty body is an error. Most endpoints treat it
// as {}. Endpoints that replace stored values do not, because a body omitted by
// mistake would erase them.
func (e Endpoint[Req, Res]) RequiresBody() bool {
	return e.Method == http.MethodPut || e.ReplacesState
}

// PageRequest holds the pagination parameters embedded in every list request.
type PageRequest struct {
	// Page size. Default: 50. Must be positive if set; values above 200 count as
	// 200.
	Limit int `query:"limit" json:"-"`
	// Opaque cursor from the next field of the previous page.
	// A malformed cursor, or one from another list, is rejected.
	After string `query:"after" json:"-"`
}

// Page is one page of a list. It may hold fewer items than the limit even when
// more follow.
type Page[T any] struct {
	Items []T `json:"items"`
	// Cursor to pass as the after parameter. Omitted on the last page.
	Next string `json:"next,omitempty"`
}

// PageLimit returns the requested page size, defaulting to 50 and capped at
// [MaxPage].
func (r PageRequest) PageLimit() int {
	if r.Limit <= 0 {
		return 50
	}
	return min(r.Limit, MaxPage)
}

// WriteOptions holds the headers common to operator requests that change state.
type WriteOptions struct {
	// Client-chosen key that makes the request safe to retry. It is scoped to
	// the operator token and endpoint for 24 hours. An identical retry gets the
	// original response with "Idempotent-Replayed: true". A different request
	// fails with idempotency_key_reused and a concurrent one with
	// idempotency_key_in_use. After a server crash, or if a retry reaches another
	// server while the original request is still waiting for completion, the
	// retry gets the response as it was when the change was committed. Requests
	// that fail without a change do not consume the key.
	IdempotencyKey string `header:"Idempotency-Key" json:"-" limit:"..255"`
	// Seconds to wait for completion, in the form wait=30 (RFC 7240). Values
	// above 60 are treated as 60. Default: do not wait.
	Wait Wait `header:"Prefer" json:"-"`
}

// Wait is the number of seconds a client is willing to wait for an operation to
// finish. It is sent as "Prefer: wait=30" (RFC 7240).
type Wait int

// MaxWait is the longest allowed [Wait]. Proxies tend to close connections that
// are idle for longer.
const MaxWait Wait = 60

// Duration converts w to a [time.Duration].
func (w Wait) Duration() time.Duration { return time.Duration(w) * time.Second }

// MarshalText formats w as a Prefer header value.
func (w Wait) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "wait=%d", w), nil }

// UnmarshalText parses a Prefer header value, capping the wait at [MaxWait]. It
// ignores other preferences.
func (w *Wait) UnmarshalText(text []byte) error {
	for preference := range strings.SplitSeq(string(text), ",") {
		value, ok := strings.CutPrefix(strings.TrimSpace(preference), "wait=")
		if !ok {
			continue
		}
		seconds, err := strconv.ParseUint(value, 10, 31)
		if err != nil {
			return fmt.Errorf("parse wait: %w", err)
		}
		*w = min(Wait(seconds), MaxWait)
	}
	return nil
}

// Encode returns the request target (path and query) and headers for req.
func (e Endpoint[Req, Res]) Encode(req Req) (target string, header http.Header) {
	return encodeParams(e.Path, reflect.ValueOf(&req).Elem())
}

// Encode is like [Endpoint.Encode]. params must have the same type as r.Params.
func (r RawEndpoint) Encode(params any) (target string, header http.Header) {
	return encodeParams(r.Path, reflect.ValueOf(params))
}

func encodeParams(path string, req reflect.Value) (target string, header http.Header) {
	query, header := url.Values{}, http.Header{}
	eachParam(req, func(in, name string, field reflect.Value) error {
		switch {
		case in == "path":
			path = strings.Replace(path, "{"+name+"}", url.PathEscape(formatParam(field)), 1)
		case field.IsZero(): // zero values are omitted
		case in == "query":
			query.Set(name, formatParam(field))
		case in == "header":
			header.Set(name, formatParam(field))
		}
		return nil
	})
	if len(query) > 0 {
		path += "?" + query.Encode()
	}
	return path, header
}

// Decode populates the parameter fields of req. It calls get with each
// parameter's location ("path", "query" or "header") and name, and returns an
// [Invalid] error for a malformed value.
func Decode(req any, get func(in, name string) (string, error)) error {
	return eachParam(reflect.ValueOf(req).Elem(), func(in, name string, field reflect.Value) error {
		s, err := get(in, name)
		if err != nil || s != "" && parseParam(field, s) != nil {
			return Errorf(Invalid, "the %s parameter %q is malformed", in, name)
		}
		return nil
	})
}

// CheckParams panics if a parameter of e has an unsupported type, so that the
// mistake surfaces at startup rather than on the first request.
func (e Endpoint[Req, Res]) CheckParams() {
	eachParam(reflect.New(reflect.TypeFor[Req]()).Elem(), func(in, name string, field reflect.Value) error {
		if _, ok := field.Addr().Interface().(encoding.TextUnmarshaler); ok {
			return nil
		}
		switch field.Kind() {
		case reflect.String, reflect.Bool, reflect.Int, reflect.Int64:
			return nil
		}
		panic(fmt.Sprintf("api: %s %s: %s parameter %q has unsupported type %s",
			e.Method, e.Path, in, name, field.Type()))
	})
}

// eachParam calls visit for each parameter field of the struct v, including
// those of embedded structs.
func eachParam(v reflect.Value, visit func(in, name string, field reflect.Value) error) error {
	for i := range v.NumField() {
		field, decl := v.Field(i), v.Type().Field(i)
		if decl.Anonymous && field.Kind() == reflect.Struct {
			if err := eachParam(field, visit); err != nil {
				return err
			}
			continue
		}
		for _, in := range [...]string{"path", "query", "header"} {
			name, ok := decl.Tag.Lookup(in)
			if !ok {
				continue
			}
			if err := visit(in, name, field); err != nil {
				return err
			}
		}
	}
	return nil
}

func formatParam(field reflect.Value) string {
	if m, ok := field.Interface().(encoding.TextMarshaler); ok {
		text, err := m.MarshalText()
		if err != nil {
			return "" // the server will report the missing parameter
		}
		return string(text)
	}
	return fmt.Sprint(field.Interface())
}

func parseParam(field reflect.Value, s string) error {
	if u, ok := field.Addr().Interface().(encoding.TextUnmarshaler); ok {
		return u.UnmarshalText([]byte(s))
	}
	switch field.Kind() {
	case reflect.Bool:
		b, err := strconv.ParseBool(s)
		field.SetBool(b)
		return err
	case reflect.Int, reflect.Int64:
		n, err := strconv.ParseInt(s, 10, field.Type().Bits())
		field.SetInt(n)
		return err
	}
	field.SetString(s)
	return nil
}

// etag returns a strong ETag for the JSON encoding of v.
func etag(v any) string {
	data, err := json.Marshal(v)
	if err != nil {
		return "" // unreachable: all API types can be marshaled
	}
	sum := sha256.Sum256(data)
	return fmt.Sprintf(`"%x"`, sum[:8])
}

// QueryParams returns the names of e's query parameters.
func (e Endpoint[Req, Res]) QueryParams() []string { return queryParams(reflect.TypeFor[Req]()) }

// QueryParams returns the names of r's query parameters.
func (r RawEndpoint) QueryParams() []string {
	if r.Params == nil {
		return nil
	}
	return queryParams(reflect.TypeOf(r.Params))
}

func queryParams(t reflect.Type) (names []string) {
	eachParam(reflect.New(t).Elem(), func(in, name string, _ reflect.Value) error {
		if in == "query" {
			names = append(names, name)
		}
		return nil
	})
	return names
}

// oneOf returns an error unless value is empty or one of the allowed values.
func oneOf[S ~string](name string, value S, allowed ...S) error {
	if value == "" || slices.Contains(allowed, value) {
		return nil
	}
	names := make([]string, len(allowed))
	for i, v := range allowed {
		names[i] = string(v)
	}
	return Errorf(Invalid, "%s must be one of %s, not %q", name, strings.Join(names, ", "), value)
}
