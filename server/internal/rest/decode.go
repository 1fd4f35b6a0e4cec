package rest

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"io"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/beckon-fleet/beckon/api"
)

// decodeRequest decodes and validates r, whose body has been read.
func (b *binding[Req, Res]) decodeRequest(r *http.Request, body []byte) (req Req, err error) {
	if b.endpoint.HasBody() {
		if b.endpoint.RequiresBody() && len(bytes.TrimSpace(body)) == 0 {
			return req, api.Errorf(api.Invalid, "request body is required; send a JSON object")
		}
		if err := b.decoder.Decode(body, &req); err != nil {
			return req, err
		}
	}
	query, err := parseQuery(r, b.router.strict, b.queryParams)
	if err != nil {
		return req, err
	}
	if b.paginated {
		if err := b.resolvePageParams(query); err != nil {
			return req, err
		}
	}
	if b.hasParams {
		if err := decodeParams(r, query, &req); err != nil {
			return req, err
		}
	}
	if v, ok := any(&req).(interface{ Validate() error }); ok {
		err = v.Validate()
	}
	return req, err
}

// parseQuery parses r's query string. It rejects a known parameter that is
// repeated and, if strict is set, any unknown parameter.
func parseQuery(r *http.Request, strict bool, known []string) (url.Values, error) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, api.Errorf(api.Invalid, "malformed query string: %v", err)
	}
	for name, values := range query {
		switch isKnown := slices.Contains(known, name); {
		case !isKnown && strict:
			return nil, api.Errorf(api.Invalid, "unknown query parameter %q (valid: %s)",
				name, cmp.Or(strings.Join(known, ", "), "none"))
		case isKnown && len(values) > 1:
			return nil, api.Errorf(api.Invalid, "duplicate query parameter %q", name)
		}
	}
	return query, nil
}

// DecodeParams fills the path, query and header fields of the struct that req
// points to. It is for [BindRaw] handlers, and returns [api.Invalid] if a
// parameter is malformed.
func DecodeParams(r *http.Request, req any) error { return decodeParams(r, r.URL.Query(), req) }

func decodeParams(r *http.Request, query url.Values, req any) error {
	return api.Decode(req, func(location, name string) (value string, err error) {
		switch {
		case location == "query":
			value = query.Get(name)
		case location == "header":
			value = r.Header.Get(name)
		case r.URL.RawPath == "":
			value = r.PathValue(name)
		default: // chi matched the escaped path
			value, err = url.PathUnescape(r.PathValue(name))
		}
		if err == nil && !isStorable(value) {
			err = errors.New("contains invalid UTF-8 or a NUL character")
		}
		return value, err
	})
}

// hasParams reports whether Req has any path, query or header fields.
func hasParams[Req any]() (found bool) {
	err := api.Decode(new(Req), func(_, _ string) (string, error) {
		found = true
		return "", nil
	})
	return found || err != nil
}

// isStorable reports whether every supported database can store s. PostgreSQL
// rejects NUL and invalid UTF-8.
func isStorable(s string) bool { return utf8.ValidString(s) && strings.IndexByte(s, 0) < 0 }

// maxPreallocation limits the memory that a Content-Length header alone can claim.
const maxPreallocation = 16 << 10

// readBody reads and decompresses the request body. [api.MaxBody] limits its
// size both before and after decompression. Middleware must have called
// [ExtendReadDeadline].
func readBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	var body io.Reader = http.MaxBytesReader(w, r.Body, api.MaxBody)
	switch encoding := r.Header.Get("Content-Encoding"); strings.ToLower(encoding) {
	case "", "identity":
	case "gzip":
		decompressed, err := gzip.NewReader(body)
		if err != nil {
			return nil, api.Errorf(api.Invalid, "request body is not valid gzip").WithCause(err)
		}
		body = decompressed
	default:
		return nil, api.Errorf(api.EncodingUnsupported, "unsupported Content-Encoding %q; use gzip or none", encoding)
	}
	var buf bytes.Buffer
	buf.Grow(int(min(max(r.ContentLength, 0), maxPreallocation)) + bytes.MinRead)
	_, err := buf.ReadFrom(io.LimitReader(body, api.MaxBody+1))
	data := buf.Bytes()
	_, tooLarge := errors.AsType[*http.MaxBytesError](err)
	switch {
	case tooLarge || len(data) > api.MaxBody:
		return nil, api.Errorf(api.TooLarge, "request body exceeds %d bytes", api.MaxBody)
	case err != nil:
		return nil, api.Errorf(api.Invalid, "failed to read the request body").WithCause(err)
	}
	// Clear the deadline, or it would cancel a handler that waits for a result.
	// In HTTP/2, it affects only the body.
	if r.ProtoMajor == 1 {
		setReadDeadline(w, time.Time{})
	}
	return data, nil
}

// DecodeAgentJSON decodes body into the struct that req points to, as a
// non-strict [Router] would. It is for middleware that must inspect a body.
func DecodeAgentJSON(body []byte, req any) error {
	return api.NewRequestDecoder(reflect.TypeOf(req), false).Decode(body, req)
}
