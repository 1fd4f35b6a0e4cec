package registry

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"time"
	"uuid"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/store"
	godigest "github.com/opencontainers/go-digest"
)

const (
	// ChunkBytes is the largest chunk that [Service.AppendUpload] accepts.
	ChunkBytes = api.TransferChunkBytes

	// maxBlobBytes limits the size of one layer.
	maxBlobBytes = 20 << 30

	// An upload's directory holds a staging file and an [uploadState].
	uploadDataFile  = "data"
	uploadStateFile = "state"
)

// UploadStatus returns how much of a blob has been uploaded. session identifies the
// uploader, such as a build task. A blob that the repository already contains is
// complete, and is protected from garbage collection for [gracePeriod].
func (s *Service) UploadStatus(ctx context.Context, repo, session, digest string) (status api.Transfer, err error) {
	err = s.withUpload(ctx, repo, sessionUploadID(session, digest), 0, func(ctx context.Context, u *upload) error {
		status, err = u.status(ctx, digest)
		return err
	})
	return status, err
}

func (u *upload) status(ctx context.Context, digest string) (api.Transfer, error) {
	size, ok, err := u.s.useBlob(ctx, u.repo, digest)
	if err != nil {
		return api.Transfer{}, err
	}
	if ok {
		return api.Transfer{ID: digest, SizeBytes: size, Complete: true, SHA256: hexOf(digest)}, nil
	}
	return api.Transfer{ID: digest, SizeBytes: u.size}, nil
}

// AppendUpload appends a chunk of at most [ChunkBytes] to a session's upload of
// a blob, and stores the blob if complete is set. It does nothing if the
// repository already contains the blob. Any server can continue an upload.
//
// It returns [api.Conflict] unless offset is the size in [Service.UploadStatus],
// and [api.TooLarge] for an oversized chunk or blob. If the complete blob does
// not match the digest, it discards the upload and returns [api.Invalid].
func (s *Service) AppendUpload(
	ctx context.Context, repo, session, digest string, offset int64, complete bool, body io.Reader,
) (status api.Transfer, err error) {
	chunk, err := io.ReadAll(io.LimitReader(body, ChunkBytes+1))
	if err != nil {
		return api.Transfer{}, api.Errorf(api.Unavailable, "the chunk was interrupted; send it again")
	}
	if len(chunk) > ChunkBytes {
		return api.Transfer{}, api.Errorf(api.TooLarge, "a chunk must not exceed %d bytes", ChunkBytes)
	}
	err = s.withUpload(ctx, repo, sessionUploadID(session, digest), 0, func(ctx context.Context, u *upload) error {
		if status, err = u.status(ctx, digest); err != nil || status.Complete {
			return err
		}
		if offset != u.size {
			return api.Errorf(api.Conflict,
				"the chunk has offset %d, but the server has %d bytes; resume from there", offset, u.size)
		}
		if err := u.append(ctx, bytes.NewReader(chunk)); err != nil {
			return err
		}
		if status.SizeBytes = u.size; !complete {
			return u.save(ctx)
		}
		status.Complete, status.SHA256 = true, hexOf(digest)
		return u.commit(ctx, digest)
	})
	if err != nil {
		return api.Transfer{}, err
	}
	return status, nil
}

func newUploadID() string { return uuid.NewV4().String() }

// sessionUploadID derives an upload's ID, so that the ID need not be stored.
func sessionUploadID(session, digest string) string {
	return godigest.FromString(session + " " + digest).Encoded()
}

// upload is a blob upload that one request has locked.
type upload struct {
	s        *Service
	repo, id string

	savedAt time.Time // zero if the upload does not exist
	size    int64     // in bytes
	sum     hash.Hash // of the first size bytes
}

// uploadState records an upload's progress. It is written after the content, so a
// crash leaves only unrecorded content, which the next write replaces.
type uploadState struct {
	SavedAt   time.Time `json:"saved_at"`
	SizeBytes int64     `json:"size_bytes"`
	HashState []byte    `json:"hash_state"`
}

// withUpload locks an upload, which need not exist, and passes it to fn. fn is not
// canceled with ctx, so that it can save what a client sent before it disconnected.
func (s *Service) withUpload(
	ctx context.Context, repo, id string, flags store.LockMode, fn func(context.Context, *upload) error,
) error {
	if err := validateRepository(repo); err != nil {
		return err
	}
	mode := store.LockExclusive | store.LockNoCancel | flags
	return s.cfg.Store.WithLock(ctx, "registry upload "+repo+" "+id, mode, func(ctx context.Context) error {
		u := &upload{s: s, repo: repo, id: id, sum: sha256.New()}
		data, err := blob.ReadObject(ctx, s.cfg.Storage, u.name(uploadStateFile), maxSmallObjectBytes)
		if ignoreMissing(err) != nil {
			return storageError(fmt.Errorf("open upload: %w", err))
		}
		var state uploadState // if it is corrupt, the upload does not exist
		if json.Unmarshal(data, &state) == nil &&
			u.sum.(encoding.BinaryUnmarshaler).UnmarshalBinary(state.HashState) == nil {
			u.savedAt, u.size = state.SavedAt, state.SizeBytes
		}
		return fn(ctx, u)
	})
}

// resumeUpload is like withUpload for an ID that a client sent. It returns
// [api.NotFound] if there is no such upload.
func (s *Service) resumeUpload(ctx context.Context, repo, id string, fn func(context.Context, *upload) error) error {
	if _, err := uuid.Parse(id); err != nil {
		return uploadNotFound()
	}
	return s.withUpload(ctx, repo, id, 0, func(ctx context.Context, u *upload) error {
		if u.savedAt.IsZero() {
			return uploadNotFound()
		}
		return fn(ctx, u)
	})
}

func uploadNotFound() error {
	return api.Errorf(api.NotFound, "the upload does not exist or has expired; push the image again")
}

func (u *upload) name(file string) string { return uploadDir(u.repo, u.id) + "/" + file }

// create stores an empty upload, unless the upload exists.
func (u *upload) create(ctx context.Context) error {
	if !u.savedAt.IsZero() {
		return nil
	}
	return u.s.withoutGC(ctx, u.save) // garbage collection removes empty repositories
}

// save records the content that was appended.
func (u *upload) save(ctx context.Context) error {
	u.savedAt = u.s.cfg.Clock()
	hashState, err := u.sum.(encoding.BinaryMarshaler).MarshalBinary()
	if err != nil {
		return err
	}
	data, err := json.Marshal(uploadState{u.savedAt, u.size, hashState})
	if err == nil {
		err = blob.WriteObject(ctx, u.s.cfg.Storage, u.name(uploadStateFile), data)
	}
	if err != nil {
		return storageError(fmt.Errorf("save upload: %w", err))
	}
	return nil
}

// append adds content to the upload, creating it if necessary. The caller must then
// save or commit it. If reading fails, the upload retains what was read. If the disk
// is full or the blob is too large, it is discarded.
func (u *upload) append(ctx context.Context, content io.Reader) error {
	if err := u.create(ctx); err != nil {
		return err
	}
	limit := maxBlobBytes + 1 - u.size
	limited := &io.LimitedReader{R: content, N: limit}
	n, err := u.s.cfg.Storage.WriteStaged(ctx, u.name(uploadDataFile), u.size, io.TeeReader(limited, u.sum))
	if u.size += n; u.size > maxBlobBytes {
		u.discard(ctx)
		return api.Errorf(api.TooLarge, "a layer must not exceed %d GiB", maxBlobBytes>>30)
	}
	if err == nil {
		return nil
	}
	switch err = storageError(fmt.Errorf("write blob: %w", err)); {
	case errors.Is(err, errMissing):
		u.discard(ctx)
		return uploadNotFound()
	case errors.Is(err, api.StorageFull):
		u.discard(ctx)
	case n > 0 && n == limit-limited.N: // all that was hashed is stored
		return errors.Join(err, u.save(ctx))
	}
	return err
}

// commit verifies the uploaded content, stores it as a blob in the repository and
// deletes the upload. It overwrites an existing blob, because that may be corrupt.
func (u *upload) commit(ctx context.Context, digest string) error {
	s := u.s
	defer u.discard(ctx)
	if godigest.NewDigest(godigest.SHA256, u.sum).String() != digest {
		return api.Errorf(api.Invalid, "the uploaded content does not match %s and was discarded", digest)
	}
	// Write the repository's reference to the blob (its link file) before the blob
	// itself. The reference protects the blob from garbage collection, so gcLock need
	// not be held during a long copy. Also delete the upload's state now, so that
	// nothing can append to the staging file: the blob may be a hard link to it.
	err := s.withoutGC(ctx, func(ctx context.Context) error {
		return cmp.Or(s.link(ctx, blobLinks(u.repo), digest), s.cfg.Storage.Delete(ctx, u.name(uploadStateFile)))
	})
	if err != nil {
		return storageError(err)
	}
	defer s.changes.Add(1)
	content, err := s.cfg.Storage.GetStaged(ctx, u.name(uploadDataFile), 0, u.size)
	if err == nil {
		defer content.Close()
		err = s.cfg.Storage.Put(ctx, blobData(digest), content, u.size)
	}
	if errors.Is(err, errMissing) {
		return uploadNotFound()
	}
	if err != nil {
		return storageError(fmt.Errorf("store blob: %w", err))
	}
	return nil
}

// discard deletes the upload. If that fails, garbage collection retries.
func (u *upload) discard(ctx context.Context) {
	if err := u.s.cfg.Storage.DeleteAll(ctx, uploadDir(u.repo, u.id)); err != nil {
		u.s.cfg.Log.Warn("failed to delete a registry upload", "repository", u.repo, "err", err)
	}
}
