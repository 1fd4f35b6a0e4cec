package pki

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"time"
)

// Stage makes the next keys and has the nodes learn to trust them; the old ones go
// on signing everything. It reports whether that is new: while keys are staged, it
// changes nothing.
func (a *Authority) Stage() (staged bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	t := a.trust.Load()
	if t.next != nil {
		return false, nil
	}
	next, err := newKeys(a.clock())
	if err != nil {
		return false, fmt.Errorf("make the next keys: %w", err)
	}
	err = a.replace(&trust{generation: t.generation + 1, now: t.now, next: &next})
	return err == nil, err
}

// Finish puts the staged keys in the place of the old ones, which are gone then:
// who trusts only those is shut out. It reports whether any were staged.
func (a *Authority) Finish() (finished bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	t := a.trust.Load()
	if t.next == nil {
		return false, nil
	}
	// The server's certificate is of the old CA: a start that found it beside the
	// new one would take it for damaged.
	if err := os.Remove(a.path(serverFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("remove the server's old certificate: %w", err)
	}
	if err := a.replace(&trust{generation: t.generation + 1, now: *t.next}); err != nil {
		return false, err
	}
	return true, a.renewServer()
}

// BumpGeneration gives the keys that a backup brought into a folder a generation which no
// node has seen. So each of them looks what it is to trust, and renews: by that the
// keys it made since the backup are known here again.
func BumpGeneration(dir string, clock func() time.Time) error {
	a := &Authority{dir: dir, clock: clock}
	t, err := a.readKeys()
	if err != nil {
		return a.refuse(KeysFile, err)
	}
	a.trust.Store(t)
	return a.replace(&trust{generation: max(t.generation+1, clock().Unix()), now: t.now, next: t.next})
}

// replace changes what the fleet trusts. It holds once it is on the disk.
func (a *Authority) replace(t *trust) error {
	t.since = a.clock().UTC()
	if err := t.complete(t.since); err != nil {
		return err
	}
	if err := a.writeKeys(t); err != nil {
		return err
	}
	a.trust.Store(t)
	if err := a.publish(); err != nil { // the next start writes it
		slog.Warn("the CA's public file is that of before", "because", err)
	}
	return nil
}
