package apiclient

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// maxOverloadRetries is how many times a request is retried before the error is
// reported.
const maxOverloadRetries = 5

// overloadRetrier retries requests that failed with [api.Overloaded], after the
// delay in Retry-After. That is safe for every method, because the server has not
// processed them.
type overloadRetrier struct{ next http.RoundTripper }

// RoundTrip implements [http.RoundTripper].
func (t overloadRetrier) RoundTrip(req *http.Request) (*http.Response, error) {
	replayable := req.Body == nil || req.Body == http.NoBody || req.GetBody != nil
	for retries := 0; ; retries++ {
		resp, err := t.next.RoundTrip(req)
		if err != nil || resp.StatusCode != http.StatusServiceUnavailable || !replayable || retries == maxOverloadRetries {
			return resp, err
		}
		body, err := io.ReadAll(io.LimitReader(resp.Body, api.MaxBody))
		resp.Body.Close()
		if err != nil {
			return nil, err
		}
		problem, ok := errors.AsType[*api.Error](client.ResponseError(resp, body))
		if !ok || problem.Code != api.Overloaded {
			resp.Body = io.NopCloser(bytes.NewReader(body))
			return resp, nil
		}
		select {
		case <-req.Context().Done():
			return nil, req.Context().Err()
		case <-time.After(min(max(problem.RetryAfter, time.Second), time.Minute)):
		}
		if req = req.Clone(req.Context()); req.GetBody != nil {
			if req.Body, err = req.GetBody(); err != nil {
				return nil, err
			}
		}
	}
}

// CloseIdleConnections closes the underlying transport's idle connections.
func (t overloadRetrier) CloseIdleConnections() {
	(&http.Client{Transport: t.next}).CloseIdleConnections()
}
