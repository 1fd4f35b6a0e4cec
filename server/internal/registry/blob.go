package registry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/blob"
	godigest "github.com/opencontainers/go-digest"
)

// maxSmallObjectBytes limits the size of an upload's state file and of a link. A link is
// a file that contains a digest and records that a repository contains that blob.
const maxSmallObjectBytes = 1 << 10

// HasBlob reports whether a repository contains a layer or image config. If so,
// the blob is protected from garbage collection for [gracePeriod].
func (s *Service) HasBlob(ctx context.Context, repo, digest string) (bool, error) {
	_, ok, err := s.useBlob(ctx, repo, digest)
	return ok, err
}

// useBlob is like [Service.HasBlob], but also returns the size in bytes.
func (s *Service) useBlob(ctx context.Context, repo, digest string) (size int64, ok bool, err error) {
	if err := errors.Join(validateRepository(repo), validateDigest(digest)); err != nil {
		return 0, false, err
	}
	err = s.withoutGC(ctx, func(ctx context.Context) error {
		if size, err = s.linkedSize(ctx, blobLinks(repo), digest); err != nil {
			return err
		}
		return s.touch(ctx, blobLinks(repo).link(digest))
	})
	return size, err == nil, storageError(ignoreMissing(err))
}

// linkedSize returns the size of a blob in bytes. The error is [errMissing] if the
// link or the blob is missing, or the link is corrupt.
func (s *Service) linkedSize(ctx context.Context, links linkDir, digest string) (int64, error) {
	target, err := s.readSmallObject(ctx, links.link(digest))
	if err != nil {
		return 0, err
	}
	if target != digest {
		return 0, errMissing
	}
	o, err := s.cfg.Storage.Stat(ctx, blobData(digest))
	return o.Size, err
}

func (s *Service) readSmallObject(ctx context.Context, name string) (string, error) {
	data, err := blob.ReadObject(ctx, s.cfg.Storage, name, maxSmallObjectBytes)
	return string(data), err
}

func (s *Service) write(ctx context.Context, name string, data []byte) error {
	return storageError(blob.WriteObject(ctx, s.cfg.Storage, name, data))
}

// link adds a digest to links. The caller must hold [gcLock].
func (s *Service) link(ctx context.Context, links linkDir, digest string) error {
	if err := s.write(ctx, links.link(digest), []byte(digest)); err != nil {
		return err
	}
	return s.touch(ctx, links.link(digest))
}

// touch marks a link as used now, which protects its content from garbage collection
// for [gracePeriod]. The caller must hold [gcLock].
func (s *Service) touch(ctx context.Context, link string) error {
	return storageError(s.cfg.Storage.Touch(ctx, link, s.cfg.Clock()))
}

// openBlob opens a blob. The error is [errMissing] if the blob is missing or has
// another size.
func (s *Service) openBlob(ctx context.Context, digest string, size int64) (io.ReadSeekCloser, error) {
	return blob.OpenSized(ctx, s.cfg.Storage, blobData(digest), size)
}

// removeIfCorrupt deletes a blob that does not match its digest, so that the next
// push does not skip it.
func (s *Service) removeIfCorrupt(ctx context.Context, digest string) error {
	content, _, err := s.cfg.Storage.Open(ctx, blobData(digest))
	if err != nil {
		return storageError(ignoreMissing(err))
	}
	defer content.Close()
	actual, err := godigest.FromReader(content)
	if err != nil || actual.String() == digest {
		return storageError(err)
	}
	s.cfg.Log.Warn("deleting a corrupt blob from the registry", "digest", digest)
	defer s.changes.Add(1)
	return storageError(s.cfg.Storage.Delete(ctx, blobData(digest)))
}

// PutBlob streams a layer or image config into a repository. It returns
// [api.Invalid] if the content does not match the digest, and [api.TooLarge] if
// it exceeds [maxBlobBytes]. Errors from content are wrapped.
func (s *Service) PutBlob(ctx context.Context, repo, digest string, content io.Reader) error {
	if err := validateDigest(digest); err != nil {
		return err
	}
	return s.withUpload(ctx, repo, newUploadID(), 0, func(ctx context.Context, u *upload) error {
		if err := u.append(ctx, content); err != nil {
			u.discard(ctx)
			return err
		}
		return u.commit(ctx, digest)
	})
}

// mount adds a blob of another repository to repo. It reports false if the other
// repository does not contain the blob. The arguments must have been validated.
func (s *Service) mount(ctx context.Context, repo, from, digest string) (bool, error) {
	err := s.withoutGC(ctx, func(ctx context.Context) error {
		if _, err := s.linkedSize(ctx, blobLinks(from), digest); err != nil {
			return err
		}
		return s.link(ctx, blobLinks(repo), digest)
	})
	return err == nil, storageError(ignoreMissing(err))
}

// Usage describes the stored blobs, including manifests.
type Usage struct {
	Blobs     int
	SizeBytes int64

	changes    int64 // value of Service.changes before the measurement
	measuredAt time.Time
}

// usageMaxAge is how long [Service.Usage] caches its result if other servers may
// change the storage.
const usageMaxAge = time.Minute

// Usage measures the stored blobs. The result is cached until they change.
func (s *Service) Usage(ctx context.Context) (Usage, error) {
	changes, now := s.changes.Load(), s.cfg.Clock()
	if cached := s.usage.Load(); cached != nil && cached.changes == changes &&
		(!s.cfg.Store.Bus().MultiServer() || now.Sub(cached.measuredAt) < usageMaxAge) {
		return *cached, nil
	}
	sizes, err := s.blobSizes(ctx)
	if err != nil {
		return Usage{}, fmt.Errorf("measure registry: %w", err)
	}
	usage := Usage{Blobs: len(sizes), changes: changes, measuredAt: now}
	for _, size := range sizes {
		usage.SizeBytes += size
	}
	s.usage.Store(&usage)
	return usage, nil
}
