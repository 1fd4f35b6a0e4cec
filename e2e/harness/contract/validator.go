package contract

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"

	"github.com/getkin/kin-openapi/openapi3filter"
)

// validator is the transport returned by [Contract.Wrap].
type validator struct {
	*Contract
	next http.RoundTripper
}

// RoundTrip implements [http.RoundTripper]. It buffers the response body unless
// it is an event stream.
func (v *validator) RoundTrip(r *http.Request) (*http.Response, error) {
	r, reqBody, err := bufferBody(r)
	if err != nil {
		return nil, err
	}
	res, err := v.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	contentType, _, _ := mime.ParseMediaType(res.Header.Get("Content-Type")) // validate reports a missing type
	var respBody []byte
	if contentType != "text/event-stream" {
		var readErr error
		respBody, readErr = io.ReadAll(res.Body)
		res.Body.Close()
		res.Body = io.NopCloser(io.MultiReader(bytes.NewReader(respBody), errReader{readErr}))
		if readErr != nil {
			return res, nil // a truncated response is not a violation
		}
	}
	if err := v.validate(r, reqBody, res, contentType, respBody); err != nil {
		v.t.Errorf("%s %s (status %d) violates the OpenAPI document: %v",
			r.Method, r.URL.RequestURI(), res.StatusCode, err)
	}
	return res, nil
}

// bufferBody reads r's body and returns it with an equivalent unread request.
func bufferBody(r *http.Request) (*http.Request, []byte, error) {
	if r.Body == nil || r.Body == http.NoBody {
		return r, nil, nil
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, nil, err
	}
	r.Body.Close()
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(bytes.NewReader(body))
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
	return r, body, nil
}

// errReader returns err from every read, or io.EOF if err is nil.
type errReader struct{ err error }

func (r errReader) Read([]byte) (int, error) {
	if r.err == nil {
		return 0, io.EOF
	}
	return 0, r.err
}

func (v *validator) validate(
	r *http.Request, reqBody []byte, res *http.Response, contentType string, respBody []byte,
) error {
	route, params, err := v.router(r).FindRoute(r)
	if err != nil {
		return fmt.Errorf("find route: %w", err)
	}
	spec := route.Operation.Responses.Status(res.StatusCode)
	if spec == nil {
		return errors.New("operation has no such status")
	}
	if len(respBody) > 0 && len(spec.Value.Content) == 0 {
		return errors.New("response must not have a body")
	}
	stream := contentType == "text/event-stream"
	if stream && spec.Value.Content.Get(contentType) == nil {
		return errors.New("operation does not return an event stream")
	}
	r = r.Clone(context.Background())
	r.Body = io.NopCloser(bytes.NewReader(reqBody))
	if body := route.Operation.RequestBody; body != nil {
		for mediaType := range body.Value.Content { // exactly one entry
			r.Header.Set("Content-Type", mediaType) // the server ignores the request's Content-Type
		}
	}
	input := &openapi3filter.RequestValidationInput{
		Request: r, PathParams: params, Route: route,
		Options: &openapi3filter.Options{
			AuthenticationFunc:    openapi3filter.NoopAuthenticationFunc,
			IncludeResponseStatus: true,
			ExcludeRequestBody:    r.Header.Get("Content-Encoding") != "",
			ExcludeResponseBody:   stream,
		},
	}
	if res.StatusCode < 400 || res.StatusCode >= 500 {
		if err := openapi3filter.ValidateRequest(r.Context(), input); err != nil {
			return fmt.Errorf("server accepted an invalid request: %w", err)
		}
	}
	return openapi3filter.ValidateResponse(r.Context(), &openapi3filter.ResponseValidationInput{
		RequestValidationInput: input, Status: res.StatusCode, Header: res.Header,
		Body: io.NopCloser(bytes.NewReader(respBody)), Options: input.Options,
	})
}
