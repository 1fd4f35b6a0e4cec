package pki

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/beckon-fleet/beckon/internal/durable"
)

// KeysFile is the file in the data directory that holds the CA and signing
// keys. Storing them together makes each rotation step a single atomic write.
const KeysFile = "keys.json"

// storedKeys is the JSON format of KeysFile.
type storedKeys struct {
	Generation int64          `json:"generation"`
	Since      time.Time      `json:"since"`
	Keys       []storedKeySet `json:"keys"` // the current keys, then the staged keys during a rotation
}

// storedKeySet holds two PEM bundles, each a private key and its certificate.
type storedKeySet struct {
	CA      string `json:"ca"`
	Signing string `json:"signing"`
}

func (a *Authority) loadKeys() error {
	if !a.exists(KeysFile) {
		if err := a.createKeys(); err != nil {
			return err
		}
	}
	t, err := a.readKeys()
	if err != nil {
		return a.keyFileError(KeysFile, err)
	}
	a.trust.Store(t)
	return nil
}

// createKeys generates the keys for a new cluster. It fails if other files show
// that the cluster already had keys.
func (a *Authority) createKeys() (err error) {
	if a.exists(caCertFile) || a.exists(serverCertFile) {
		return a.keyFileError(KeysFile, fs.ErrNotExist)
	}
	t := &trustState{generation: 1, since: a.clock().UTC()}
	if t.current, err = newKeys(t.since); err != nil {
		return fmt.Errorf("generate keys: %w", err)
	}
	return a.writeKeys(t)
}

func (a *Authority) writeKeys(t *trustState) error {
	k := storedKeys{Generation: t.generation, Since: t.since}
	for _, set := range t.keySets() {
		ca, err := set.ca.encodePEM()
		if err != nil {
			return err
		}
		signing, err := set.signing.encodePEM()
		if err != nil {
			return err
		}
		k.Keys = append(k.Keys, storedKeySet{string(ca), string(signing)})
	}
	data, err := json.MarshalIndent(k, "", "  ")
	if err != nil {
		return fmt.Errorf("encode keys: %w", err)
	}
	return durable.Write(a.path(KeysFile), append(data, '\n'), 0o600)
}

// readKeys reads and validates KeysFile.
func (a *Authority) readKeys() (*trustState, error) {
	data, err := durable.ReadPrivate(a.path(KeysFile))
	if err != nil {
		return nil, err
	}
	return parseKeys(data, a.clock())
}

func parseKeys(data []byte, now time.Time) (t *trustState, err error) {
	var k storedKeys
	if err := json.Unmarshal(data, &k); err != nil {
		return nil, fmt.Errorf("file is corrupt: %w", err)
	}
	if k.Generation < 1 || len(k.Keys) < 1 || len(k.Keys) > 2 {
		return nil, errors.New("file is corrupt: invalid generation or number of key sets")
	}
	t = &trustState{generation: k.Generation, since: k.Since}
	for i, stored := range k.Keys {
		var set keySet
		if set.ca, err = parseBundle([]byte(stored.CA)); err == nil {
			set.signing, err = parseBundle([]byte(stored.Signing))
		}
		if err == nil {
			err = checkKeys(set)
		}
		if err != nil {
			return nil, fmt.Errorf("file is corrupt: %w", err)
		}
		if i == 0 {
			t.current = set
		} else {
			t.next = &set
		}
	}
	return t, t.buildDocumentAndChain(now)
}

// Read validates the KeysFile in dir and returns its contents and state. It
// does not modify dir.
func Read(dir string, clock func() time.Time) (data []byte, s State, err error) {
	a := &Authority{dir: dir, clock: clock}
	if data, err = a.read(); err != nil {
		return nil, s, err
	}
	return data, a.State(), nil
}

// Load returns an Authority for the existing keys in dir without modifying dir,
// so maintenance commands can use the signing key while the server is running.
func Load(dir string, clock func() time.Time) (*Authority, error) {
	a := &Authority{dir: dir, clock: clock}
	_, err := a.read()
	return a, err
}

func (a *Authority) read() (data []byte, err error) {
	if data, err = os.ReadFile(a.path(KeysFile)); err != nil {
		return nil, a.keyFileError(KeysFile, err)
	}
	t, err := parseKeys(data, a.clock())
	if err != nil {
		return nil, a.keyFileError(KeysFile, err)
	}
	a.trust.Store(t)
	return data, nil
}

// keyFileError describes an unusable key file and how to recover.
func (a *Authority) keyFileError(file string, cause error) error {
	if errors.Is(cause, fs.ErrPermission) {
		return fmt.Errorf("%s cannot be used by user %d: %w: change its owner to the user the server runs as",
			a.path(file), os.Geteuid(), cause)
	}
	if errors.Is(cause, fs.ErrNotExist) {
		cause = errors.New("file is missing")
	}
	return fmt.Errorf("%s cannot be used: %w: restore it from a backup; "+
		"it is never regenerated, because nodes would not trust new keys", a.path(file), cause)
}
