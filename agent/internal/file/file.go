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

	mu   sync.Mutex
	tags map[string]string // last ETag seen, by file ID
}

// New returns a Source that downloads over l.
func New(l *link.Link) *Source { return &Source{link: l, tags: map[string]string{}} }

// Open returns the content of a file starting at the given byte offset.
//
// It returns [api.NotFound] if the file does not exist or has changed since the
// download began. A dropped connection, a minute without data and a response
// from an intermediary produce errors that may be retried.
func (s *Source) Open(ctx context.Context, id string, offset int64) (io.ReadCloser, error) {
	header, begun := http.Header{}, s.tag(id)
	if offset > 0 {
		header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
		if begun != "" {
			header.Set("If-Range", begun)
		}
	}
	answer, err := s.link.Get(ctx, strings.Replace(api.GetFile.Path, "{id}", url.PathEscape(id), 1), header)
	if err != nil {
		return nil, err
	}
	r := &reader{ReadCloser: answer.Body}
	if r.skip, err = s.check(answer, id, offset, begun); err != nil {
		return nil, errors.Join(err, answer.Body.Close())
	}
	return r, nil
}

// check validates resp and returns the number of body bytes that precede
// offset.
func (s *Source) check(answer *http.Response, id string, offset int64, begun string) (skip int64, err error) {
	tag := answer.Header.Get("ETag")
	if !strings.HasPrefix(tag, `"sha256:`) {
		return 0, fmt.Errorf("missing or invalid ETag %q: the response may be from a proxy", tag)
	}
	if offset > 0 && begun != "" && tag != begun {
		return 0, api.Errorf(api.NotFound, "file %s changed during the download: deploy again", id)
	}
	start, err := startOf(answer)
	switch {
	case err != nil:
		return 0, err
	case start > offset:
		return 0, fmt.Errorf("response starts at byte %d, expected %d", start, offset)
	}
	s.begin(id, tag)
	return offset - start, nil
}

// responseOffset returns the file offset of the first byte of the response
// body.
func startOf(answer *http.Response) (int64, error) {
	if answer.StatusCode == http.StatusOK {
		return 0, nil
	}
	said := answer.Header.Get("Content-Range")
	spec, ok := strings.CutPrefix(said, "bytes ")
	first, _, dash := strings.Cut(spec, "-")
	start, err := strconv.ParseInt(first, 10, 64)
	if !ok || !dash || err != nil || start < 0 {
		return 0, fmt.Errorf("partial response has invalid Content-Range %q", said)
	}
	return start, nil
}

func (s *Source) tag(id string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tags[id]
}

func (s *Source) begin(id, tag string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tags[id] = tag
}

// skipReader discards the first skip bytes of a stream.
type reader struct {
	io.ReadCloser
	skip int64
}

func (r *reader) Read(p []byte) (int, error) {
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
