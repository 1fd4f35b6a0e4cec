package registry

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"
	"uuid"

	"github.com/beckon-fleet/beckon/api"
	"github.com/distribution/distribution/v3"
	godigest "github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

const (
	// ChunkBytes is the largest chunk that [Service.AppendUpload] accepts.
	ChunkBytes = api.TransferChunkBytes

	// maxBlobBytes limits the size of one layer.
	maxBlobBytes = 20 << 30
)

// UploadStatus returns how much of a blob the repository has for a session,
// such as a build task. A blob that the repository already contains is complete,
// and is protected from garbage collection for [gracePeriod].
func (s *Service) UploadStatus(ctx context.Context, repo, session, digest string) (api.Transfer, error) {
	id := sessionUploadID(session, digest)
	unlock, err := s.uploads.lock(ctx, repo, id)
	if err != nil {
		return api.Transfer{}, err
	}
	defer unlock()
	return s.uploadStatus(repo, id, digest)
}

func (s *Service) uploadStatus(repo, id, digest string) (api.Transfer, error) {
	size, ok, err := s.useBlob(repo, digest)
	if err != nil {
		return api.Transfer{}, err
	}
	if ok {
		return api.Transfer{ID: digest, SizeBytes: size, Complete: true, SHA256: hexOf(digest)}, nil
	}
	info, err := os.Stat(s.dir.uploadData(repo, id))
	if err != nil {
		return api.Transfer{ID: digest}, storageError(ignoreNotExist(err))
	}
	return api.Transfer{ID: digest, SizeBytes: info.Size()}, nil
}

// AppendUpload appends a chunk of at most [ChunkBytes] to a session's upload of
// a blob, and stores the blob if complete is set. It does nothing if the
// repository already contains the blob. Uploads survive a restart.
//
// It returns [api.Conflict] unless offset is the size in [Service.UploadStatus],
// and [api.TooLarge] for an oversized chunk or blob. If the complete blob does
// not match the digest, it discards the upload and returns [api.Invalid].
func (s *Service) AppendUpload(
	ctx context.Context, repo, session, digest string, offset int64, complete bool, body io.Reader,
) (api.Transfer, error) {
	chunk, err := io.ReadAll(io.LimitReader(body, ChunkBytes+1))
	if err != nil {
		return api.Transfer{}, api.Errorf(api.Unavailable, "the chunk was interrupted; send it again")
	}
	if len(chunk) > ChunkBytes {
		return api.Transfer{}, api.Errorf(api.TooLarge, "a chunk must not exceed %d bytes", ChunkBytes)
	}
	id := sessionUploadID(session, digest)
	unlock, err := s.uploads.lock(ctx, repo, id)
	if err != nil {
		return api.Transfer{}, err
	}
	defer unlock()
	status, err := s.uploadStatus(repo, id, digest)
	if err != nil || status.Complete {
		return status, err
	}
	if offset != status.SizeBytes {
		return api.Transfer{}, api.Errorf(api.Conflict,
			"the chunk has offset %d, but the server has %d bytes; resume from there", offset, status.SizeBytes)
	}
	u, err := s.openLockedUpload(ctx, repo, id, offset == 0)
	if err != nil {
		return api.Transfer{}, err
	}
	defer u.close()
	if err = u.append(bytes.NewReader(chunk)); err == nil && complete {
		err = u.commit(digest)
	} else if err == nil {
		err = u.flush()
	}
	if err != nil {
		return api.Transfer{}, err
	}
	return s.uploadStatus(repo, id, digest)
}

func newUploadID() string { return uuid.NewV4().String() }

// sessionUploadID derives an ID, so that no record of the upload is needed.
func sessionUploadID(session, digest string) string {
	return godigest.FromString(session + " " + digest).Encoded()
}

// upload is a blob upload that one request has opened. The request must call
// close.
type upload struct {
	s      *Service
	repo   *repository
	id     string
	writer distribution.BlobWriter
	closed bool
	unlock func() // nil if the caller holds the lock
}

// startUpload creates an empty upload.
func (s *Service) startUpload(ctx context.Context, repo, id string) (*upload, error) {
	return s.openUpload(ctx, repo, id, true)
}

// resumeUpload opens an upload once no other request is using it. It returns
// [api.NotFound] if there is no such upload.
func (s *Service) resumeUpload(ctx context.Context, repo, id string) (*upload, error) {
	if _, err := uuid.Parse(id); err != nil {
		return nil, uploadNotFound()
	}
	return s.openUpload(ctx, repo, id, false)
}

func uploadNotFound() error {
	return api.Errorf(api.NotFound, "the upload does not exist or has expired; push the image again")
}

func (s *Service) openUpload(ctx context.Context, repo, id string, create bool) (*upload, error) {
	unlock, err := s.uploads.lock(ctx, repo, id)
	if err != nil {
		return nil, err
	}
	u, err := s.openLockedUpload(ctx, repo, id, create)
	if err != nil {
		unlock()
		return nil, err
	}
	u.unlock = unlock
	return u, nil
}

func (s *Service) openLockedUpload(ctx context.Context, repo, id string, create bool) (*upload, error) {
	r, err := s.repository(ctx, repo)
	if err != nil {
		return nil, err
	}
	s.gcMu.RLock() // garbage collection removes empty directories
	defer s.gcMu.RUnlock()
	dir := s.dir.upload(repo, id)
	if create {
		// Distribution's Create cannot be given an ID.
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, storageError(fmt.Errorf("start upload: %w", err))
		}
		started := []byte(s.cfg.Clock().UTC().Format(time.RFC3339))
		if err := os.WriteFile(filepath.Join(dir, "startedat"), started, 0o600); err != nil {
			return nil, storageError(fmt.Errorf("start upload: %w", err))
		}
	}
	writer, err := r.blobs.Resume(r.ctx, id)
	if _, corrupt := errors.AsType[*time.ParseError](err); corrupt || errors.Is(err, distribution.ErrBlobUploadUnknown) {
		return nil, errors.Join(uploadNotFound(), os.RemoveAll(dir))
	}
	if err != nil {
		return nil, storageError(fmt.Errorf("open upload: %w", err))
	}
	return &upload{s: s, repo: r, id: id, writer: writer}, nil
}

// append adds content to the upload. If reading fails, the upload retains what
// was read. If the disk is full or the blob is too large, it is discarded.
func (u *upload) append(content io.Reader) error {
	content = &spaceGuard{content: content, dir: u.s.cfg.Dir}
	_, err := u.writer.ReadFrom(io.LimitReader(content, maxBlobBytes+1-u.writer.Size()))
	if err == nil && u.writer.Size() > maxBlobBytes {
		u.discard()
		return api.Errorf(api.TooLarge, "a layer must not exceed %d GiB", maxBlobBytes>>30)
	}
	if err != nil {
		return u.failed(fmt.Errorf("write blob: %w", err))
	}
	return nil
}

// failed converts err, and discards the upload if it may have filled the disk.
func (u *upload) failed(err error) error {
	if err = storageError(err); errors.Is(err, api.StorageFull) {
		u.discard()
	}
	return err
}

// flush makes the upload's content durable. It cannot be used afterwards.
func (u *upload) flush() error {
	if err := u.writer.Close(); err != nil {
		u.discard() // the content is in an unknown state
		return storageError(fmt.Errorf("write blob: %w", err))
	}
	u.closed = true
	return u.s.touch(u.s.dir.upload(u.repo.name, u.id))
}

// commit verifies the upload and adds it to the repository. It discards the
// upload on failure.
func (u *upload) commit(digest string) error {
	s := u.s
	s.gcMu.RLock()
	defer s.gcMu.RUnlock()
	defer s.changes.Add(1)
	err := s.removeIfCorrupt(digest)
	if err == nil {
		_, err = u.writer.Commit(u.repo.ctx, v1.Descriptor{Digest: godigest.Digest(digest)})
	}
	if err != nil {
		u.discard()
		if _, ok := errors.AsType[distribution.ErrBlobInvalidDigest](err); ok {
			return api.Errorf(api.Invalid, "the uploaded content does not match %s and was discarded", digest)
		}
		return storageError(fmt.Errorf("store blob: %w", err))
	}
	u.closed = true
	return s.touch(s.dir.blobLinks(u.repo.name).link(digest))
}

// discard deletes the upload. If that fails, garbage collection retries.
func (u *upload) discard() {
	u.closed = true
	_ = u.writer.Cancel(u.repo.ctx) // closes the file; fails if it is already closed
	if err := os.RemoveAll(u.s.dir.upload(u.repo.name, u.id)); err != nil {
		u.s.cfg.Log.Warn("failed to delete a registry upload", "repository", u.repo.name, "err", err)
	}
}

// close flushes the upload, unless it is closed, and lets other requests use it.
func (u *upload) close() {
	if !u.closed {
		if err := u.flush(); err != nil {
			u.s.cfg.Log.Warn("failed to save a registry upload", "repository", u.repo.name, "err", err)
		}
	}
	if u.unlock != nil {
		u.unlock()
	}
}

// uploadLocks lets one request at a time use each upload.
type uploadLocks struct {
	held sync.Map // "REPOSITORY ID" to a channel that is closed on unlock
}

// tryLock returns either a function that releases the lock, or a channel that is
// closed when the current holder releases it.
func (l *uploadLocks) tryLock(repo, id string) (unlock func(), busy <-chan struct{}) {
	key, released := repo+" "+id, make(chan struct{})
	if other, held := l.held.LoadOrStore(key, released); held {
		return nil, other.(chan struct{})
	}
	return func() {
		l.held.Delete(key)
		close(released)
	}, nil
}

func (l *uploadLocks) lock(ctx context.Context, repo, id string) (unlock func(), err error) {
	for {
		unlock, busy := l.tryLock(repo, id)
		if unlock != nil {
			return unlock, nil
		}
		select {
		case <-busy:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
