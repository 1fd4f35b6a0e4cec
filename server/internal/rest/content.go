package rest

import (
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
// [api.RangeUnsatisfiable] if the byte range is malformed or out of bounds.
func ServeContent(w http.ResponseWriter, r *http.Request, etag string, size int64, content io.ReadSeeker) error {
	// The protocol has no 412 or multipart responses. RFC 9110, section 14.2,
	// requires ignoring Range on HEAD requests and for unknown units.
	r = r.Clone(r.Context())
	r.Header.Del("If-Match")
	ranges, isBytes := strings.CutPrefix(r.Header.Get("Range"), "bytes=")
	if r.Method != http.MethodGet || !isBytes || strings.Contains(ranges, ",") {
		r.Header.Del("Range")
	} else if strings.TrimRight(ranges, "0") == "-" {
		// An empty suffix is unsatisfiable, but net/http would respond with 206.
		r.Header.Set("Range", fmt.Sprintf("bytes=%d-", size))
	}

	h := w.Header()
	h.Set("Cache-Control", "private, no-transform")
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Accept-Ranges", "bytes")
	h.Set("ETag", etag)
	out := &downloadWriter{ResponseWriter: w}
	http.ServeContent(out, r, "", time.Time{}, content)
	if out.errorStatus == 0 {
		return nil
	}
	h.Set("Cache-Control", "no-store, no-transform")
	if out.errorStatus != http.StatusRequestedRangeNotSatisfiable {
		return fmt.Errorf("serve content: %s", strings.TrimSpace(out.errorBody.String()))
	}
	h.Set("Content-Range", fmt.Sprintf("bytes */%d", size))
	return api.Errorf(api.RangeUnsatisfiable, "invalid Range for a file of %d bytes", size)
}

// downloadWriter extends the deadline before each write. It captures net/http's
// plain-text errors so that they can be replaced with JSON.
type downloadWriter struct {
	http.ResponseWriter
	errorStatus int
	errorBody   strings.Builder
}

func (w *downloadWriter) WriteHeader(status int) {
	if status >= http.StatusBadRequest {
		w.errorStatus = status
		return
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *downloadWriter) Write(p []byte) (int, error) {
	if w.errorStatus != 0 {
		return w.errorBody.Write(p)
	}
	extendWriteDeadline(w.ResponseWriter)
	return w.ResponseWriter.Write(p)
}
