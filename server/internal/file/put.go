package file

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"io"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// PutOptions configures an upload.
type PutOptions struct {
	SHA256  string // expected hex digest of the body; optional
	Encrypt bool   // encrypt the body before it reaches storage
}

// upload is content that has been received but is not yet in the database.
type upload struct {
	blob.Descriptor

	// The remaining fields are set only if the upload is encrypted.
	key         string // age identity
	fingerprint string // keyed hash of the plaintext
	replaces    string // ID of a corrupt file with the same plaintext
}

// MaxSize returns the maximum size of an upload in bytes.
func (s *Service) MaxSize() int64 { return cmp.Or(s.maxSize, api.MaxFileBytes) }

// Put handles [api.PutFile]. Uploading existing content returns the existing
// file. If that file is corrupt, an unencrypted one is repaired and an encrypted
// one is replaced by a new file. A rejected upload leaves nothing in storage.
func (s *Service) Put(ctx context.Context, body io.Reader, o PutOptions) (api.PutFileResponse, error) {
	return s.put(ctx, body, o, recordUploader)
}

// Store is like [Service.Put] for an archive that the server created. The file is
// encrypted, and no operator is recorded as its uploader.
func (s *Service) Store(ctx context.Context, body io.Reader) (api.File, error) {
	res, err := s.put(store.WithoutHooks(ctx), body, PutOptions{Encrypt: true},
		func(*store.Tx, string) error { return nil })
	return res.File, err
}

// put stores body and calls record with the file's ID in the same transaction.
func (s *Service) put(
	ctx context.Context, body io.Reader, o PutOptions, record func(tx *store.Tx, id string) error,
) (res api.PutFileResponse, err error) {
	ctx = context.WithoutCancel(ctx) // an early disconnect appears as an incomplete body
	w, err := s.blobs.Create(ctx, blob.Files)
	if err != nil {
		return res, store.UploadError(err)
	}
	defer w.Close()
	var u upload
	if o.Encrypt {
		u, err = s.receiveEncrypted(ctx, w, body, o.SHA256)
	} else {
		_, err = s.receive(w, body, o.SHA256)
	}
	if err != nil {
		return res, store.UploadError(err)
	}
	err = s.store.WithLock(ctx, lockName, store.LockShared, func(ctx context.Context) error {
		res, err = s.commit(ctx, w, u, record)
		return err
	})
	return res, err
}

// commit stores the blob and the row of an upload.
func (s *Service) commit(
	ctx context.Context, w blob.Writer, u upload, record func(tx *store.Tx, id string) error,
) (res api.PutFileResponse, err error) {
	if u.Descriptor, err = w.Commit(); err != nil {
		return res, store.UploadError(err)
	}
	// If this fails, Sweep later removes the unreferenced blob.
	err = s.store.Mutate(ctx, func(tx *store.Tx) (err error) {
		if res, err = s.findOrInsert(tx, u); err != nil {
			return err
		}
		return record(tx, res.ID)
	})
	if err == nil && res.SHA256 != u.SHA256 { // the same plaintext is already stored under another key
		s.removeContent(ctx, u.SHA256)
	}
	return res, err
}

// receive copies body to w, validates it and returns its SHA-256 hash.
func (s *Service) receive(w io.Writer, body io.Reader, wantSHA256 string) ([]byte, error) {
	d, err := blob.Receive(w, body, s.MaxSize(), wantSHA256)
	if err != nil {
		return nil, err
	}
	if d.Size == 0 {
		return nil, api.Errorf(api.Invalid, "request body is empty; send a tar or tar.gz archive")
	}
	return hex.DecodeString(d.SHA256)
}

// findOrInsert adds an upload to the database unless its content is already there.
func (s *Service) findOrInsert(tx *store.Tx, u upload) (res api.PutFileResponse, err error) {
	if err := markReplaced(tx, u.replaces); err != nil {
		return res, err
	}
	encrypted := u.key != ""
	if encrypted {
		res.File, err = acquireWhere(tx, hasFingerprint, u.fingerprint)
	} else {
		res.File, err = acquireWhere(tx, `sha256 = $1`, u.SHA256)
	}
	switch {
	case err == nil && res.Encrypted != encrypted:
		// Having the ciphertext must not give the uploader access to the key.
		return res, api.Errorf(api.Invalid,
			"the body is the ciphertext of an encrypted file; upload the original archive")
	case err == nil:
		return res, nil
	case !errors.Is(err, sql.ErrNoRows):
		return res, fmt.Errorf("find file: %w", err)
	}
	res = api.PutFileResponse{Created: true, File: api.File{
		ID: tx.NewID("file"), SHA256: u.SHA256, SizeBytes: u.Size, Encrypted: encrypted, CreatedAt: tx.Now,
	}}
	_, err = tx.Exec(`
		INSERT INTO files (id, sha256, size_bytes, encrypted, fingerprint, created_at, last_used_at)
		VALUES ($1, $2, $3, $4, $5, $6, $6)`,
		res.ID, u.SHA256, u.Size, encrypted, u.fingerprint, tx.Now.UnixMilli())
	if err == nil && encrypted {
		err = s.vault.Put(tx, keyID(res.ID), []byte(u.key))
	}
	if err != nil {
		return res, fmt.Errorf("store file: %w", err)
	}
	return res, event.Record(tx, api.Event{
		Kind: "file_stored", Subject: res.ID, Message: fmt.Sprintf("%d bytes", u.Size),
	})
}
