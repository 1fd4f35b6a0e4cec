package registry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/beckon-fleet/beckon/api"
	"github.com/distribution/distribution/v3"
	"github.com/distribution/distribution/v3/registry/storage"
	"github.com/distribution/reference"
	godigest "github.com/opencontainers/go-digest"
)

// HasBlob reports whether a repository contains a layer or configuration. If so,
// the blob is protected from garbage collection for [gracePeriod].
func (s *Service) HasBlob(_ context.Context, repo, digest string) (bool, error) {
	_, ok, err := s.useBlob(repo, digest)
	return ok, err
}

// useBlob is like [Service.HasBlob], but also returns the size in bytes.
func (s *Service) useBlob(repo, digest string) (size int64, ok bool, err error) {
	if err := errors.Join(validateRepository(repo), validateDigest(digest)); err != nil {
		return 0, false, err
	}
	s.gcMu.RLock()
	defer s.gcMu.RUnlock()
	links := s.dir.blobLinks(repo)
	if size, err = s.linkedSize(links, digest); err != nil {
		return 0, false, storageError(ignoreNotExist(err))
	}
	return size, true, s.touch(links.link(digest))
}

// linkedSize returns the size of a blob in bytes. The error is [fs.ErrNotExist]
// if the link or the blob is missing, or the link is corrupt.
func (s *Service) linkedSize(links linkDir, digest string) (int64, error) {
	target, err := os.ReadFile(links.link(digest))
	if err != nil {
		return 0, err
	}
	if string(target) != digest {
		return 0, fs.ErrNotExist
	}
	info, err := os.Stat(s.dir.blob(digest))
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// openBlob opens a blob, which remains readable if it is deleted. The error is
// [fs.ErrNotExist] if the blob is missing or has another size.
func (s *Service) openBlob(digest string, size int64) (io.ReadSeekCloser, error) {
	f, err := os.Open(s.dir.blob(digest))
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && info.Size() != size {
		err = fs.ErrNotExist
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// removeIfCorrupt deletes a blob that does not match its digest, because
// Distribution never overwrites one.
func (s *Service) removeIfCorrupt(digest string) error {
	f, err := os.Open(s.dir.blob(digest))
	if err != nil {
		return storageError(ignoreNotExist(err))
	}
	defer f.Close()
	actual, err := godigest.FromReader(f)
	if err != nil || actual.String() == digest {
		return storageError(err)
	}
	s.cfg.Log.Warn("deleting a corrupt blob from the registry", "digest", digest)
	defer s.changes.Add(1)
	return storageError(ignoreNotExist(os.Remove(f.Name())))
}

// PutBlob streams a layer or configuration into a repository. It returns
// [api.Invalid] if the content does not match the digest, and [api.TooLarge] if
// it exceeds [maxBlobBytes]. Errors from content are wrapped.
func (s *Service) PutBlob(ctx context.Context, repo, digest string, content io.Reader) error {
	if err := validateDigest(digest); err != nil {
		return err
	}
	u, err := s.startUpload(ctx, repo, newUploadID())
	if err != nil {
		return err
	}
	defer u.close()
	if err := u.append(content); err != nil {
		u.discard()
		return err
	}
	return u.commit(digest)
}

// mount adds a blob of another repository to repo. It reports false if the other
// repository does not contain the blob.
func (s *Service) mount(ctx context.Context, repo, from, digest string) (bool, error) {
	r, err := s.repository(ctx, repo)
	if err != nil {
		return false, err
	}
	named, err := reference.WithName(from)
	if err != nil {
		return false, fmt.Errorf("mount blob: %w", err)
	}
	source, err := reference.WithDigest(named, godigest.Digest(digest))
	if err != nil {
		return false, api.Errorf(api.Invalid, "invalid digest to mount: %v", err)
	}
	s.gcMu.RLock()
	defer s.gcMu.RUnlock()
	w, err := r.blobs.Create(r.ctx, storage.WithMountFrom(source))
	if _, ok := errors.AsType[distribution.ErrBlobMounted](err); ok {
		return true, s.touch(s.dir.blobLinks(repo).link(digest))
	}
	if err == nil { // Distribution started an upload instead
		err = w.Cancel(r.ctx)
	}
	return false, storageError(err)
}

// Usage describes the stored blobs, including manifests.
type Usage struct {
	Blobs     int
	SizeBytes int64

	changes int64 // value of Service.changes before the measurement
}

// Usage measures the stored blobs. The result is cached until they change.
func (s *Service) Usage() (Usage, error) {
	changes := s.changes.Load()
	if cached := s.usage.Load(); cached != nil && cached.changes == changes {
		return *cached, nil
	}
	sizes, err := s.dir.blobSizes()
	if err != nil {
		return Usage{}, fmt.Errorf("measure registry: %w", err)
	}
	usage := Usage{Blobs: len(sizes), changes: changes}
	for _, size := range sizes {
		usage.SizeBytes += size
	}
	s.usage.Store(&usage)
	return usage, nil
}
