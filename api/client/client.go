// Package client is an HTTP client for the endpoints defined in package api.
package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"reflect"
	"strconv"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// ErrNotModified is returned when the resource still matches the ETag sent in
// If-None-Match.
var ErrNotModified = errors.New("not modified")

// Client sends requests to one server.
type Client struct {
	Base   string // https://host:port
	HTTP   *http.Client
	Header http.Header // added to every request
}

// New returns a client for the server at the URL base. It does not follow
// redirects: the server never sends one, so a redirect must come from a proxy.
func New(base string, transport http.RoundTripper, header http.Header) *Client {
	return &Client{Base: base, Header: header, HTTP: &http.Client{
		Transport:     transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// maxOperatorResponse is the size limit in bytes for responses of the operator
// API. No response grows with the number of nodes, but a response can combine a
// full page of items with a summary, or describe both sides of a change to a large
// app.
const maxOperatorResponse = 4 * api.MaxBody

// Call sends req to e and returns the decoded response. The error is an
// [*api.Error] if the server rejected the request, an [*IntermediaryError] if
// something else responded, [ErrNotModified], or a network error.
func Call[Req, Res any](ctx context.Context, c *Client, e api.Endpoint[Req, Res], req Req) (result Res, err error) {
	r, err := newRequest(ctx, c, e, req)
	if err != nil {
		return result, err
	}
	resp, err := c.HTTP.Do(r)
	if err != nil {
		return result, err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusSwitchingProtocols { // reading a 101 body would ignore ctx
		return result, newIntermediaryError(resp, nil)
	}
	limit := api.MaxBody
	if e.Scope != "" { // only operator endpoints require a token scope
		limit = maxOperatorResponse
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, int64(limit)+1))
	if err != nil {
		return result, fmt.Errorf("read response: %w", err)
	}
	if len(body) > limit {
		return result, newIntermediaryError(resp, body)
	}
	err = decodeResponse(resp, body, &result)
	return result, err
}

// Upload sends size bytes from body to e and returns the decoded response. It
// closes body if it is an [io.Closer]. Errors are the same as for [Call].
func Upload[Res any](
	ctx context.Context, c *Client, e api.RawEndpoint, header http.Header, body io.Reader, size int64,
) (result Res, err error) {
	r, err := http.NewRequestWithContext(ctx, e.Method, c.Base+e.Path, body)
	if err != nil {
		return result, err
	}
	r.ContentLength = size
	for _, headers := range []http.Header{header, c.Header} {
		for name, values := range headers {
			r.Header[name] = values
		}
	}
	r.Header.Set("Content-Type", e.RequestContentType)
	resp, err := c.HTTP.Do(r)
	if err != nil {
		return result, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(io.LimitReader(resp.Body, api.MaxBody))
	if err != nil {
		return result, fmt.Errorf("read response: %w", err)
	}
	err = decodeResponse(resp, data, &result)
	return result, err
}

// Put is like [Upload] for a body that is in memory. params must have the same type
// as e.Params.
func Put[Res any](ctx context.Context, c *Client, e api.RawEndpoint, params any, data []byte) (Res, error) {
	var header http.Header
	e.Path, header = e.Encode(params)
	return Upload[Res](ctx, c, e, header, bytes.NewReader(data), int64(len(data)))
}

func newRequest[Req, Res any](
	ctx context.Context, c *Client, e api.Endpoint[Req, Res], req Req,
) (*http.Request, error) {
	target, header := e.Encode(req)
	for name, values := range c.Header {
		header[name] = values
	}
	var body io.Reader
	if e.HasBody() {
		data, err := json.Marshal(req)
		if err != nil {
			return nil, err
		}
		body = bytes.NewReader(data)
		header.Set("Content-Type", "application/json")
	}
	header.Set("Accept", "application/json")
	r, err := http.NewRequestWithContext(ctx, e.Method, c.Base+target, body)
	if err != nil {
		return nil, err
	}
	r.Header = header
	return r, nil
}

// decodeResponse decodes a successful response into result. Only well-formed
// JSON is attributed to the server: an HTML page or truncated document is an
// intermediary error even with status 200.
func decodeResponse(resp *http.Response, body []byte, result any) error {
	status := resp.StatusCode
	switch {
	case status == http.StatusNotModified && resp.Header.Get(api.HeaderProtocolMax) != "":
		return ErrNotModified
	case status == http.StatusOK, status == http.StatusCreated, status == http.StatusAccepted:
		if contentType(resp) == "application/json" && !isNull(body) && json.Unmarshal(body, result) == nil {
			if t, ok := result.(interface{ SetETag(string) }); ok {
				t.SetETag(resp.Header.Get("ETag"))
			}
			return nil
		}
		reflect.ValueOf(result).Elem().SetZero() // discard partially decoded data
		return newIntermediaryError(resp, body)
	}
	return ResponseError(resp, body)
}

// isNull reports whether body is JSON null, which would decode into any type
// without error.
func isNull(body []byte) bool { return string(bytes.TrimSpace(body)) == "null" }

// ResponseError converts an unsuccessful response to an [*api.Error] if it is a
// well-formed problem document, and to an [*IntermediaryError] otherwise.
func ResponseError(resp *http.Response, body []byte) error {
	problem := new(api.Error)
	if resp.StatusCode >= 400 && contentType(resp) == "application/problem+json" &&
		json.Unmarshal(body, problem) == nil && problem.Code != "" && problem.Status == resp.StatusCode {
		problem.RetryAfter = retryAfter(resp)
		return problem
	}
	return newIntermediaryError(resp, body)
}

func contentType(resp *http.Response) string {
	mediaType, _, err := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if err != nil {
		return ""
	}
	return mediaType
}

// maxRetryAfter caps Retry-After to prevent overflow in backoff calculations.
// Callers apply their own, stricter limit.
const maxRetryAfter = 24 * time.Hour

// retryAfter returns the Retry-After delay, or 0 if there is none. It ignores
// the HTTP-date form, which the server never sends.
func retryAfter(resp *http.Response) time.Duration {
	seconds, err := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 32)
	if err != nil {
		return 0
	}
	return min(time.Duration(seconds)*time.Second, maxRetryAfter)
}
