package imagepush

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// The chunk size starts at the maximum and is halved after each rejected chunk.
const (
	maxChunkBytes = 8 << 20
	minChunkBytes = 64 << 10
	// safeChunkBytes is below the common proxy limit of 1 MB per request.
	safeChunkBytes = 512 << 10
)

// errChunkTooLarge means that the upload can continue with smaller chunks.
var errChunkTooLarge = errors.New("chunk too large")

// An upload is the state of a blob's transfer.
type upload struct {
	blob   v1.Layer
	digest string
	size   int64
	report func(sent, size int64)

	location string // path of the server's upload session; empty if there is none
	furthest int64  // highest offset that the server has confirmed
}

func (p *Pusher) uploadsPath() string { return "/v2/" + p.to.Repository + "/blobs/uploads/" }

func (p *Pusher) startUpload(ctx context.Context) (location string, err error) {
	res, err := p.do(ctx, request{method: http.MethodPost, path: p.uploadsPath()}, http.StatusAccepted)
	if err != nil {
		return "", err
	}
	// A proxy may rewrite the location. Taking only the upload ID from it ensures
	// that the operator's token is not sent to another host.
	_, id, ok := strings.Cut(res.header.Get("Location"), p.uploadsPath())
	if !ok {
		return "", cmdline.Failedf("the registry returned an invalid upload location; check the proxy's configuration")
	}
	return p.uploadsPath() + id, nil
}

// resumeOffset returns how many bytes of the blob the server has. It starts a new
// session if there is none or the server has lost it.
func (p *Pusher) resumeOffset(ctx context.Context, u *upload) (offset int64, err error) {
	if u.location != "" {
		res, err := p.do(ctx, request{method: http.MethodGet, path: u.location}, http.StatusNoContent)
		if err != nil && !errors.Is(err, api.NotFound) {
			return 0, err
		}
		// "Range: 0-0" can mean that the server has either 0 bytes or 1 byte. The offset
		// is then unknown, so the upload starts again in a new session.
		last, _ := strconv.ParseInt(strings.TrimPrefix(res.header.Get("Range"), "0-"), 10, 64)
		if err == nil && last > 0 && last < u.size {
			return last + 1, nil
		}
	}
	u.location, err = p.startUpload(ctx)
	return 0, err
}

// resume sends the part of the blob that the server lacks and completes the upload.
func (p *Pusher) resume(ctx context.Context, u *upload) error {
	offset, err := p.resumeOffset(ctx, u)
	if err != nil {
		return err
	}
	content, err := u.blob.Compressed()
	if err != nil {
		return readError(err)
	}
	defer content.Close()
	if _, err := io.CopyN(io.Discard, content, offset); err != nil {
		return readError(err)
	}
	buffer := make([]byte, min(p.chunkBytes, u.size-offset))
	for {
		u.furthest = max(u.furthest, offset)
		u.report(offset, u.size)
		chunk := buffer[:min(int64(len(buffer)), u.size-offset)]
		if len(chunk) == 0 {
			break
		}
		if _, err := io.ReadFull(content, chunk); err != nil {
			return readError(err)
		}
		if err := p.sendChunk(ctx, u.location, offset, chunk); err != nil {
			return err
		}
		offset += int64(len(chunk))
	}
	path := u.location + "?digest=" + url.QueryEscape(u.digest)
	_, err = p.do(ctx, request{method: http.MethodPut, path: path}, http.StatusCreated)
	return err
}

// sendChunk sends one chunk, and reduces the size of later ones if that fails.
func (p *Pusher) sendChunk(ctx context.Context, location string, offset int64, chunk []byte) error {
	size := int64(len(chunk))
	res, err := p.do(ctx, request{method: http.MethodPatch, path: location, body: chunk, header: http.Header{
		"Content-Type":  {"application/octet-stream"},
		"Content-Range": {fmt.Sprintf("%d-%d", offset, offset+size-1)},
	}}, http.StatusAccepted)
	switch {
	case err == nil:
	case res.status != http.StatusRequestEntityTooLarge || errors.Is(err, api.TooLarge):
		// Some proxies enforce their limit by closing the connection.
		p.chunkBytes = min(p.chunkBytes, safeChunkBytes)
	case size > minChunkBytes:
		for p.chunkBytes >= size {
			p.chunkBytes /= 2
		}
		return errChunkTooLarge
	default:
		return cmdline.WithHint(
			cmdline.Failedf("a proxy rejected a request of %d bytes as too large (status 413)", size),
			"raise its limit on the request body to at least 1 MB (in nginx: client_max_body_size)")
	}
	return err
}
