package secret_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/secret"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

// useKeyFile switches the fleet to a new key file and returns its path.
func useKeyFile(t *testing.T, f *servertest.Fleet) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "secret.key")
	reopen(t, f, path)
	return path
}

// reopen reloads the key file as a server restart would.
func reopen(t *testing.T, f *servertest.Fleet, path string) {
	t.Helper()
	keys, err := secret.OpenKeys(t.Context(), f.Store, path)
	if err != nil {
		t.Fatal(err)
	}
	f.Reconfigure(func(cfg *wiring.Config) { cfg.SecretKeys = keys })
	if err := f.Secrets.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// readKeys returns the keys in a key file.
func readKeys(t *testing.T, path string) []string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Fields(string(data))
}

// Rekey re-encrypts every value, including those written concurrently.
func TestRekey(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		path := useKeyFile(t, f)
		a := f.Join(t, "web")
		selector := &api.NodeSelector{Nodes: []string{"web"}}
		old := map[string]string{}
		for i := range 30 { // more than one batch
			old[fmt.Sprint("V", i)] = fmt.Sprint(i)
		}
		set(t, f, api.SetSecretRequest{Secret: "old", Values: old, NodeSelector: selector})
		before := readKeys(t, path)
		var wg sync.WaitGroup
		for i := range 3 {
			wg.Go(func() {
				for j := range 3 {
					_, err := f.Secrets.Set(t.Context(), api.SetSecretRequest{
						Secret:       fmt.Sprint("new-", i),
						Values:       map[string]string{"V": fmt.Sprint(j)},
						NodeSelector: selector,
					})
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
		key, err := f.Secrets.Rekey(t.Context(), api.RekeySecretsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		wg.Wait()
		if after := readKeys(t, path); len(before) != 1 || len(after) != 1 || before[0] == after[0] {
			t.Errorf("key file had %d keys and now has %d, want a single key replaced", len(before), len(after))
		}
		if n := f.Count(t, `FROM secret_values WHERE key_id <> $1`, key.ID); n != 0 {
			t.Errorf("%d values are encrypted with an old key", n)
		}
		reopen(t, f, path)
		sets, _, _ := fetch(t, a, 0)
		if len(sets) != 4 || !maps.Equal(sets["old"].Values, old) || sets["new-2"].Values["V"] != "2" {
			t.Errorf("sets after Rekey = %v, want all four intact", sets)
		}
	})
}

func TestStartResumesInterruptedRekey(t *testing.T) {
	t.Parallel()
	f := servertest.New(t, servertest.SQLite(t))
	path := useKeyFile(t, f)
	a := f.Join(t, "web")
	set(t, f, api.SetSecretRequest{
		Secret:       "db",
		Values:       map[string]string{"A": "1", "B": "2"},
		NodeSelector: &api.NodeSelector{Nodes: []string{"web"}},
	})
	old := readKeys(t, path)[0]
	if _, err := f.Secrets.Rekey(t.Context(), api.RekeySecretsRequest{}); err != nil {
		t.Fatal(err)
	}
	next := readKeys(t, path)[0]
	writeKeys := func(keys ...string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(strings.Join(keys, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	checkResumes := func(desc, key string) {
		t.Helper()
		reopen(t, f, path)
		sets, _, _ := fetch(t, a, 0)
		if len(sets["db"].Values) != 2 || sets["db"].Values["A"] != "1" || sets["db"].Values["B"] != "2" {
			t.Errorf("%s: sets = %v, want db intact", desc, sets)
		}
		if remaining := readKeys(t, path); !slices.Equal(remaining, []string{key}) {
			t.Errorf("%s: key file has %d keys, want only the newest", desc, len(remaining))
		}
	}
	writeKeys(next, old)
	checkResumes("interrupted before removing the old key", next)

	writeKeys(old, next) // simulate a rotation to old that stops after one of two values
	keys, err := secret.OpenKeys(t.Context(), f.Store, path)
	if err != nil {
		t.Fatal(err)
	}
	f.Reconfigure(func(cfg *wiring.Config) { cfg.SecretKeys = keys })
	set(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"B": "2"}})
	checkResumes("interrupted during re-encryption", old)

	for desc, text := range map[string]string{"wrong key": next, "empty file": "", "malformed key": "hello"} {
		writeKeys(text)
		_, err := secret.OpenKeys(t.Context(), f.Store, path)
		if err == nil || !strings.Contains(err.Error(), path) ||
			!strings.Contains(err.Error(), "restore it from a backup") {
			t.Errorf("%s: OpenKeys() = %v, want an error with the path and a remedy", desc, err)
		}
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	_, err = secret.OpenKeys(t.Context(), f.Store, path)
	if err == nil || !strings.Contains(err.Error(), "is missing") {
		t.Errorf("OpenKeys(missing file) = %v, want it reported as missing", err)
	}
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat() = %v, want no key file created while secrets exist", err)
	}
}

func TestTamperedValueFailsToDecrypt(t *testing.T) {
	t.Parallel()
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	set(t, f, api.SetSecretRequest{
		Secret:       "db",
		Values:       map[string]string{"A": "one", "B": "two"},
		NodeSelector: &api.NodeSelector{Nodes: []string{"web"}},
	})
	for desc, tamper := range map[string]string{
		"copied ciphertext": `
			UPDATE secret_values SET sealed = (SELECT sealed FROM secret_values WHERE name = 'A') WHERE name = 'B'`,
		"changed version": `UPDATE secret_values SET version = 7 WHERE name = 'A'`,
	} {
		f.Exec(t, tamper)
		_, err := a.Secrets.Fetch(a.Context(t.Context()), api.DocumentRequest{})
		if err == nil || strings.Contains(err.Error(), "one") {
			t.Errorf("%s: Fetch() = %v, want an error that does not leak the value", desc, err)
		}
		set(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"A": "one", "B": "two"}})
	}
	if sets, _, _ := fetch(t, a, 0); sets["db"].Values["B"] != "two" {
		t.Errorf("sets after rewriting the values = %v, want B=two", sets)
	}
}
