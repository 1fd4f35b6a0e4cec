package client

import (
	"context"
	"io"
	"net/http"

	"github.com/beckon-fleet/beckon/api"
)

// Stream asks for an answer of the content type kind that may go on for ever;
// params is one of e's Params. The caller reads it and closes it. The error is as
// of Call.
func Stream(ctx context.Context, c *Client, e api.RawEndpoint, params any, kind string) (io.ReadCloser, error) {
	target, header := e.Encode(params)
	r, err := http.NewRequestWithContext(ctx, e.Method, c.Base+target, nil)
	if err != nil {
		return nil, err
	}
	for name, values := range c.Header {
		header[name] = values
	}
	header.Set("Accept", kind)
	r.Header = header
	answer, err := c.HTTP.Do(r)
	if err != nil {
		return nil, err
	}
	if answer.StatusCode == http.StatusOK && contentType(answer) == kind {
		return answer.Body, nil
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(io.LimitReader(answer.Body, 64<<10))
	if err != nil {
		return nil, err
	}
	return nil, ResponseError(answer, body)
}
