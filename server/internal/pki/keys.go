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

// KeysFile holds all that the fleet trusts, so that it is there as a whole or not
// at all, and a rotation is one step.
const KeysFile = "keys.json"

// The files of before, of one CA and one signing key. Their keys are taken over.
const (
	caFile      = "ca.pem"
	signingFile = "signing.pem"
)

// kept is the text of KeysFile.
type kept struct {
	Generation int64      `json:"generation"`
	Since      time.Time  `json:"since"`
	Keys       []keptKeys `json:"keys"` // in use; in a rotation the next ones behind them
}

// keptKeys are PEM: a private key, and its certificate.
type keptKeys struct {
	CA      string `json:"ca"`
	Signing string `json:"signing"`
}

func (a *Authority) loadKeys() error {
	if !a.there(KeysFile) {
		if err := a.firstKeys(); err != nil {
			return err
		}
	}
	t, err := a.readKeys()
	if err != nil {
		return a.refuse(KeysFile, err)
	}
	a.trust.Store(t)
	for _, name := range []string{caFile, signingFile} {
		if err := os.Remove(a.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove old keys: %w", err)
		}
	}
	return nil
}

// firstKeys makes the keys of a cluster, or takes over those of before.
func (a *Authority) firstKeys() (err error) {
	t := &trust{generation: 1, since: a.clock().UTC()}
	switch {
	case a.there(caFile) || a.there(signingFile):
		if t.now.ca, err = readBundle(a.path(caFile)); err == nil {
			err = checkCA(t.now.ca)
		}
		if err != nil {
			return a.refuse(caFile, err)
		}
		if t.now.signing, err = readBundle(a.path(signingFile)); err == nil {
			err = checkKeys(t.now)
		}
		if err == nil {
			err = t.complete(t.since)
		}
		if err != nil {
			return a.refuse(signingFile, err)
		}
	case a.there(publicFile) || a.there(serverFile):
		return a.refuse(KeysFile, fs.ErrNotExist)
	default:
		if t.now, err = newKeys(t.since); err != nil {
			return fmt.Errorf("make keys: %w", err)
		}
	}
	return a.writeKeys(t)
}

func (a *Authority) writeKeys(t *trust) error {
	k := kept{Generation: t.generation, Since: t.since}
	for _, one := range t.all() {
		ca, err := one.ca.text()
		if err != nil {
			return err
		}
		signing, err := one.signing.text()
		if err != nil {
			return err
		}
		k.Keys = append(k.Keys, keptKeys{string(ca), string(signing)})
	}
	text, err := json.MarshalIndent(k, "", "  ")
	if err != nil {
		return fmt.Errorf("encode keys: %w", err)
	}
	return durable.Write(a.path(KeysFile), append(text, '\n'), 0o600)
}

// readKeys takes the file only when all in it is good.
func (a *Authority) readKeys() (*trust, error) {
	text, err := durable.ReadPrivate(a.path(KeysFile))
	if err != nil {
		return nil, err
	}
	return parseKeys(text, a.clock())
}

func parseKeys(text []byte, now time.Time) (t *trust, err error) {
	var k kept
	if err := json.Unmarshal(text, &k); err != nil {
		return nil, fmt.Errorf("it is damaged: %w", err)
	}
	if k.Generation < 1 || len(k.Keys) < 1 || len(k.Keys) > 2 {
		return nil, errors.New("it is damaged: it holds no keys, or too many")
	}
	t = &trust{generation: k.Generation, since: k.Since}
	for i, texts := range k.Keys {
		var one keys
		if one.ca, err = parseBundle([]byte(texts.CA)); err == nil {
			one.signing, err = parseBundle([]byte(texts.Signing))
		}
		if err == nil {
			err = checkKeys(one)
		}
		if err != nil {
			return nil, fmt.Errorf("it is damaged: %w", err)
		}
		if i == 0 {
			t.now = one
		} else {
			t.next = &one
		}
	}
	return t, t.complete(now)
}

// Read is the text of KeysFile in a data folder, once all in it has proved to be
// good, and how the keys stand. It changes nothing, and makes nothing.
func Read(dir string, clock func() time.Time) (text []byte, s State, err error) {
	a := &Authority{dir: dir, clock: clock}
	if text, err = a.read(); err != nil {
		return nil, s, err
	}
	return text, a.State(), nil
}

// Load is Read for who signs beside a server that may be running.
func Load(dir string, clock func() time.Time) (*Authority, error) {
	a := &Authority{dir: dir, clock: clock}
	_, err := a.read()
	return a, err
}

func (a *Authority) read() (text []byte, err error) {
	if text, err = os.ReadFile(a.path(KeysFile)); err != nil {
		return nil, a.refuse(KeysFile, err)
	}
	t, err := parseKeys(text, a.clock())
	if err != nil {
		return nil, a.refuse(KeysFile, err)
	}
	a.trust.Store(t)
	return text, nil
}

// refuse says what is wrong with a file that is never made anew.
func (a *Authority) refuse(file string, why error) error {
	if errors.Is(why, fs.ErrPermission) {
		return fmt.Errorf("%s cannot be used by user %d: %w: give it to the user that the server runs as", a.path(file), os.Geteuid(), why)
	}
	if errors.Is(why, fs.ErrNotExist) {
		why = errors.New("it is missing")
	}
	return fmt.Errorf("%s cannot be used: %w: restore it from a backup; a new one is never made in its place, because the nodes trust the old one", a.path(file), why)
}
