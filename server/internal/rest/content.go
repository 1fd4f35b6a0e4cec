package rest

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// UploadBody returns r's body, limited to maxBytes. Each read has its own
// deadline, so an upload may take any time as long as it makes progress.
func UploadBody(w http.ResponseWriter, r *http.Request, maxBytes int64) io.Reader {
	return uploadReader{body: http.MaxBytesReader(w, r.Body, maxBytes), w: w}
}

type uploadReader struct {
	body io.Reader
	w    http.ResponseWriter
}

func (u uploadReader) Read(p []byte) (int, error) {
	ExtendReadDeadline(u.w)
	return u.body.Read(p)
}

// ServeContent serves content, which is size bytes long, with
// [http.ServeContent]. Each write has its own deadline, so a download may take
// any time as long as it makes progress.
//
// If it returns an error, it has not written a response. The error is
// [api.RangeUnsatisfiable] if the byte range is malformed or out of bounds, or
// the error of the first read from content. A later failure truncates the response.
func ServeContent(w http.ResponseWriter, r *http.Request, etag string, size int64, content io.ReadSeeker) error {
	// The protocol has no 412 or multipart responses. RFC 9110, section 14.2,
	// requires ignoring Range on HEAD requests and for unknown units.
	r = r.Clone(r.Context())
	r.Header.Del("If-Match")
	ranges, isBytes := strings.CutPrefix(r.Header.Get("Range"), "bytes=")
	if r.Method != http.MethodGet || !isBytes || strings.Contains(ranges, ",") {
		r.Header.Del("Range")
	} else if strings.TrimRight(ranges, "0") == "-" {
		// A suffix range of length 0 is unsatisfiable, but net/http would respond
		// with 206.
		r.Header.Set("Range", fmt.Sprintf("bytes=%d-", size))
	}

	h := w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Accept-Ranges", "bytes")
	h.Set("ETag", etag)
	in, out := &errReader{ReadSeeker: content}, &downloadWriter{ResponseWriter: w}
	http.ServeContent(out, r, "", time.Time{}, in)
	if out.started {
		return nil
	}
	if in.err == nil && out.status < http.StatusBadRequest {
		w.WriteHeader(out.status) // there is no body
		return nil
	}
	h.Set("Cache-Control", "no-store, no-transform")
	for _, name := range []string{"Content-Length", "Content-Range", "Content-Disposition", "ETag"} {
		h.Del(name)
	}
	if in.err != nil {
		return in.err
	}
	if out.status != http.StatusRequestedRangeNotSatisfiable {
		return fmt.Errorf("serve content: %s", strings.TrimSpace(out.errorBody.String()))
	}
	h.Set("Content-Range", fmt.Sprintf("bytes */%d", size))
	return api.Errorf(api.RangeUnsatisfiable, "invalid Range for a file of %d bytes", size)
}

// errReader records read errors, which [http.ServeContent] ignores.
type errReader struct {
	io.ReadSeeker
	err error
}

func (r *errReader) Read(p []byte) (int, error) {
	n, err := r.ReadSeeker.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		r.err = err
	}
	return n, err
}

// downloadWriter extends the deadline before each write. It withholds the status
// until there is content to send, and captures net/http's plain-text errors, so
// that failures can be reported as JSON.
type downloadWriter struct {
	http.ResponseWriter
	status    int
	started   bool
	errorBody strings.Builder
}

func (w *downloadWriter) WriteHeader(status int) { w.status = status }

func (w *downloadWriter) Write(p []byte) (int, error) {
	if w.status >= http.StatusBadRequest {
		return w.errorBody.Write(p)
	}
	extendWriteDeadline(w.ResponseWriter)
	if !w.started {
		w.started = true
		w.ResponseWriter.WriteHeader(w.status)
	}
	return w.ResponseWriter.Write(p)
}
