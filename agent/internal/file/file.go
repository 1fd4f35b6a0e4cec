// Package file implements resumable downloads from the server. See PROTOCOL.md,
// "Files".
package file

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"

	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/api"
)

// Source downloads files from the server. It does not verify their content;
// callers must check it against the digest in the signed command.
type Source struct {
	link *link.Link

	mu    sync.Mutex
	etags map[string]string // last ETag seen, by file ID
}

// New returns a Source that downloads over l.
func New(l *link.Link) *Source { return &Source{link: l, etags: map[string]string{}} }

// Open returns the content of a file starting at the given byte offset.
//
// It returns [api.NotFound] if the file does not exist or has changed since the
// download began. A dropped connection, a minute without data and a response
// from an intermediary produce errors that may be retried.
func (s *Source) Open(ctx context.Context, id string, offset int64) (io.ReadCloser, error) {
	header, prevETag := http.Header{}, s.lastETag(id)
	if offset > 0 {
		header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
		if prevETag != "" {
			header.Set("If-Range", prevETag)
		}
	}
	resp, err := s.link.Get(ctx, strings.Replace(api.GetFile.Path, "{id}", url.PathEscape(id), 1), header)
	if err != nil {
		return nil, err
	}
	r := &skipReader{ReadCloser: resp.Body}
	if r.skip, err = s.check(resp, id, offset, prevETag); err != nil {
		return nil, errors.Join(err, resp.Body.Close())
	}
	return r, nil
}

// check validates resp and returns the number of body bytes that precede
// offset.
func (s *Source) check(resp *http.Response, id string, offset int64, prevETag string) (skip int64, err error) {
	etag := resp.Header.Get("ETag")
	if !strings.HasPrefix(etag, `"sha256:`) {
		return 0, fmt.Errorf("missing or invalid ETag %q: the response may be from a proxy", etag)
	}
	if offset > 0 && prevETag != "" && etag != prevETag {
		return 0, api.Errorf(api.NotFound, "file %s changed during the download: deploy again", id)
	}
	start, err := responseOffset(resp)
	switch {
	case err != nil:
		return 0, err
	case start > offset:
		return 0, fmt.Errorf("response starts at byte %d, expected %d", start, offset)
	}
	s.setETag(id, etag)
	return offset - start, nil
}

// responseOffset returns the file offset of the first byte of the response
// body.
func responseOffset(resp *http.Response) (int64, error) {
	if resp.StatusCode == http.StatusOK {
		return 0, nil
	}
	contentRange := resp.Header.Get("Content-Range")
	spec, ok := strings.CutPrefix(contentRange, "bytes ")
	first, _, dash := strings.Cut(spec, "-")
	start, err := strconv.ParseInt(first, 10, 64)
	if !ok || !dash || err != nil || start < 0 {
		return 0, fmt.Errorf("partial response has invalid Content-Range %q", contentRange)
	}
	return start, nil
}

func (s *Source) lastETag(id string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.etags[id]
}

func (s *Source) setETag(id, etag string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.etags[id] = etag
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
