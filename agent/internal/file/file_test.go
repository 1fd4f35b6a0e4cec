package file

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient/clienttest"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// withClient calls fn in a synctest bubble with a Client served by handler.
func withClient(t *testing.T, handler http.HandlerFunc, fn func(context.Context, *Client)) {
	t.Helper()
	clienttest.Run(t, handler, func(t *testing.T, c *serverclient.Client) { fn(t.Context(), New(c)) })
}

// download reads a file of the given size, resuming after errors.
func download(ctx context.Context, s *Client, size int) (got []byte, attempts int, err error) {
	for ; len(got) < size && attempts < 100; attempts++ {
		r, openErr := s.Open(ctx, "file_1", int64(len(got)))
		if err = openErr; err == nil {
			var more []byte
			more, err = io.ReadAll(r)
			got = append(got, more...)
			r.Close()
		}
		if apiErr, ok := errors.AsType[*api.Error](err); ok && apiErr.NextAction() == api.ActionGiveUp {
			break
		}
	}
	return got, attempts, err
}

var content = bytes.Repeat([]byte("0123456789"), 100_000)

const testETag = `"sha256:aa"`

// send writes body as the server would, as a range response if start is
// positive.
func send(w http.ResponseWriter, etag string, start int, body []byte) {
	w.Header().Set("ETag", etag)
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", fmt.Sprint(len(body)))
	if start > 0 {
		w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", start, start+len(body)-1, start+len(body)))
		w.WriteHeader(http.StatusPartialContent)
	}
	w.Write(body)
}

// rangeStart returns the first offset in the request's Range header.
func rangeStart(r *http.Request) (start int) {
	fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &start)
	return start
}

// sendTruncated sends content from start but aborts after limit bytes.
func sendTruncated(w http.ResponseWriter, limit int, etag string, start int) {
	body := content[start:]
	w.Header().Set("ETag", etag)
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", fmt.Sprint(len(body)))
	if start > 0 {
		w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", start, len(content)-1, len(content)))
		w.WriteHeader(http.StatusPartialContent)
	}
	w.Write(body[:min(limit, len(body))])
	http.NewResponseController(w).Flush()
	if limit < len(body) {
		panic(http.ErrAbortHandler)
	}
}

func TestDownloadResumes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		handler  http.HandlerFunc
		attempts int
	}{
		"uninterrupted": {func(w http.ResponseWriter, r *http.Request) { send(w, testETag, 0, content) }, 1},
		"interrupted every 100 KB": {func(w http.ResponseWriter, r *http.Request) {
			if start := rangeStart(r); start > 0 && r.Header.Get("If-Range") != testETag {
				http.Error(w, "no If-Range", http.StatusInternalServerError)
			} else {
				sendTruncated(w, 100_000, testETag, start)
			}
		}, 10},
		"range ignored": {
			func(w http.ResponseWriter, r *http.Request) { sendTruncated(w, 100_000+rangeStart(r), testETag, 0) }, 10,
		},
		"range starts early": {func(w http.ResponseWriter, r *http.Request) {
			sendTruncated(w, 150_000, testETag, max(0, rangeStart(r)-50_000))
		}, 10},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withClient(t, c.handler, func(ctx context.Context, s *Client) {
				got, attempts, err := download(ctx, s, len(content))
				if !bytes.Equal(got, content) || attempts != c.attempts {
					t.Errorf("got %d bytes in %d attempts, %v; want the full content in %d attempts",
						len(got), attempts, err, c.attempts)
				}
			})
		})
	}
}

func TestResumeRejectsInvalidResponses(t *testing.T) {
	t.Parallel()
	// An intermediary error is a response from a proxy instead of the server.
	isIntermediary := func(err error) bool { _, ok := errors.AsType[*client.IntermediaryError](err); return ok }
	contains := func(substr string) func(error) bool {
		return func(err error) bool { return err != nil && strings.Contains(err.Error(), substr) }
	}
	is := func(c api.Code) func(error) bool { return func(err error) bool { return errors.Is(err, c) } }
	header := func(status int, pairs ...string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			for i := 0; i < len(pairs); i += 2 {
				w.Header().Set(pairs[i], pairs[i+1])
			}
			w.WriteHeader(status)
			io.WriteString(w, "0123456789")
		}
	}
	octets := "application/octet-stream"
	for name, c := range map[string]struct {
		handler http.HandlerFunc
		want    func(error) bool
	}{
		"HTML page":  {header(200, "Content-Type", "text/html"), isIntermediary},
		"redirect":   {header(302, "Location", "/login"), isIntermediary},
		"no content": {header(204), isIntermediary},
		"proxy 404":  {header(404, "Content-Type", octets), isIntermediary},
		"no protocol header": {
			header(200, "Content-Type", octets, "ETag", testETag, api.HeaderProtocolMax, ""), isIntermediary,
		},
		"encoded": {
			header(200, "Content-Type", octets, "ETag", testETag, "Content-Encoding", "gzip"), isIntermediary,
		},
		"no ETag":    {header(200, "Content-Type", octets), contains("invalid ETag")},
		"proxy ETag": {header(200, "Content-Type", octets, "ETag", `"1"`), contains("invalid ETag")},
		"range starts late": {
			header(206, "Content-Type", octets, "ETag", testETag, "Content-Range", "bytes 6-9/10"),
			contains("at byte 6, expected 5"),
		},
		"no Content-Range": {header(206, "Content-Type", octets, "ETag", testETag), contains("invalid Content-Range")},
		"bad Content-Range": {
			header(206, "Content-Type", octets, "ETag", testETag, "Content-Range", "bytes x-9/10"),
			contains("invalid Content-Range"),
		},
		"changed file": {header(200, "Content-Type", octets, "ETag", `"sha256:bb"`), is(api.NotFound)},
		"changed file range": {
			header(206, "Content-Type", octets, "ETag", `"sha256:bb"`, "Content-Range", "bytes 5-9/10"),
			is(api.NotFound),
		},
		"no such file": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(404)
			io.WriteString(w, `{"code": "not_found", "status": 404, "detail": "no"}`)
		}, is(api.NotFound)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			first := true
			handler := func(w http.ResponseWriter, r *http.Request) {
				if first {
					send(w, testETag, 0, content[:5])
				} else {
					c.handler(w, r)
				}
				first = false
			}
			withClient(t, handler, func(ctx context.Context, s *Client) {
				if got, _, err := download(ctx, s, 5); len(got) != 5 || err != nil {
					t.Fatalf("first download = %q, %v; want 5 bytes", got, err)
				}
				r, err := s.Open(ctx, "file_1", 5)
				if err == nil {
					r.Close()
				}
				if !c.want(err) {
					t.Errorf("Open() returned unexpected error %v", err)
				}
			})
		})
	}
}

// A truncated or stalled body must produce an error, not EOF.
func TestIncompleteBodyIsAnError(t *testing.T) {
	t.Parallel()
	sendHalf := func(w http.ResponseWriter) {
		w.Header().Set("Content-Length", "10")
		w.Header().Set("ETag", testETag)
		w.Header().Set("Content-Type", "application/octet-stream")
		io.WriteString(w, "01234")
		http.NewResponseController(w).Flush()
	}
	for name, c := range map[string]struct {
		handler http.HandlerFunc
		after   time.Duration
		want    string
		substr  string
	}{
		"truncated": {func(w http.ResponseWriter, _ *http.Request) { sendHalf(w) }, 0, "01234", "unexpected EOF"},
		"stalled": {func(w http.ResponseWriter, r *http.Request) {
			sendHalf(w)
			<-r.Context().Done()
		}, time.Minute, "01234", "silent for 1m0s"},
		"no response": {
			func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, time.Minute, "", "within 1m0s",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withClient(t, c.handler, func(ctx context.Context, s *Client) {
				start := time.Now()
				r, err := s.Open(ctx, "file_1", 0)
				var got []byte
				if err == nil {
					got, err = io.ReadAll(r)
					r.Close()
				}
				if string(got) != c.want || err == nil ||
					!strings.Contains(err.Error(), c.substr) || time.Since(start) != c.after {
					t.Errorf("got %q, %v after %v; want %q, %q after %v",
						got, err, time.Since(start), c.want, c.substr, c.after)
				}
			})
		})
	}
}

func TestSlowBodyDoesNotTimeOut(t *testing.T) {
	t.Parallel()
	handler := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "10")
		w.Header().Set("ETag", testETag)
		w.Header().Set("Content-Type", "application/octet-stream")
		for i := range 10 {
			if i > 0 {
				time.Sleep(59 * time.Second)
			}
			io.WriteString(w, fmt.Sprint(i))
			http.NewResponseController(w).Flush()
		}
	}
	withClient(t, handler, func(ctx context.Context, s *Client) {
		if got, attempts, err := download(ctx, s, 10); string(got) != "0123456789" || attempts != 1 || err != nil {
			t.Errorf("got %q in %d attempts, %v; want all 10 bytes in one", got, attempts, err)
		}
	})
}
