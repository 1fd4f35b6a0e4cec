package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/distribution/distribution/v3/registry/api/errcode"
)

// startUpload mounts a blob from another repository, stores a blob that is sent
// whole, or else starts an upload.
func (h *Handler) startUpload(r request) error {
	query := r.URL.Query()
	// A repository that the token cannot use is treated as empty. The client
	// then uploads the blob.
	digest, from := query.Get("mount"), query.Get("from")
	if cmp.Or(validateDigest(digest), validateRepository(from), checkAccess(from, auth.AllowedApps(r.Context()))) == nil {
		mounted, err := h.s.mount(r.Context(), r.repository, from, digest)
		if err != nil {
			return err
		}
		if mounted {
			r.created("blobs", digest)
			return nil
		}
	}
	if digest := query.Get("digest"); digest != "" {
		err := h.s.PutBlob(r.Context(), r.repository, digest, r.body())
		if err == nil {
			r.created("blobs", digest)
		}
		return err
	}
	return h.s.withUpload(r.Context(), r.repository, newUploadID(), 0, func(ctx context.Context, u *upload) error {
		return r.reportProgress(u, http.StatusAccepted, u.create(ctx))
	})
}

func (h *Handler) getUpload(r request) error {
	return h.s.resumeUpload(r.Context(), r.repository, r.reference, func(ctx context.Context, u *upload) error {
		return r.reportProgress(u, http.StatusNoContent, u.save(ctx)) // postpones its expiry
	})
}

func (h *Handler) patchUpload(r request) error {
	return h.s.resumeUpload(r.Context(), r.repository, r.reference, func(ctx context.Context, u *upload) error {
		if err := r.appendChunk(ctx, u); err != nil {
			return err
		}
		return r.reportProgress(u, http.StatusAccepted, u.save(ctx))
	})
}

func (h *Handler) finishUpload(r request) error {
	digest := r.URL.Query().Get("digest")
	if err := validateDigest(digest); err != nil {
		return err
	}
	err := h.s.resumeUpload(r.Context(), r.repository, r.reference, func(ctx context.Context, u *upload) error {
		if err := r.appendChunk(ctx, u); err != nil {
			return err
		}
		return u.commit(ctx, digest)
	})
	if err == nil {
		r.created("blobs", digest)
	}
	return err
}

func (h *Handler) cancelUpload(r request) error {
	return h.s.resumeUpload(r.Context(), r.repository, r.reference, func(ctx context.Context, u *upload) error {
		u.discard(ctx)
		r.w.WriteHeader(http.StatusNoContent)
		return nil
	})
}

// appendChunk appends the request's body to u. A Content-Range header, if there
// is one, must start at the end of the upload.
func (r request) appendChunk(ctx context.Context, u *upload) error {
	if header := r.Header.Get("Content-Range"); header != "" {
		first, _, _ := strings.Cut(strings.TrimPrefix(header, "bytes "), "-")
		if first != strconv.FormatInt(u.size, 10) {
			r.setUploadHeaders(u)
			return api.Errorf(api.RangeUnsatisfiable, "the next chunk must start at byte %d", u.size)
		}
	}
	return u.append(ctx, r.body())
}

// reportProgress responds with the location and size of u, unless saving it failed.
func (r request) reportProgress(u *upload, status int, saveErr error) error {
	if saveErr == nil {
		r.setUploadHeaders(u)
		r.w.WriteHeader(status)
	}
	return saveErr
}

func (r request) setUploadHeaders(u *upload) {
	h := r.w.Header()
	h.Set("Location", "/v2/"+r.repository+"/blobs/uploads/"+u.id)
	h.Set("Docker-Upload-Uuid", u.id)
	h.Set("Range", fmt.Sprintf("0-%d", max(0, u.size-1))) // clients expect 0-0 if it is empty
}

// body returns the request's body, which may take any time as long as it makes
// progress.
func (r request) body() io.Reader {
	return clientReader{rest.UploadBody(r.w, r.Request, math.MaxInt64)}
}

// clientReader reports read errors as the client's fault.
type clientReader struct{ io.Reader }

func (c clientReader) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = api.Errorf(api.Invalid, "the request body was interrupted").WithCause(errcode.ErrorCodeBlobUploadInvalid)
	}
	return n, err
}
