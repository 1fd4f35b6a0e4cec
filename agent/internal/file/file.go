// Package file downloads uploaded archives and agent binaries from the server,
// and caches the archives. See PROTOCOL.md, "Files".
package file

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// Client downloads files from the server. It does not verify their content;
// callers must check it against the digest in the signed command.
type Client struct {
	get  func(ctx context.Context, path string, header http.Header) (*http.Response, error)
	path string // URL path to which the file ID is appended

	mu    sync.Mutex
	etags map[string]string // last ETag seen, by file ID
}

// New returns a Client that downloads uploaded files over c, the agent's connection
// to the server.
func New(c *serverclient.Client) *Client {
	return &Client{get: c.Get, path: strings.TrimSuffix(api.GetFile.Path, "{id}"), etags: map[string]string{}}
}

// NewPublic returns a Client for public files, such as agent binaries, which the
// server serves without authentication. A public file's ID is its SHA-256 digest.
func NewPublic(c *serverclient.Client) *Client {
	return &Client{
		get: c.GetBulk, path: strings.TrimSuffix(api.GetPublicFile.Path, "{sha256}"), etags: map[string]string{},
	}
}

// Open returns the content of a file starting at the given byte offset.
//
// It returns [api.NotFound] if the file does not exist or has changed since the
// download began. The caller may retry after a dropped connection, a minute
// without data, or a response that came from a proxy instead of the server.
func (c *Client) Open(ctx context.Context, id string, offset int64) (io.ReadCloser, error) {
	header, prevETag := http.Header{}, c.lastETag(id)
	if offset > 0 {
		header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
		if prevETag != "" {
			header.Set("If-Range", prevETag)
		}
	}
	resp, err := c.get(ctx, c.path+url.PathEscape(id), header)
	if err != nil {
		return nil, err
	}
	r := &skipReader{ReadCloser: resp.Body}
	if r.skip, err = c.check(resp, id, offset, prevETag); err != nil {
		return nil, errors.Join(err, resp.Body.Close())
	}
	return r, nil
}

// check validates resp and returns the number of body bytes that precede
// offset.
func (c *Client) check(resp *http.Response, id string, offset int64, prevETag string) (skip int64, err error) {
	etag := resp.Header.Get("ETag")
	if !strings.HasPrefix(etag, `"sha256:`) {
		return 0, fmt.Errorf("missing or invalid ETag %q: the response may be from a proxy", etag)
	}
	if offset > 0 && prevETag != "" && etag != prevETag {
		return 0, api.Errorf(api.NotFound, "file %s changed during the download: deploy again", id)
	}
	start, err := client.ResponseOffset(resp)
	switch {
	case err != nil:
		return 0, err
	case start > offset:
		return 0, fmt.Errorf("response starts at byte %d, expected %d", start, offset)
	}
	c.setETag(id, etag)
	return offset - start, nil
}

func (c *Client) lastETag(id string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.etags[id]
}

func (c *Client) setETag(id, etag string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.etags[id] = etag
}

// skipReader discards the first skip bytes of a stream.
type skipReader struct {
	io.ReadCloser
	skip int64
}

func (r *skipReader) Read(p []byte) (int, error) {
	for r.skip > 0 {
		n, err := r.ReadCloser.Read(p[:min(int64(len(p)), r.skip)])
		r.skip -= int64(n)
		if err != nil {
			return 0, err
		}
		if len(p) == 0 {
			return 0, nil
		}
	}
	return r.ReadCloser.Read(p)
}
