package backup

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"filippo.io/age"
	"github.com/beckon-fleet/beckon/api"
)

const (
	ageMagic  = "age-encryption.org/"
	gzipMagic = "\x1f\x8b"

	// scryptWorkFactor makes each passphrase guess cost 64 MiB of memory. It is
	// not higher because creating a backup needs that much memory too, on the host
	// where the server is running.
	scryptWorkFactor = 16
)

// nopWriteCloser adds a no-op Close method to a Writer.
type nopWriteCloser struct{ io.Writer }

func (nopWriteCloser) Close() error { return nil }

// encrypt returns a writer that encrypts to w, or passes data through if
// passphrase is empty.
func encrypt(w io.Writer, passphrase string) (io.WriteCloser, error) {
	if passphrase == "" {
		return nopWriteCloser{w}, nil
	}
	recipient, err := age.NewScryptRecipient(passphrase)
	if err != nil {
		return nil, fmt.Errorf("invalid passphrase: %w", err)
	}
	recipient.SetWorkFactor(scryptWorkFactor)
	encrypted, err := age.Encrypt(w, recipient)
	if err != nil {
		return nil, fmt.Errorf("encrypt the backup: %w", err)
	}
	return encrypted, nil
}

// decrypt reverses encrypt. A passphrase also authenticates the backup, so an
// unencrypted backup is rejected if one is given.
func decrypt(r io.Reader, passphrase string) (io.Reader, error) {
	buffered := bufio.NewReader(r)
	magic, err := buffered.Peek(len(ageMagic))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read the backup: %w", err)
	}
	encrypted := string(magic) == ageMagic
	switch {
	case !encrypted && !strings.HasPrefix(string(magic), gzipMagic):
		return nil, api.Errorf(api.Invalid, "the file is not a Beckon backup")
	case !encrypted && passphrase != "":
		return nil, api.Errorf(api.Invalid,
			"the backup is not encrypted, so it cannot be authenticated: omit the passphrase if you trust it")
	case !encrypted:
		return buffered, nil
	case passphrase == "":
		return nil, api.Errorf(api.Invalid, "the backup is encrypted: provide the passphrase with --passphrase-file")
	}
	identity, err := age.NewScryptIdentity(passphrase)
	if err != nil {
		return nil, fmt.Errorf("invalid passphrase: %w", err)
	}
	plaintext, err := age.Decrypt(buffered, identity)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		return nil, api.Errorf(api.Invalid, "incorrect passphrase for this backup")
	}
	if err != nil {
		return nil, unpackError(err)
	}
	return plaintext, nil
}
