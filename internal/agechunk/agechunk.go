// Package agechunk encrypts a file as a sequence of age messages, one for each
// chunk of [api.TransferChunkBytes]. Unlike a single age stream, such a file can be
// continued by another process, so uploads survive restarts.
//
// Anyone who knows the public key can create or reorder chunks. Callers must
// authenticate the file by its digest. See PROTOCOL.md, "Transfers".
package agechunk

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"

	"github.com/beckon-fleet/beckon/api"
)

// Sizes from the age specification (https://c2sp.org/age), in bytes.
const (
	headerSize = 168 + 16 // one X25519 recipient, and the payload nonce
	blockSize  = 64 << 10
	tagSize    = 16 // per block
)

// Size is the size in bytes of every encrypted chunk but the last.
const Size = headerSize + api.TransferChunkBytes + api.TransferChunkBytes/blockSize*tagSize

// CiphertextSize returns the encrypted size of a file of size bytes.
func CiphertextSize(size int64) int64 {
	chunks := (size + api.TransferChunkBytes - 1) / api.TransferChunkBytes
	blocks := (size + blockSize - 1) / blockSize
	return size + chunks*headerSize + blocks*tagSize
}

// Key is an age X25519 identity.
type Key struct{ *age.X25519Identity }

// GenerateKey returns a new random key.
func GenerateKey() (Key, error) {
	identity, err := age.GenerateX25519Identity()
	return Key{identity}, err
}

// ParseKey parses the result of a key's String method. Its error does not quote
// the key.
func ParseKey(text string) (Key, error) {
	identity, err := age.ParseX25519Identity(text)
	if err != nil {
		return Key{}, errors.New("the key of the transfer is missing or invalid")
	}
	return Key{identity}, nil
}

// Encrypt encrypts one chunk for the public key recipient.
func Encrypt(recipient string, chunk []byte) ([]byte, error) {
	r, err := age.ParseX25519Recipient(recipient)
	if err != nil {
		return nil, err
	}
	ciphertext := bytes.NewBuffer(make([]byte, 0, CiphertextSize(int64(len(chunk)))))
	w, err := age.Encrypt(ciphertext, r)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(chunk)
	if err = errors.Join(err, w.Close()); err != nil {
		return nil, err
	}
	return ciphertext.Bytes(), nil
}

// Decrypt decrypts one chunk.
func (k Key) Decrypt(ciphertext []byte) ([]byte, error) {
	chunk := bytes.NewBuffer(make([]byte, 0, len(ciphertext)+bytes.MinRead))
	r, err := age.Decrypt(bytes.NewReader(ciphertext), k.X25519Identity)
	if err == nil {
		_, err = chunk.ReadFrom(r)
	}
	if err != nil {
		return nil, fmt.Errorf("decrypt chunk: %w", err)
	}
	return chunk.Bytes(), nil
}

// NewReader returns a reader that decrypts a file of size encrypted bytes.
func (k Key) NewReader(ciphertext io.ReaderAt, size int64) io.Reader {
	return &reader{key: k, ciphertext: ciphertext, size: size, chunk: bytes.NewReader(nil)}
}

type reader struct {
	key          Key
	ciphertext   io.ReaderAt
	offset, size int64
	chunk        io.Reader
}

func (r *reader) Read(p []byte) (int, error) {
	for {
		n, err := r.chunk.Read(p)
		if !errors.Is(err, io.EOF) || r.offset >= r.size {
			return n, err
		}
		if n > 0 {
			return n, nil
		}
		section := io.NewSectionReader(r.ciphertext, r.offset, min(Size, r.size-r.offset))
		next, err := age.Decrypt(section, r.key.X25519Identity)
		if err != nil {
			// Not wrapped, so that a truncated chunk cannot pass for the end of the file.
			return 0, fmt.Errorf("decrypt chunk: %v", err)
		}
		r.chunk, r.offset = next, r.offset+Size
	}
}
