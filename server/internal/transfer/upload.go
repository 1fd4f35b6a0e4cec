package transfer

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding"
	"encoding/hex"
	"errors"
	"fmt"
	"io"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/agechunk"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Create implements [api.CreateTransfer].
func (s *Service) Create(ctx context.Context, _ api.CreateTransferRequest) (api.Transfer, error) {
	var r record
	err := idempotency.Mutate(ctx, s.cfg.Store, &r.Transfer, func(tx *store.Tx) (err error) {
		r, _, err = s.create(tx, record{Info: Info{Purpose: Import}})
		tx.AddAuditNote("created transfer " + r.ID)
		return err
	})
	return r.Transfer, err
}

// findForOperator is like find, but returns [api.NotFound] for the off-node copy of a
// backup, because operators manage those through the backup API.
func findForOperator(tx *store.Tx, id string) (record, error) {
	r, err := find(tx, id)
	if err == nil && r.Purpose == Copy {
		return record{}, notFound(id)
	}
	return r, err
}

// Get implements [api.GetTransfer].
func (s *Service) Get(ctx context.Context, req api.TransferRequest) (api.Transfer, error) {
	var r record
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		r, err = findForOperator(tx, req.ID)
		return err
	})
	return r.Transfer, err
}

// Discard implements [api.DeleteTransfer].
func (s *Service) Discard(ctx context.Context, req api.DeleteTransferRequest) (api.Transfer, error) {
	var r record
	err := idempotency.Mutate(ctx, s.cfg.Store, &r.Transfer, func(tx *store.Tx) (err error) {
		if r, err = findForOperator(tx, req.ID); err != nil {
			return err
		}
		tx.AddAuditNote("deleted transfer " + r.ID)
		return s.Delete(tx, r.ID)
	})
	return r.Transfer, err
}

// GetUpload implements [api.GetUpload].
func (s *Service) GetUpload(ctx context.Context, req api.TransferRequest) (api.Transfer, error) {
	r, _, err := s.findUpload(ctx, req.ID, auth.CallerFrom(ctx).Node)
	return r.Transfer, err
}

// findUpload returns a transfer that uploader may write. uploader is a node ID,
// or "" for an operator.
func (s *Service) findUpload(ctx context.Context, id, uploader string) (r record, key agechunk.Key, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		if r, err = find(tx, id); err != nil {
			return err
		}
		if r.uploader != uploader || uploader == "" && r.Purpose != Import {
			return notFound(id)
		}
		key, err = s.key(tx, r)
		return err
	})
	return r, key, err
}

// PutContent implements [api.PutTransferContent]. Each chunk of body is stored as it
// arrives. Only the request that completes the upload is audited.
func (s *Service) PutContent(
	ctx context.Context, req api.PutTransferRequest, body io.Reader,
) (t api.Transfer, err error) {
	chunk := bytes.NewBuffer(make([]byte, 0, api.TransferChunkBytes+bytes.MinRead))
	for offset := req.Offset; ; offset += api.TransferChunkBytes {
		chunk.Reset()
		if _, err := chunk.ReadFrom(io.LimitReader(body, api.TransferChunkBytes)); err != nil {
			return t, incompleteBody(err)
		}
		ended := chunk.Len() < api.TransferChunkBytes
		if chunk.Len() == 0 && offset > req.Offset && !req.Complete {
			return t, nil
		}
		part := api.PutTransferRequest{ID: req.ID, Offset: offset, Complete: req.Complete && ended}
		if t, err = s.appendChunk(ctx, "", part, chunk.Bytes()); err != nil || ended {
			return t, err
		}
	}
}

// PutChunk implements [api.PutUploadChunk].
func (s *Service) PutChunk(ctx context.Context, req api.PutTransferRequest, body io.Reader) (api.Transfer, error) {
	node := auth.CallerFrom(ctx).Node
	_, key, err := s.findUpload(ctx, req.ID, node)
	if err != nil {
		return api.Transfer{}, err
	}
	ciphertext := bytes.NewBuffer(make([]byte, 0, agechunk.Size+1+bytes.MinRead))
	if _, err := ciphertext.ReadFrom(io.LimitReader(body, agechunk.Size+1)); err != nil {
		return api.Transfer{}, incompleteBody(err)
	}
	if ciphertext.Len() > agechunk.Size {
		return api.Transfer{}, api.Errorf(api.TooLarge, "an encrypted chunk is at most %d bytes", agechunk.Size)
	}
	chunk, err := key.Decrypt(ciphertext.Bytes())
	if err != nil {
		return api.Transfer{}, api.Errorf(api.Invalid,
			"the body is not an age message for the transfer's recipient").WithCause(err)
	}
	return s.appendChunk(ctx, node, req, chunk)
}

// incompleteBody returns an error that clients retry after checking the offset.
func incompleteBody(cause error) error {
	return api.Errorf(api.Conflict,
		"request body is incomplete; get the transfer and continue from its size_bytes").WithCause(cause)
}

// withFileLock runs fn under the lock on a transfer's staging file. The lock is
// never held while reading a request, so a stalled client cannot block its own retry.
func (s *Service) withFileLock(ctx context.Context, id string, fn func(context.Context) error) error {
	// Without LockNoCancel, a commit could outlast the lock.
	return s.cfg.Store.WithLock(ctx, "transfer file "+id, store.LockExclusive|store.LockNoCancel, fn)
}

// appendChunk calls storeChunk under the lock, even if the client has disconnected.
func (s *Service) appendChunk(
	ctx context.Context, uploader string, req api.PutTransferRequest, chunk []byte,
) (t api.Transfer, err error) {
	err = s.withFileLock(context.WithoutCancel(ctx), req.ID, func(ctx context.Context) error {
		t, err = s.storeChunk(ctx, uploader, req, chunk)
		return err
	})
	return t, err
}

// storeChunk encrypts and stores a chunk. The chunk is on disk before the database
// records the new size, so a crash leaves at most one unrecorded chunk, which the retry
// overwrites.
func (s *Service) storeChunk(
	ctx context.Context, uploader string, req api.PutTransferRequest, chunk []byte,
) (t api.Transfer, err error) {
	r, key, err := s.findUpload(ctx, req.ID, uploader)
	if err != nil {
		return t, err
	}
	if err := s.checkChunk(r, req, int64(len(chunk))); err != nil {
		return t, err
	}
	var ciphertext []byte
	if len(chunk) > 0 {
		if ciphertext, err = agechunk.Encrypt(key.Recipient().String(), chunk); err != nil {
			return t, err
		}
	}
	if err := r.advance(chunk, ciphertext, req.Complete); err != nil {
		return t, err
	}
	_, err = s.cfg.Staging.WriteStaged(ctx, r.ID, agechunk.CiphertextSize(req.Offset), bytes.NewReader(ciphertext))
	if errors.Is(err, blob.ErrCorrupt) {
		return t, api.Errorf(api.InvalidState, "the server lost part of transfer %s; start a new upload", r.ID)
	}
	if err != nil {
		return t, diskError(err)
	}
	audited := r.Complete && r.Purpose == Import
	if !audited {
		ctx = store.WithoutHooks(ctx)
	}
	return r.Transfer, s.cfg.Store.Mutate(ctx, func(tx *store.Tx) error {
		updated, err := tx.ExecAffected(`
			UPDATE transfers SET size_bytes = $3, sha256 = $4, ciphertext_sha256 = $5, hash_state = $6
			WHERE id = $1 AND size_bytes = $2 AND sha256 = '' AND NOT deleted`,
			r.ID, req.Offset, r.SizeBytes, r.SHA256, r.ciphertextSHA256, store.JSON(r.hashState))
		if err != nil || !updated {
			return cmp.Or(err, notFound(r.ID))
		}
		if !audited {
			return nil
		}
		return event.Record(tx, api.Event{
			Kind: "transfer_uploaded", Subject: r.ID, Message: fmt.Sprintf("%d bytes", r.SizeBytes),
		})
	})
}

// checkChunk returns an error unless a chunk of size bytes may be appended to r.
func (s *Service) checkChunk(r record, req api.PutTransferRequest, size int64) error {
	switch total := r.SizeBytes + size; {
	case req.Offset != r.SizeBytes:
		return api.Errorf(api.Conflict, "offset is %d, but the transfer has %d bytes", req.Offset, r.SizeBytes)
	case r.Complete:
		return api.Errorf(api.InvalidState, "transfer %s is complete and cannot be changed", r.ID)
	case total > s.cfg.MaxSize:
		return s.tooLarge()
	case r.wantSize > 0 && total > r.wantSize:
		return api.Errorf(api.TooLarge, "the file is larger than the expected %d bytes", r.wantSize)
	case total == 0:
		return api.Errorf(api.Invalid, "the file is empty")
	case !req.Complete && size != api.TransferChunkBytes:
		return api.Errorf(api.Invalid, "the size of a part must be a multiple of %d bytes, unless complete=true "+
			"marks it as the last; continue from offset %d", api.TransferChunkBytes, r.SizeBytes)
	case req.Complete && total < r.wantSize:
		return api.Errorf(api.Invalid, "the file has %d bytes instead of the expected %d", total, r.wantSize)
	}
	return nil
}

// hashState holds the SHA-256 states of an incomplete upload, so that the final digests
// can be computed without rereading the file. The chunk size is a multiple of the SHA-256
// block size, so the saved state never contains buffered plaintext.
type hashState struct {
	Plaintext  []byte `json:"plaintext,omitempty"`
	Ciphertext []byte `json:"ciphertext,omitempty"`
}

// advance adds a chunk to r's size and digests.
func (r *record) advance(chunk, ciphertext []byte, last bool) error {
	plain, plainErr := continueHash(&r.hashState.Plaintext, chunk)
	encrypted, encryptedErr := continueHash(&r.hashState.Ciphertext, ciphertext)
	if err := errors.Join(plainErr, encryptedErr); err != nil {
		return fmt.Errorf("hash chunk: %w", err)
	}
	r.SizeBytes += int64(len(chunk))
	if !last {
		return nil
	}
	if r.wantSHA256 != "" && plain != r.wantSHA256 {
		return api.Errorf(api.Invalid, "the file has sha256 %s instead of the expected %s", plain, r.wantSHA256)
	}
	r.Complete, r.SHA256, r.ciphertextSHA256, r.hashState = true, plain, encrypted, hashState{}
	return nil
}

// continueHash adds data to a SHA-256 state and returns the digest so far.
func continueHash(state *[]byte, data []byte) (digest string, err error) {
	sum := sha256.New()
	if len(*state) > 0 {
		if err := sum.(encoding.BinaryUnmarshaler).UnmarshalBinary(*state); err != nil {
			return "", err
		}
	}
	sum.Write(data)
	*state, err = sum.(encoding.BinaryMarshaler).MarshalBinary()
	return hex.EncodeToString(sum.Sum(nil)), err
}

// diskError converts a disk failure to an API error.
func diskError(err error) error {
	switch {
	case store.IsDiskFull(err):
		return api.Errorf(api.StorageFull, "the server's disk is almost full (uploads leave %d MiB free); "+
			"free some space and retry", blob.MinFreeBytes>>20).WithCause(err)
	case store.IsIOError(err):
		return api.Errorf(api.Unavailable, "the server's disk is read-only or failing").WithCause(err)
	}
	return err
}
