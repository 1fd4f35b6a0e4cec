package vault

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/internal/durable"
)

// keyFile is the path of the secret key file. Each line is a key of 32
// base64-encoded bytes (the output of `openssl rand -base64 32`). The first key
// encrypts new vault keys, which in turn encrypt the stored values. The file has more
// than one key only during a key rotation.
//
// The file is read whenever a vault key is loaded or created, so a change takes
// effect without a restart.
type keyFile string

// IsKeyFile reports whether path is a readable, well-formed secret key file.
func IsKeyFile(path string) bool {
	_, err := keyFile(path).read()
	return err == nil
}

// read returns at least one key, or an error.
func (f keyFile) read() ([]key, error) {
	data, err := os.ReadFile(string(f))
	if err != nil {
		return nil, err
	}
	return parseKeys(data)
}

func parseKeys(data []byte) (keys []key, err error) {
	for line := range bytes.Lines(data) {
		raw, err := base64.StdEncoding.Strict().DecodeString(strings.TrimSpace(string(line)))
		if err != nil || len(raw) != keySize {
			return nil, errors.New("file is corrupt: each line must be 32 bytes in base64")
		}
		k, err := keyFromBytes(raw)
		if err != nil {
			return nil, err
		}
		keys = append(keys, k)
	}
	if len(keys) == 0 {
		return nil, errors.New("file is empty")
	}
	return keys, nil
}

func encodeKeys(keys []key) (data []byte) {
	for _, k := range keys {
		data = append(base64.StdEncoding.AppendEncode(data, k.raw), '\n')
	}
	return data
}

func (f keyFile) write(keys ...key) error { return durable.Write(string(f), encodeKeys(keys), 0o600) }

// keys is like read, but its errors explain how to recover the file.
func (f keyFile) keys() ([]key, error) {
	keys, err := f.read()
	if err != nil {
		return nil, f.unusable(err)
	}
	return keys, nil
}

func (f keyFile) find(id string) (key, error) {
	keys, err := f.keys()
	if err != nil {
		return key{}, err
	}
	i := slices.IndexFunc(keys, func(k key) bool { return k.id == id })
	if i < 0 {
		return key{}, f.unusable(fmt.Errorf("key %s, which encrypts stored secrets, is not in the file", id))
	}
	return keys[i], nil
}

// unusable wraps an error about the key file with instructions for recovering it.
// Generating a new file is not an option, because stored secrets need the old keys.
func (f keyFile) unusable(cause error) error {
	switch {
	case errors.Is(cause, fs.ErrPermission):
		return fmt.Errorf("cannot use %s as user %d: %w; change its owner to the user the server runs as",
			f, os.Geteuid(), cause)
	case errors.Is(cause, fs.ErrNotExist):
		cause = errors.New("file is missing")
	}
	return fmt.Errorf("cannot use %s: %w; restore it from a backup or copy it from another server, "+
		"because the CA and all secrets are encrypted with this secret key", f, cause)
}
