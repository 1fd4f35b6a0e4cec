package file_test

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func putEncrypted(t *testing.T, f *servertest.Fleet, text string) api.PutFileResponse {
	t.Helper()
	res, err := f.Files.Put(t.Context(), strings.NewReader(text), file.PutOptions{Encrypt: true, SHA256: hash(text)})
	must(t, err)
	return res
}

func decryptionKey(t *testing.T, f *servertest.Fleet, id string) (key string) {
	t.Helper()
	must(t, f.Store.View(t.Context(), func(tx *store.Tx) (err error) {
		key, err = f.Files.Key(tx, id)
		return err
	}))
	return key
}

// wantPlaintext verifies and decrypts a stored file as a node would.
func wantPlaintext(t *testing.T, f *servertest.Fleet, stored api.File, want string) {
	t.Helper()
	ciphertext := durabletest.Files(t, filesDir(f))[stored.SHA256]
	if !stored.Encrypted || hash(ciphertext) != stored.SHA256 || int64(len(ciphertext)) != stored.SizeBytes {
		t.Errorf("file = %+v, want it to describe the stored ciphertext", stored)
	}
	identity, err := age.ParseX25519Identity(decryptionKey(t, f, stored.ID))
	must(t, err)
	r, err := age.Decrypt(strings.NewReader(ciphertext), identity)
	must(t, err)
	if got, err := io.ReadAll(r); string(got) != want || err != nil {
		t.Errorf("plaintext = %.20q, %v; want %.20q", got, err, want)
	}
}

func TestEncryptedUploadsAreDeduplicated(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		first, other := putEncrypted(t, f, "one"), putEncrypted(t, f, "two")
		if again := putEncrypted(t, f, "one"); again.Created || again.File != first.File || len(listBlobs(t, f)) != 2 {
			t.Errorf("second Put() = %+v with blobs %v, want the existing file", again, listBlobs(t, f))
		}
		wantPlaintext(t, f, first.File, "one")
		if decryptionKey(t, f, first.ID) == decryptionKey(t, f, other.ID) {
			t.Error("two files have the same key")
		}
		if f.Count(t, `FROM files WHERE fingerprint = $1`, hash("one")) != 0 {
			t.Error("the database contains the hash of the plaintext")
		}
		if plain := put(t, f, "one"); !plain.Created || decryptionKey(t, f, plain.ID) != "" {
			t.Errorf("unencrypted Put() = %+v, want a separate file without a key", plain)
		}
		_, err := f.Files.Delete(t.Context(), api.DeleteFileRequest{ID: first.ID})
		if keys := f.Count(t, `FROM vault WHERE id LIKE 'file/%'`); keys != 1 || err != nil {
			t.Errorf("Delete() = %v and left %d keys, want 1", err, keys)
		}
	})
}

// atEOF is an empty reader that calls a function when it is read. As the last part of
// an io.MultiReader, it runs once the preceding content has been consumed.
type atEOF func()

func (fn atEOF) Read([]byte) (int, error) {
	fn()
	return 0, io.EOF
}

func TestPlaintextIsNotStoredDuringUpload(t *testing.T) {
	t.Parallel()
	f := servertest.New(t, servertest.SQLite(t))
	text, stored := strings.Repeat("plaintext", 30_000), ""
	body := io.MultiReader(strings.NewReader(text), atEOF(func() {
		for _, content := range durabletest.Files(t, filesDir(f)) {
			stored += content
		}
	}))
	res, err := f.Files.Put(t.Context(), body, file.PutOptions{Encrypt: true})
	must(t, err)
	if len(stored) < len(text)/2 || strings.Contains(stored, "plaintext") {
		t.Errorf("storage held %d bytes (%.20q), want most of the upload, encrypted", len(stored), stored)
	}
	wantPlaintext(t, f, res.File, text)
}

func TestUploadReplacesCorruptEncryptedFile(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		old := putEncrypted(t, f, "one")
		must(t, os.WriteFile(filepath.Join(filesDir(f), old.SHA256), make([]byte, old.SizeBytes), 0o600))
		replacement := putEncrypted(t, f, "one")
		wantPlaintext(t, f, replacement.File, "one")
		if again := putEncrypted(t, f, "one"); !replacement.Created || again.ID != replacement.ID {
			t.Errorf("uploads = %+v and %+v, want the same new file", replacement, again)
		}
		if got := f.EventKinds(t, old.ID); !slices.Equal(got, []string{"file_stored", "file_replaced"}) {
			t.Errorf("events = %v, want [file_stored file_replaced]", got)
		}
		if decryptionKey(t, f, old.ID) == "" {
			t.Error("the old key was deleted, but nodes may have cached the file")
		}
	})
}

func TestLimitedTokenCanUseOnlyItsUploads(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		stored := putEncrypted(t, f, "one")
		shop := auth.WithOperator(t.Context(), auth.Operator{ID: "opt_1", Apps: []string{"shop"}})
		blog := auth.WithOperator(t.Context(), auth.Operator{ID: "opt_2", Apps: []string{"blog"}})
		_, err := f.Files.Put(shop, strings.NewReader("one"), file.PutOptions{Encrypt: true})
		must(t, err)
		ciphertext := durabletest.Files(t, filesDir(f))[stored.SHA256]
		_, err = f.Files.Put(blog, strings.NewReader(ciphertext), file.PutOptions{})
		wantError(t, "upload of the ciphertext", err, api.Invalid, "ciphertext")
		for ctx, want := range map[context.Context]error{t.Context(): nil, shop: nil, blog: api.NotFound} {
			err := f.Store.View(ctx, func(tx *store.Tx) error { return file.CheckAccess(tx, stored.ID) })
			if !errors.Is(err, want) {
				t.Errorf("CheckAccess() limited to %v = %v, want %v", auth.AllowedApps(ctx), err, want)
			}
		}
	})
}
