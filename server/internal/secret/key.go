package secret

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Keys encrypt the values in the database. They lie in a file outside of it, a line
// for each: 32 bytes in base64, as `openssl rand -base64 32` makes them. The first
// one is in use; there are more only while values are being encrypted anew.
type Keys struct {
	path string

	mu      sync.RWMutex
	kept    []key // in the file
	dropped []key // from it: a transaction that has begun may still see what they encrypted
}

type key struct {
	id   string
	text string
	aead cipher.AEAD
}

// OpenKeys reads the file, or makes it where no value is stored yet. It refuses one
// that lacks a key which the database needs.
func OpenKeys(ctx context.Context, st *store.Store, path string) (*Keys, error) {
	needed, err := keysInUse(ctx, st)
	if err != nil {
		return nil, err
	}
	k := &Keys{path: path}
	text, err := durable.ReadPrivate(path)
	if errors.Is(err, fs.ErrNotExist) && len(needed) == 0 {
		return k, k.write(newKey())
	}
	if err == nil {
		k.kept, err = parseKeys(text)
	}
	if err != nil && len(needed) == 0 && !errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%s cannot be used: %w: no secret needs it yet, so remove it, and a new one is made", path, err)
	}
	if err != nil {
		return nil, refuse(path, err)
	}
	for _, id := range needed {
		if _, err := k.find(id); err != nil {
			return nil, refuse(path, err)
		}
	}
	return k, nil
}

// VerifyKeys opens every value in a database with the keys of a file, and says how many
// there are. text is the file's, or nothing where it is no good and no value needs
// it. Nothing is changed.
func VerifyKeys(tx *store.Tx, path string) (text []byte, values int, err error) {
	k := &Keys{path: path}
	text, bad := os.ReadFile(path)
	if bad == nil {
		k.kept, bad = parseKeys(text)
	}
	rows, err := tx.Query(`SELECT secret_id, name, version, key_id, sealed FROM secret_values`)
	if err != nil {
		return nil, 0, fmt.Errorf("read secrets: %w", err)
	}
	defer rows.Close()
	for ; rows.Next(); values++ {
		if bad != nil {
			return nil, values, refuse(path, bad)
		}
		var p place
		var id string
		var sealed []byte
		if err := rows.Scan(&p.set, &p.name, &p.version, &id, &sealed); err != nil {
			return nil, values, fmt.Errorf("read secrets: %w", err)
		}
		if _, err := k.open(id, p, sealed); err != nil {
			return nil, values, err
		}
	}
	if bad != nil {
		text = nil
	}
	return text, values, rows.Err()
}

func keysInUse(ctx context.Context, st *store.Store) (ids []string, err error) {
	err = st.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(`SELECT DISTINCT key_id FROM secret_values ORDER BY key_id`)
		if err != nil {
			return fmt.Errorf("look for keys in use: %w", err)
		}
		ids, err = store.Collect(rows, store.ScanText)
		return err
	})
	return ids, err
}

// refuse says what is wrong with a file that is never made anew.
func refuse(path string, why error) error {
	switch {
	case errors.Is(why, fs.ErrPermission):
		return fmt.Errorf("%s cannot be used by user %d: %w: give it to the user that the server runs as", path, os.Geteuid(), why)
	case errors.Is(why, fs.ErrNotExist):
		why = errors.New("it is missing")
	}
	return fmt.Errorf("%s cannot be used: %w: restore it from a backup; nothing else can read the secrets in the database", path, why)
}

func newKey() key {
	raw := make([]byte, 32)
	rand.Read(raw) // it never fails
	k, err := parseKey(base64.StdEncoding.EncodeToString(raw))
	if err != nil {
		panic(err) // any 32 bytes are a key
	}
	return k
}

func parseKeys(text []byte) (all []key, err error) {
	for line := range bytes.Lines(text) {
		k, err := parseKey(strings.TrimSpace(string(line)))
		if err != nil {
			return nil, err
		}
		all = append(all, k)
	}
	if len(all) == 0 {
		return nil, errors.New("it is damaged: it is empty")
	}
	return all, nil
}

func parseKey(text string) (k key, err error) {
	raw, err := base64.StdEncoding.Strict().DecodeString(text)
	if err != nil || len(raw) != 32 {
		return k, errors.New("it is damaged: a line is not 32 bytes in base64")
	}
	block, err := aes.NewCipher(raw)
	if err == nil {
		k.aead, err = cipher.NewGCMWithRandomNonce(block)
	}
	sum := sha256.Sum256(append([]byte("beckon-secret-key:v1"), raw...))
	k.id, k.text = hex.EncodeToString(sum[:8]), text
	return k, err
}

// write has these keys in the file, and then in use. Who calls it holds mu.
func (k *Keys) write(all ...key) error {
	var text strings.Builder
	for _, one := range all {
		text.WriteString(one.text + "\n")
	}
	if err := durable.Write(k.path, []byte(text.String()), 0o600); err != nil {
		return err
	}
	k.kept = all
	return nil
}

// current is the key in use.
func (k *Keys) current() key {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return k.kept[0]
}

func (k *Keys) find(id string) (key, error) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	for _, one := range slices.Concat(k.kept, k.dropped) {
		if one.id == id {
			return one, nil
		}
	}
	return key{}, fmt.Errorf("it lacks the key %s, with which secrets in the database are encrypted", id)
}

// change has a new key in use, beside those with which values are encrypted.
func (k *Keys) change() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.write(append([]key{newKey()}, k.kept...)...)
}

// alone reports whether the key in use is the only one.
func (k *Keys) alone() bool {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return len(k.kept) == 1
}

// drop takes all but the one in use out of the file.
func (k *Keys) drop() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	old := k.kept[1:]
	if err := k.write(k.kept[0]); err != nil {
		return err
	}
	k.dropped = append(k.dropped, old...)
	return nil
}

// place is where a value belongs. Encrypted, it is worth nothing in another one.
type place struct {
	set     string // its id
	name    string
	version int64
}

func (p place) bytes() []byte {
	return fmt.Appendf(nil, "beckon-secret:v1\x00%s\x00%s\x00%d", p.set, p.name, p.version)
}

func (k key) seal(p place, value string) []byte {
	return k.aead.Seal(nil, nil, []byte(value), p.bytes())
}

// open decrypts what seal has made of a value, with whichever key.
func (k *Keys) open(id string, p place, sealed []byte) (string, error) {
	with, err := k.find(id)
	if err != nil {
		return "", refuse(k.path, err)
	}
	value, err := with.aead.Open(nil, nil, sealed, p.bytes())
	if err != nil {
		return "", fmt.Errorf("decrypt %s of secret set %s: it was changed in the database: %w", p.name, p.set, err)
	}
	return string(value), nil
}
