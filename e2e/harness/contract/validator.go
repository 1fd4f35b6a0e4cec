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

// validator looks at what passes.
type validator struct {
	*Contract
	next http.RoundTripper
}

// RoundTrip has next do it. A body is read to its end before the answer is
// handed on, but that of an event stream.
func (v *validator) RoundTrip(r *http.Request) (*http.Response, error) {
	r, reqBody, err := bufferBody(r)
	if err != nil {
		return nil, err
	}
	res, err := v.next.RoundTrip(r)
	if err != nil {
		return nil, err // nobody has answered
	}
	contentType, _, _ := mime.ParseMediaType(res.Header.Get("Content-Type")) // none at all is judged below
	var respBody []byte
	if contentType != "text/event-stream" {
		var readErr error
		respBody, readErr = io.ReadAll(res.Body)
		res.Body.Close()
		res.Body = io.NopCloser(io.MultiReader(bytes.NewReader(respBody), errReader{readErr}))
		if readErr != nil {
			return res, nil // half an answer breaks no rule
		}
	}
	if err := v.validate(r, reqBody, res, contentType, respBody); err != nil {
		v.t.Errorf("%s %s was answered with %d, against the OpenAPI document: %v", r.Method, r.URL.RequestURI(), res.StatusCode, err)
	}
	return res, nil
}

// bufferBody returns the request, and what its body holds.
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

// errReader ends a body as the connection did.
type errReader struct{ err error }

// Read returns the error, or the end.
func (f errReader) Read([]byte) (int, error) {
	if f.err == nil {
		return 0, io.EOF
	}
	return 0, f.err
}

func (v *validator) validate(r *http.Request, reqBody []byte, res *http.Response, contentType string, respBody []byte) error {
	route, params, err := v.router(r).FindRoute(r)
	if err != nil {
		return fmt.Errorf("find the call: %w", err)
	}
	spec := route.Operation.Responses.Status(res.StatusCode)
	if spec == nil {
		return errors.New("the call has no such status")
	}
	if len(respBody) > 0 && len(spec.Value.Content) == 0 {
		return errors.New("the answer must have no body")
	}
	stream := contentType == "text/event-stream"
	if stream && spec.Value.Content.Get(contentType) == nil {
		return errors.New("the call has no event stream")
	}
	r = r.Clone(context.Background())
	r.Body = io.NopCloser(bytes.NewReader(reqBody))
	if body := route.Operation.RequestBody; body != nil {
		for mediaType := range body.Value.Content { // there is one
			r.Header.Set("Content-Type", mediaType) // whatever curl says: servers do not judge it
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
			return fmt.Errorf("the request was taken: %w", err)
		}
	}
	return openapi3filter.ValidateResponse(r.Context(), &openapi3filter.ResponseValidationInput{
		RequestValidationInput: input, Status: res.StatusCode, Header: res.Header,
		Body: io.NopCloser(bytes.NewReader(respBody)), Options: input.Options,
	})
}
