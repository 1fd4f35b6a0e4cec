package client

import (
	"context"
	"io"
	"net/http"

	"github.com/beckon-fleet/beckon/api"
)

// Stream opens a streaming response of the given media type. params must have
// the same type as e.Params. The caller must close the returned reader. Errors
// are the same as for [Call].
func Stream(ctx context.Context, c *Client, e api.RawEndpoint, params any, mediaType string) (io.ReadCloser, error) {
	target, header := e.Encode(params)
	r, err := http.NewRequestWithContext(ctx, e.Method, c.Base+target, nil)
	if err != nil {
		return nil, err
	}
	for name, values := range c.Header {
		header[name] = values
	}
	header.Set("Accept", mediaType)
	r.Header = header
	resp, err := c.HTTP.Do(r)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK && contentType(resp) == mediaType {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if err != nil {
		return nil, err
	}
	return nil, ResponseError(resp, body)
}
