package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

func digestOf(data []byte) string { return fmt.Sprintf("%x", sha256.Sum256(data)) }

// rangeServer serves content, and lets a test alter each request and response.
type rangeServer struct {
	content  []byte
	noRanges bool
	edit     func(n int, resp *http.Response) // n counts requests from 1
	ranges   []string
}

func (s *rangeServer) RoundTrip(r *http.Request) (*http.Response, error) {
	s.ranges = append(s.ranges, r.Header.Get("Range"))
	if s.noRanges {
		r = r.Clone(r.Context())
		r.Header.Del("Range")
	}
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("ETag", api.FileETag(digestOf(s.content)))
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(s.content))
	resp := w.Result()
	if s.edit != nil {
		s.edit(len(s.ranges), resp)
	}
	return resp, nil
}

func TestDownload(t *testing.T) {
	const content = "0123456789abcdefghijABCDE"
	body := func(text string) io.ReadCloser { return io.NopCloser(strings.NewReader(text)) }
	// second applies edit to the second response only.
	second := func(edit func(*http.Response)) func(int, *http.Response) {
		return func(n int, resp *http.Response) {
			if n == 2 {
				edit(resp)
			}
		}
	}
	// The ranges that are requested without a retry, and if the second one is retried.
	const all, repeated = "0-9 10-19 20-24", "0-9 10-19 10-19 20-24"
	for name, tt := range map[string]struct {
		partial    string
		server     rangeServer
		wantRanges string
		wantErr    error
	}{
		"new":              {wantRanges: all},
		"partial":          {partial: content[:13], wantRanges: "13-19 20-24"},
		"complete":         {partial: content},
		"corrupt partial":  {partial: content[:20] + "X", wantRanges: "21-24 " + all},
		"partial too long": {partial: content + "X", wantRanges: all},
		"range ignored":    {partial: content[:13], server: rangeServer{noRanges: true}, wantRanges: "13-19"},
		"earlier start": {wantRanges: all, server: rangeServer{edit: second(func(r *http.Response) {
			r.Header.Set("Content-Range", "bytes 5-19/25")
			r.Body = body(content[5:20])
		})}},
		"later start": {wantRanges: repeated, server: rangeServer{edit: second(func(r *http.Response) {
			r.Header.Set("Content-Range", "bytes 15-19/25")
			r.Body = body(content[15:20])
		})}},
		"no Content-Range": {wantRanges: repeated, server: rangeServer{edit: second(func(r *http.Response) {
			r.Header.Del("Content-Range")
		})}},
		"another file": {wantRanges: repeated, server: rangeServer{edit: second(func(r *http.Response) {
			r.Header.Set("ETag", `"sha256:00"`)
			r.Body = body("XXXXXXXXXX")
		})}},
		"weak ETag": {wantRanges: all, server: rangeServer{edit: second(func(r *http.Response) {
			r.Header.Set("ETag", "W/"+r.Header.Get("ETag"))
		})}},
		"proxy page": {wantRanges: repeated, server: rangeServer{edit: second(func(r *http.Response) {
			r.StatusCode, r.Body = http.StatusOK, body("<html>Please sign in</html>")
			r.Header.Set("Content-Type", "text/html")
		})}},
		"short body": {wantRanges: "0-9 10-19 13-19 20-24", server: rangeServer{edit: second(func(r *http.Response) {
			r.Body = io.NopCloser(io.MultiReader(body(content[10:13]), iotest.ErrReader(io.ErrUnexpectedEOF)))
		})}},
		"extra bytes": {wantRanges: "0-9 10-19", server: rangeServer{edit: second(func(r *http.Response) {
			r.Body = body(content[10:] + "EXTRA")
		})}},
		"substituted": {
			wantRanges: all, wantErr: ErrDigestMismatch,
			server: rangeServer{edit: second(func(r *http.Response) { r.Body = body("XXXXXXXXXX") })},
		},
		"expired": {wantRanges: "0-9 10-19", wantErr: api.NotFound, server: rangeServer{edit: second(func(r *http.Response) {
			r.StatusCode, r.Body = http.StatusNotFound, body(`{"code": "not_found", "status": 404}`)
			r.Header.Set("Content-Type", "application/problem+json")
		})}},
		"always empty": {
			wantRanges: "0-9 0-9 0-9 0-9 0-9", wantErr: io.ErrUnexpectedEOF,
			server: rangeServer{edit: func(_ int, r *http.Response) { r.Body = body("") }},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				path := filepath.Join(t.TempDir(), "file")
				err := os.WriteFile(path, []byte(tt.partial), 0o600)
				f, openErr := os.OpenFile(path, os.O_RDWR, 0)
				if err != nil || openErr != nil {
					t.Fatal(err, openErr)
				}
				defer f.Close()
				tt.server.content = []byte(content)
				err = Download{
					Source: New("https://server", &tt.server, nil), Path: "/file", SHA256: digestOf([]byte(content)),
					Size: int64(len(content)), RangeSize: 10, TransferOptions: TransferOptions{RetryFor: time.Second},
				}.ToFile(t.Context(), f)
				got, _ := os.ReadFile(path)
				if !errors.Is(err, tt.wantErr) || err == nil && string(got) != content {
					t.Errorf("ToFile() = %v with content %q, want error %v", err, got, tt.wantErr)
				}
				if got := strings.ReplaceAll(strings.Join(tt.server.ranges, " "), "bytes=", ""); got != tt.wantRanges {
					t.Errorf("requested ranges %q, want %q", got, tt.wantRanges)
				}
			})
		})
	}
}

// lossyTarget is an upload target that fails the first attempt to send each chunk, by
// losing either the request or the response.
type lossyTarget struct {
	data         []byte
	complete     bool
	loseResponse bool
	attempts     map[int64]int // by offset
	stored       int           // number of chunks
}

func (l *lossyTarget) Status(context.Context) (api.Transfer, error) {
	return api.Transfer{SizeBytes: int64(len(l.data)), Complete: l.complete, SHA256: digestOf(l.data)}, nil
}

func (l *lossyTarget) Put(ctx context.Context, offset int64, chunk []byte, last bool) (api.Transfer, error) {
	if l.complete || offset != int64(len(l.data)) {
		return api.Transfer{}, api.Errorf(api.Invalid, "unexpected chunk at offset %d", offset)
	}
	l.attempts[offset]++
	lost := l.attempts[offset] == 1
	if !lost || l.loseResponse {
		l.data, l.complete = append(l.data, chunk...), last
		l.stored++
	}
	if lost {
		return api.Transfer{}, errors.New("connection reset")
	}
	return l.Status(ctx)
}

func TestSendChunks(t *testing.T) {
	const chunk = api.TransferChunkBytes
	content := bytes.Repeat([]byte("row data"), chunk/4+1)
	for name, tt := range map[string]struct {
		target     lossyTarget
		input      io.Reader
		wantChunks int
		wantErr    error
	}{
		"lost requests":  {input: iotest.HalfReader(bytes.NewReader(content)), wantChunks: 3},
		"lost responses": {target: lossyTarget{loseResponse: true}, input: bytes.NewReader(content), wantChunks: 3},
		"whole chunks":   {target: lossyTarget{loseResponse: true}, input: bytes.NewReader(content[:chunk]), wantChunks: 2},
		"resumed":        {target: lossyTarget{data: content[:chunk:chunk]}, input: bytes.NewReader(content), wantChunks: 2},
		"already done":   {target: lossyTarget{data: content, complete: true}, input: bytes.NewReader(content)},
		"another file": {
			target: lossyTarget{data: make([]byte, chunk)}, input: bytes.NewReader(content),
			wantChunks: 2, wantErr: ErrDigestMismatch,
		},
		"truncated input": {
			input:      io.MultiReader(bytes.NewReader(content), iotest.ErrReader(io.ErrUnexpectedEOF)),
			wantChunks: 2, wantErr: io.ErrUnexpectedEOF,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tt.target.attempts = map[int64]int{}
				var progress int64
				got, err := SendChunks(t.Context(), &tt.target, tt.input,
					TransferOptions{RetryFor: time.Minute, Progress: func(n int64) { progress = n }})
				if !errors.Is(err, tt.wantErr) || tt.target.stored != tt.wantChunks {
					t.Errorf("SendChunks() = %v after %d chunks, want %v after %d",
						err, tt.target.stored, tt.wantErr, tt.wantChunks)
				}
				if err == nil && (!got.Complete || progress != got.SizeBytes) {
					t.Errorf("SendChunks() = %+v with progress %d, want a complete transfer", got, progress)
				}
			})
		})
	}
}
