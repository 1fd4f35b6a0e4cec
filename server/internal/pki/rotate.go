package pki

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"time"
)

// Stage begins a rotation by generating new keys and adding them to the trust
// document, which lists the keys that agents accept. The current keys continue to
// sign. It returns false, and does nothing, if keys are already staged. See
// PROTOCOL.md, "CA rotation".
func (a *Authority) Stage() (staged bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	t := a.trust.Load()
	if t.next != nil {
		return false, nil
	}
	next, err := newKeys(a.clock())
	if err != nil {
		return false, fmt.Errorf("generate new keys: %w", err)
	}
	err = a.commitTrustState(&trustState{generation: t.generation + 1, current: t.current, next: &next})
	return err == nil, err
}

// Finish completes a rotation by replacing the current keys with the staged
// ones. Nodes that trust only the old keys must then rejoin. It returns false
// if no keys were staged.
func (a *Authority) Finish() (finished bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	t := a.trust.Load()
	if t.next == nil {
		return false, nil
	}
	// Remove the old CA's server certificate first. After a crash, Open would
	// otherwise treat it as corrupt.
	if err := os.Remove(a.path(serverCertFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("remove the server's old certificate: %w", err)
	}
	if err := a.commitTrustState(&trustState{generation: t.generation + 1, current: *t.next}); err != nil {
		return false, err
	}
	return true, a.renewServerCert()
}

// BumpGeneration gives the restored keys in dir a generation (version number) that
// no node has seen. Every agent then refetches the trust document and renews its
// certificate, which registers any node keys created since the backup.
func BumpGeneration(dir string, clock func() time.Time) error {
	a := &Authority{dir: dir, clock: clock}
	t, err := a.readKeys()
	if err != nil {
		return a.keyFileError(KeysFile, err)
	}
	a.trust.Store(t)
	return a.commitTrustState(&trustState{
		generation: max(t.generation+1, clock().Unix()), current: t.current, next: t.next,
	})
}

// commitTrustState writes t to disk and then makes it the current state.
func (a *Authority) commitTrustState(t *trustState) error {
	t.since = a.clock().UTC()
	if err := t.buildDocumentAndChain(t.since); err != nil {
		return err
	}
	if err := a.writeKeys(t); err != nil {
		return err
	}
	a.trust.Store(t)
	if err := a.writeCACert(); err != nil { // retried at the next start
		slog.Warn("failed to update the CA certificate file", "err", err)
	}
	return nil
}
