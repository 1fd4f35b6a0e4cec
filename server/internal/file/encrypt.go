package file

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// hasFingerprint is an SQL condition that matches an encrypted file by its fingerprint,
// the keyed hash of its plaintext. The redundant <> condition lets the database use a
// partial index.
const hasFingerprint = `fingerprint = $1 AND fingerprint <> ''`

// keyID returns the vault ID of a file's key.
func keyID(fileID string) string { return "file/" + fileID }

// Key returns the age identity that decrypts a file, or "" if the file is not
// encrypted. It returns [api.NotFound] if there is no such file.
func (s *Service) Key(tx *store.Tx, id string) (string, error) {
	f, err := scan(tx.QueryRow(selectFiles+`WHERE id = $1`, id))
	if err != nil || !f.Encrypted {
		return "", lookupError(err, id)
	}
	key, err := s.vault.Get(tx, keyID(id))
	return string(key), err
}

// ContentID returns an opaque value that is equal for files with the same plaintext,
// even if one was deleted before the other was uploaded. It returns [api.NotFound] if
// there is no such file.
func ContentID(tx *store.Tx, id string) (content string, err error) {
	err = tx.QueryRow(`SELECT COALESCE(NULLIF(fingerprint, ''), sha256) FROM files WHERE id = $1`, id).Scan(&content)
	return content, lookupError(err, id)
}

// receiveEncrypted is like receive, but encrypts body with a new key.
func (s *Service) receiveEncrypted(
	ctx context.Context, w io.Writer, body io.Reader, wantSHA256 string,
) (u upload, err error) {
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		return u, fmt.Errorf("generate file key: %w", err)
	}
	u.key = identity.String()
	out := &errWriter{w: w} // age does not wrap every write error
	encrypter, err := age.Encrypt(out, identity.Recipient())
	if err != nil {
		return u, fmt.Errorf("write file: %w", errors.Join(err, out.err))
	}
	sum, err := s.receive(encrypter, body, wantSHA256)
	if err != nil {
		return u, err
	}
	if err := encrypter.Close(); err != nil {
		return u, fmt.Errorf("write file: %w", err)
	}
	err = s.store.View(ctx, func(tx *store.Tx) (err error) {
		u.fingerprint, err = s.vault.Fingerprint(tx, "file", sum)
		return err
	})
	if err == nil {
		u.replaces, err = s.findCorrupt(ctx, u.fingerprint)
	}
	return u, err
}

// FindEncrypted returns the encrypted file whose plaintext has the given SHA-256
// hash, or the zero File if there is none.
func (s *Service) FindEncrypted(ctx context.Context, sha256 []byte) (f api.File, err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		fingerprint, err := s.vault.Fingerprint(tx, "file", sha256)
		if err == nil {
			f, err = scan(tx.QueryRow(selectFiles+`WHERE `+hasFingerprint, fingerprint))
		}
		return err
	})
	if errors.Is(err, sql.ErrNoRows) {
		return api.File{}, nil
	}
	return f, err
}

// findCorrupt returns the ID of the file with the given fingerprint if it exists
// and is corrupt, and "" otherwise.
func (s *Service) findCorrupt(ctx context.Context, fingerprint string) (string, error) {
	var f api.File
	err := s.store.View(ctx, func(tx *store.Tx) (err error) {
		f, err = scan(tx.QueryRow(selectFiles+`WHERE `+hasFingerprint, fingerprint))
		return err
	})
	if errors.Is(err, sql.ErrNoRows) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("find file: %w", err)
	}
	content, err := blob.OpenVerified(ctx, s.blobs, blob.Files, Descriptor(f))
	if errors.Is(err, blob.ErrCorrupt) {
		return f.ID, nil
	}
	if err != nil {
		return "", fmt.Errorf("verify file %s: %w", f.ID, err)
	}
	return "", content.Close()
}

// markReplaced excludes a corrupt encrypted file from deduplication. It cannot
// be repaired in place, because revisions pin the digest of its ciphertext and
// encryption is randomized. Its key is retained for nodes that have cached the file.
func markReplaced(tx *store.Tx, id string) error {
	if id == "" {
		return nil
	}
	marked, err := tx.ExecAffected(`UPDATE files SET fingerprint = '' WHERE id = $1 AND fingerprint <> ''`, id)
	if err != nil || !marked {
		return err
	}
	return event.Record(tx, api.Event{
		Kind: "file_replaced", Subject: id,
		Message: "the file is corrupt and was uploaded again under a new ID; revisions that use it cannot download it",
	})
}

// errWriter records write errors for callers that do not wrap them.
type errWriter struct {
	w   io.Writer
	err error
}

func (w *errWriter) Write(p []byte) (int, error) {
	n, err := w.w.Write(p)
	w.err = err
	return n, err
}
