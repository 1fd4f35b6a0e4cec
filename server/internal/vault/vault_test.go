package vault_test

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

type fixture struct {
	*vault.Vault
	t       *testing.T
	store   *store.Store
	keyFile string
	shared  bool // open the vault as one of several servers that share a database
}

func newFixture(t *testing.T, st *store.Store) *fixture {
	f := &fixture{t: t, store: st, keyFile: filepath.Join(t.TempDir(), "secret.key")}
	f.restart()
	return f
}

func forEachBackend(t *testing.T, fn func(*testing.T, *fixture)) {
	t.Parallel()
	storetest.Each(t, func(t *testing.T, st *store.Store) { fn(t, newFixture(t, st)) })
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) restart() {
	f.t.Helper()
	open := vault.Open
	if f.shared {
		open = vault.OpenShared
	}
	v, err := open(f.t.Context(), f.store, f.keyFile)
	f.must(err)
	f.must(v.Start(f.t.Context()))
	f.Vault = v
}

func (f *fixture) update(fn func(*store.Tx) error) error { return f.store.Update(f.t.Context(), fn) }

func (f *fixture) exec(statement string) {
	f.t.Helper()
	f.must(f.update(func(tx *store.Tx) error {
		_, err := tx.Exec(statement)
		return err
	}))
}

func (f *fixture) put(id, value string) error {
	return f.update(func(tx *store.Tx) error { return f.Put(tx, id, []byte(value)) })
}

func (f *fixture) get(id string) (value []byte, err error) {
	err = f.store.View(f.t.Context(), func(tx *store.Tx) error {
		value, err = f.Get(tx, id)
		return err
	})
	return value, err
}

func (f *fixture) wantValue(id, want string) {
	f.t.Helper()
	if got, err := f.get(id); string(got) != want || err != nil {
		f.t.Errorf("Get(%q) = %q, %v; want %q", id, got, err, want)
	}
}

func (f *fixture) rekey() error {
	_, err := f.Rekey(f.t.Context(), api.RekeySecretsRequest{})
	return err
}

func (f *fixture) keys() []string {
	data, err := os.ReadFile(f.keyFile)
	f.must(err)
	return strings.Fields(string(data))
}

func (f *fixture) writeKeys(keys ...string) {
	f.must(os.WriteFile(f.keyFile, []byte(strings.Join(keys, "\n")), 0o600))
}

func TestPutGetDelete(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		for _, value := range []string{"one", "", "\x00\xff"} {
			f.must(f.put("a", value))
			f.wantValue("a", value)
		}
		f.must(f.update(func(tx *store.Tx) error { return vault.Delete(tx, "a") }))
		if _, err := f.get("a"); !errors.Is(err, vault.ErrNotFound) {
			t.Errorf("Get() after Delete = %v, want ErrNotFound", err)
		}
	})
}

func TestCopiedCiphertextFailsToDecrypt(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.must(errors.Join(f.put("a", "canary"), f.put("b", "two")))
		f.exec(`UPDATE vault SET sealed = (SELECT sealed FROM vault WHERE id = 'a') WHERE id = 'b'`)
		_, getErr := f.get("b")
		verifyErr := f.update(func(tx *store.Tx) error {
			_, _, err := vault.Verify(tx, f.keyFile)
			return err
		})
		for _, err := range []error{getErr, verifyErr} {
			if err == nil || !strings.Contains(err.Error(), "was modified") || strings.Contains(err.Error(), "canary") {
				t.Errorf("error = %v, want a modification reported without the value", err)
			}
		}
		f.must(f.put("b", "two"))
		f.wantValue("b", "two")
	})
}

// Rekey re-encrypts every value, including those written concurrently.
func TestRekey(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		for i := range 30 { // more than one batch
			f.must(f.put(fmt.Sprint(i), fmt.Sprint(i)))
		}
		before := f.keys()
		var wg sync.WaitGroup
		errs := make([]error, 3)
		for i := range errs {
			wg.Go(func() { errs[i] = f.put(fmt.Sprint(30+i), fmt.Sprint(30+i)) })
		}
		err := f.rekey()
		wg.Wait()
		f.must(errors.Join(append(errs, err)...))
		if after := f.keys(); len(after) != 1 || before[0] == after[0] {
			t.Errorf("key file has %d keys, want a single new key", len(after))
		}
		f.restart()
		for i := range 33 {
			f.wantValue(fmt.Sprint(i), fmt.Sprint(i))
		}
	})
}

// On PostgreSQL, a key rotation can start and finish while another transaction is open.
func TestPutInOldSnapshotDoesNotUseRetiredKey(t *testing.T) {
	t.Parallel()
	f := newFixture(t, storetest.Open(t, storetest.Postgres(t), time.Now))
	rekeyOnce := sync.OnceValue(f.rekey)
	f.must(f.update(func(tx *store.Tx) error {
		_, err := tx.Exec(`SELECT 1 FROM vault`) // takes the snapshot
		return errors.Join(err, rekeyOnce(), f.Put(tx, "a", []byte("one")))
	}))
	f.restart()
	f.wantValue("a", "one")
}

func TestStartResumesInterruptedRekey(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.must(f.put("a", "one"))
		wantResumed := func(desc string) {
			t.Helper()
			keys := f.keys()
			f.restart()
			if len(keys) != 2 || !slices.Equal(f.keys(), keys[:1]) {
				t.Errorf("%s: had %d keys and now has %d, want the newer of two", desc, len(keys), len(f.keys()))
			}
			f.restart() // drops the retired key from memory
			f.wantValue("a", "one")
		}
		first := f.keys()[0]
		f.must(f.rekey())
		second := f.keys()[0]
		f.writeKeys(second, first)
		wantResumed("after re-encryption")
		f.writeKeys(first, second)
		wantResumed("before re-encryption")

		f.exec(`INSERT INTO vault SELECT 'corrupt', key_id, sealed FROM vault WHERE id = 'a'`)
		if f.rekey() == nil {
			t.Fatal("Rekey() with a corrupt value succeeded")
		}
		f.exec(`DELETE FROM vault WHERE id = 'corrupt'`)
		wantResumed("during re-encryption")
	})
}

func TestOpenRejectsUnusableKeyFile(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		wantError := func(want string) {
			t.Helper()
			_, err := vault.Open(t.Context(), f.store, f.keyFile)
			for _, part := range []string{f.keyFile, want, "restore it from a backup"} {
				if err == nil || !strings.Contains(err.Error(), part) {
					t.Errorf("Open() = %v, want an error containing %q", err, part)
				}
			}
		}
		otherKey := base64.StdEncoding.EncodeToString(make([]byte, 32))
		for text, want := range map[string]string{otherKey: "not in the file", "": "is empty", "hello": "is corrupt"} {
			f.writeKeys(text)
			wantError(want)
		}
		f.must(os.Remove(f.keyFile))
		wantError("is missing")
		if _, err := os.Stat(f.keyFile); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("Stat() = %v, want no key file created", err)
		}
	})
}

func TestDataKeySurvivesRekeyAndIsPerFleet(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		plaintext := []byte("canary")
		var ciphertext []byte
		var fingerprint string
		f.must(f.update(func(tx *store.Tx) (err error) {
			if ciphertext, err = f.Encrypt(tx, "a", plaintext); err == nil {
				fingerprint, err = f.Fingerprint(tx, "a", plaintext)
			}
			return err
		}))
		f.must(f.rekey())
		f.restart()
		other := newFixture(t, storetest.Open(t, "sqlite:"+filepath.Join(t.TempDir(), "db"), time.Now))
		for desc, tt := range map[string]struct {
			vault   *fixture
			purpose string
			wantErr error
		}{
			"same fleet":    {f, "a", nil},
			"other purpose": {f, "b", vault.ErrDecrypt},
			"other fleet":   {other, "a", vault.ErrDecrypt},
		} {
			f.must(tt.vault.update(func(tx *store.Tx) error {
				got, err := tt.vault.Decrypt(tx, tt.purpose, ciphertext)
				if !errors.Is(err, tt.wantErr) || err == nil && !bytes.Equal(got, plaintext) {
					t.Errorf("%s: Decrypt() = %q, %v; want error %v", desc, got, err, tt.wantErr)
				}
				if _, err := tt.vault.Decrypt(tx, tt.purpose, ciphertext[:3]); !errors.Is(err, vault.ErrDecrypt) {
					t.Errorf("%s: Decrypt(truncated) = %v, want ErrDecrypt", desc, err)
				}
				again, err := tt.vault.Fingerprint(tx, tt.purpose, plaintext)
				if same := again == fingerprint; same != (tt.wantErr == nil) {
					t.Errorf("%s: same fingerprint = %t, want %t", desc, same, !same)
				}
				return err
			}))
		}
	})
}

func secretKey(b byte) string { return base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{b}, 32)) }

// newTwoServerFixtures returns two servers' vaults, each with its own copy of the
// secret key.
func newTwoServerFixtures(t *testing.T) (a, b *fixture) {
	t.Parallel()
	st := storetest.Open(t, storetest.MigratedPostgres(t), time.Now)
	open := func() *fixture {
		f := &fixture{t: t, store: st, keyFile: filepath.Join(t.TempDir(), "secret.key"), shared: true}
		f.writeKeys(secretKey(1))
		f.restart()
		return f
	}
	return open(), open()
}

func TestRekeyOnSeveralServers(t *testing.T) {
	a, b := newTwoServerFixtures(t)
	for i := range 25 { // more than one batch
		a.must(a.put(fmt.Sprint(i), fmt.Sprint(i)))
	}
	var wg sync.WaitGroup
	errs := make([]error, 4)
	for i, f := range []*fixture{a, b} {
		wg.Go(func() { errs[i] = f.rekey() })
		wg.Go(func() { errs[2+i] = f.put(fmt.Sprint(25+i), fmt.Sprint(25+i)) })
	}
	wg.Wait()
	a.must(errors.Join(errs...))
	a.must(a.rekey())
	b.must(b.put("27", "27")) // b has not seen the new key yet
	var stored, used int
	a.must(a.store.QueryRow(t.Context(),
		`SELECT (SELECT COUNT(*) FROM vault_keys), COUNT(DISTINCT key_id) FROM vault`).Scan(&stored, &used))
	if stored != 1 || used != 1 {
		t.Errorf("%d vault keys are stored and %d are in use, want 1", stored, used)
	}
	a.restart()
	for _, f := range []*fixture{a, b} {
		for i := range 28 {
			f.wantValue(fmt.Sprint(i), fmt.Sprint(i))
		}
		if !slices.Equal(f.keys(), []string{secretKey(1)}) {
			t.Error("Rekey() changed the secret key file")
		}
	}
}

// The test follows docs/key-rotation.md, "Replace a shared secret key".
func TestReplaceSharedSecretKey(t *testing.T) {
	a, b := newTwoServerFixtures(t)
	a.must(a.put("a", "one"))
	a.writeKeys(secretKey(2), secretKey(1))
	a.restart() // must not switch keys before b has the new one
	b.restart()
	b.writeKeys(secretKey(2), secretKey(1))
	a.must(a.rekey())
	for _, f := range []*fixture{a, b} {
		f.writeKeys(secretKey(2))
		f.wantValue("a", "one")
		f.restart()
		f.wantValue("a", "one")
	}
	a.writeKeys(secretKey(1))
	_, err := vault.OpenShared(t.Context(), a.store, a.keyFile)
	if err == nil || !strings.Contains(err.Error(), "is not in the file") {
		t.Errorf("OpenShared() with the old key = %v, want an error about the key", err)
	}
}
