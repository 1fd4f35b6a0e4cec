package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// DownloadTransfer writes a complete export to w. It resumes after temporary
// failures, and returns [ErrDigestMismatch] if the written data does not
// match the export's digest. progress, if not nil, receives the number of
// bytes written so far. Other errors are the same as for [Call], or come from
// w.
func DownloadTransfer(
	ctx context.Context, c *Client, id string, w io.Writer, progress func(bytes int64),
) (api.Transfer, error) {
	t, err := Call(ctx, c, api.GetTransfer, api.TransferRequest{ID: id})
	if err != nil {
		return t, err
	}
	if !t.Complete {
		return t, api.Errorf(api.InvalidState, "transfer %s is not complete; wait for the export to finish", id)
	}
	path, _ := api.GetTransferContent.Encode(api.GetFileRequest{ID: id})
	d := Download{
		Source: c, Path: path, SHA256: t.SHA256, Size: t.SizeBytes, RangeSize: api.TransferChunkBytes,
		TransferOptions: TransferOptions{operatorRetryFor, progress},
	}
	return t, d.ToWriter(ctx, w)
}

// A Getter requests files from the server.
type Getter interface {
	// Get returns a 200 or 206 response, whose body the caller must close, or the
	// same errors as [Call].
	Get(ctx context.Context, path string, header http.Header) (*http.Response, error)
}

// Get implements [Getter].
func (c *Client) Get(ctx context.Context, path string, header http.Header) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, c.Base+path, nil)
	if err != nil {
		return nil, err
	}
	maps.Copy(r.Header, header)
	maps.Copy(r.Header, c.Header)
	resp, err := c.HTTP.Do(r)
	if err != nil {
		return nil, err
	}
	if (resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusPartialContent) &&
		contentType(resp) == "application/octet-stream" {
		return resp, nil
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if err != nil {
		return nil, err
	}
	return nil, ResponseError(resp, body)
}

// Download fetches a file of known size and digest in short ranges, which
// work through proxies that buffer responses or limit their size.
type Download struct {
	Source    Getter
	Path      string
	SHA256    string // in lowercase hex
	Size      int64  // in bytes
	RangeSize int64  // ranges end at multiples of this many bytes
	TransferOptions
}

// ToWriter writes the file to w. It returns [ErrDigestMismatch] if what it wrote
// is corrupt.
func (d Download) ToWriter(ctx context.Context, w io.Writer) error {
	return d.resume(ctx, w, strings.NewReader(""))
}

// ToFile resumes the download into f, which must be open for reading and
// writing and positioned at its start. If the existing content of f turns out
// to be corrupt, ToFile starts over. It returns [ErrDigestMismatch] if the
// download is corrupt.
func (d Download) ToFile(ctx context.Context, f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if err := d.resume(ctx, f, f); !errors.Is(err, ErrDigestMismatch) || info.Size() == 0 {
		return err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	if err := f.Truncate(0); err != nil {
		return err
	}
	return d.resume(ctx, f, f)
}

// resume reads the already downloaded part of the file from partial and
// writes the rest to w. It returns [ErrDigestMismatch] if the two parts
// together do not match the digest.
func (d Download) resume(ctx context.Context, w io.Writer, partial io.Reader) error {
	sum := sha256.New()
	offset, err := io.Copy(sum, partial)
	if err != nil {
		return err
	}
	out := &progressWriter{w: io.MultiWriter(w, sum), offset: offset, options: d.TransferOptions}
	for out.offset < d.Size {
		err := d.Retry(ctx, func(ctx context.Context) error {
			before := out.offset
			if err := d.fetchRange(ctx, out); out.offset == before && out.err == nil {
				return cmp.Or(err, io.ErrUnexpectedEOF)
			}
			return nil // after any progress, start a new retry period
		})
		if err = cmp.Or(out.err, err); err != nil {
			return fmt.Errorf("received %d of %d bytes: %w", out.offset, d.Size, err)
		}
	}
	if digest := hex.EncodeToString(sum.Sum(nil)); digest != d.SHA256 {
		return fmt.Errorf("%w: its sha256 is %s instead of %s", ErrDigestMismatch, digest, d.SHA256)
	}
	return nil
}

// fetchRange requests the next range. If a proxy drops the Range header, it
// skips the bytes already written to out and copies the rest of the file.
func (d Download) fetchRange(ctx context.Context, out *progressWriter) error {
	end := min((out.offset/d.RangeSize+1)*d.RangeSize, d.Size)
	resp, err := d.Source.Get(ctx, d.Path, http.Header{"Range": {fmt.Sprintf("bytes=%d-%d", out.offset, end-1)}})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	// Proxies may turn the ETag into a weak one. The digest check makes that
	// harmless.
	if etag := resp.Header.Get("ETag"); strings.TrimPrefix(etag, "W/") != api.FileETag(d.SHA256) {
		return fmt.Errorf("unexpected ETag %q: the response may be from a proxy", sanitizeForLog(etag, 100))
	}
	start, err := ResponseOffset(resp)
	if err != nil {
		return err
	}
	if start > out.offset {
		return fmt.Errorf("response starts at byte %d, expected %d", start, out.offset)
	}
	if _, err := io.CopyN(io.Discard, resp.Body, out.offset-start); err != nil {
		return err
	}
	_, err = io.Copy(out, io.LimitReader(resp.Body, d.Size-out.offset))
	return err
}

// progressWriter counts bytes, and records write errors so that they are not
// retried like network errors.
type progressWriter struct {
	w       io.Writer
	options TransferOptions
	offset  int64
	err     error
}

func (w *progressWriter) Write(p []byte) (n int, err error) {
	n, w.err = w.w.Write(p)
	w.offset += int64(n)
	w.options.report(w.offset)
	return n, w.err
}

// ResponseOffset returns the file offset of the first byte of a 200 or 206
// response.
func ResponseOffset(resp *http.Response) (int64, error) {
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
