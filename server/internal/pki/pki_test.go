package pki_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// startTime is the initial time of the test clocks.
func startTime() time.Time { return time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC) }

// configForDatabase returns the configuration of a new fleet, without a data directory.
func configForDatabase(t *testing.T, url string) pki.Config {
	t.Helper()
	st := storetest.Open(t, url, startTime)
	v, err := vault.Open(t.Context(), st, filepath.Join(t.TempDir(), "secret.key"))
	if err != nil {
		t.Fatal(err)
	}
	return pki.Config{Store: st, Vault: v, Clock: startTime, Generate: true}
}

// newFleetConfig is like configForDatabase, on SQLite and with a data directory.
func newFleetConfig(t *testing.T) pki.Config {
	t.Helper()
	return inDir(configForDatabase(t, "sqlite:"+filepath.Join(t.TempDir(), "db")), t.TempDir())
}

func inDir(cfg pki.Config, dir string) pki.Config {
	cfg.Dir = dir
	return cfg
}

func withClock(cfg pki.Config, clock func() time.Time) pki.Config {
	cfg.Clock = clock
	return cfg
}

func open(t *testing.T, cfg pki.Config, names ...string) *pki.Authority {
	t.Helper()
	cfg.Names = names
	a, err := pki.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// storedKeys returns the fleet's keys as the JSON that the vault holds.
func storedKeys(t *testing.T, cfg pki.Config) string {
	t.Helper()
	var data []byte
	err := cfg.Store.View(t.Context(), func(tx *store.Tx) (err error) {
		data, err = cfg.Vault.Get(tx, "pki/keys")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// readDir returns the contents of each file in dir, or "directory" for a
// subdirectory.
func readDir(t *testing.T, dir string) map[string]string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for _, entry := range entries {
		all[entry.Name()] = "directory"
		if !entry.IsDir() {
			all[entry.Name()] = read(t, filepath.Join(dir, entry.Name()))
		}
	}
	return all
}

func read(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestOpenCreatesFilesOnce(t *testing.T) {
	cfg := newFleetConfig(t)
	dir, a := cfg.Dir, open(t, cfg)
	for name, mode := range map[string]fs.FileMode{"server.pem": 0o600, "ca.crt": 0o644} {
		info, err := os.Stat(filepath.Join(dir, name))
		if err != nil || info.Mode() != mode {
			t.Errorf("Stat(%s) = %v, %v; want mode %v", name, info, err, mode)
		}
	}
	ca := a.CAs()[0]
	key, ok := ca.PublicKey.(*ecdsa.PublicKey)
	if !ok || key.Curve != elliptic.P256() || !ca.IsCA || !ca.NotAfter.Equal(startTime().AddDate(20, 0, 0)) {
		t.Errorf("CA has key type %T and expires at %v, want ECDSA P-256 and 20 years", ca.PublicKey, ca.NotAfter)
	}
	public, err := seal.ParseCertificate(read(t, filepath.Join(dir, "ca.crt")))
	if err != nil || seal.PinOf(public) != a.Pin() {
		t.Errorf("ca.crt is not the CA: %v", err)
	}
	if _, err := tls.LoadX509KeyPair(filepath.Join(dir, "server.pem"), filepath.Join(dir, "server.pem")); err != nil {
		t.Errorf("LoadX509KeyPair(server.pem): %v", err)
	}
	created := readDir(t, dir)
	if len(created) != 2 {
		t.Errorf("files = %v, want 2", slices.Sorted(maps.Keys(created)))
	}
	reopened := open(t, cfg)
	if !maps.Equal(created, readDir(t, dir)) || reopened.Pin() != a.Pin() || reopened.Signer().ID != a.Signer().ID {
		t.Error("reopening changed the files or keys")
	}
	other := open(t, inDir(cfg, t.TempDir()), "other.example")
	if other.Pin() != a.Pin() || other.Signer().ID != a.Signer().ID {
		t.Error("a server with an empty data directory has different keys")
	}
	if serverCert(t, other).Leaf.VerifyHostname("other.example") != nil ||
		serverCert(t, a).Leaf.VerifyHostname("other.example") == nil {
		t.Error("the servers do not have their own certificates")
	}
}

// keysDocument is the JSON form of the keys in the vault. Each element of Keys maps
// "ca" and "signing" to a PEM bundle: a private key followed by its certificate.
type keysDocument struct {
	Generation int                 `json:"generation"`
	Keys       []map[string]string `json:"keys"`
}

// newKeysDocument returns the keys of a new fleet.
func newKeysDocument(t *testing.T) keysDocument {
	t.Helper()
	cfg := newFleetConfig(t)
	open(t, cfg)
	return parseKeysDocument(t, storedKeys(t, cfg))
}

func parseKeysDocument(t *testing.T, text string) (k keysDocument) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &k); err != nil {
		t.Fatal(err)
	}
	return k
}

// jsonWithBundle returns k as JSON, with the current key set's PEM bundle for field
// ("ca" or "signing") replaced.
func (k keysDocument) jsonWithBundle(t *testing.T, field, bundle string) string {
	t.Helper()
	k.Keys = []map[string]string{maps.Clone(k.Keys[0])}
	k.Keys[0][field] = bundle
	data, err := json.Marshal(k)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// corruptions returns ways to corrupt the PEM bundle at path. other is the path
// of the corresponding bundle from another fleet.
func corruptions() map[string]func(t *testing.T, path, other string) {
	change := func(transform func(text, other string) string) func(t *testing.T, path, other string) {
		return func(t *testing.T, path, other string) { write(t, path, transform(read(t, path), read(t, other))) }
	}
	blocks := func(text string) (key, certificate string) {
		first, rest := pem.Decode([]byte(text))
		return string(pem.EncodeToMemory(first)), string(rest)
	}
	return map[string]func(t *testing.T, path, other string){
		"empty":             change(func(string, string) string { return "" }),
		"truncated to half": change(func(text, _ string) string { return text[:len(text)/2] }),
		"end truncated":     change(func(text, _ string) string { return text[:len(text)-30] }),
		"zeroed":            change(func(text, _ string) string { return string(make([]byte, len(text))) }),
		"second half zeroed": change(func(text, _ string) string {
			return text[:len(text)/2] + string(make([]byte, len(text)/2))
		}),
		"trailing NULs": change(func(text, _ string) string { return text + "\x00\x00" }),
		"directory": func(t *testing.T, path, _ string) {
			if err := os.Remove(path); err != nil {
				t.Fatal(err)
			}
			if err := os.Mkdir(path, 0o700); err != nil {
				t.Fatal(err)
			}
		},
		"foreign key": change(func(text, other string) string {
			_, certificate := blocks(text)
			key, _ := blocks(other)
			return key + certificate
		}),
		"foreign certificate": change(func(text, other string) string {
			key, _ := blocks(text)
			_, certificate := blocks(other)
			return key + certificate
		}),
		"key alone":         change(func(text, _ string) string { key, _ := blocks(text); return key }),
		"certificate alone": change(func(text, _ string) string { _, certificate := blocks(text); return certificate }),
		"two keys":          change(func(text, _ string) string { key, _ := blocks(text); return key + text }),
		"bit flipped":       change(func(text, _ string) string { return flipSignatureBit(text) }),
	}
}

// flipSignatureBit corrupts the last byte of the certificate's signature.
func flipSignatureBit(text string) string {
	key, rest := pem.Decode([]byte(text))
	certificate, _ := pem.Decode(rest)
	certificate.Bytes[len(certificate.Bytes)-1] ^= 1
	return string(pem.EncodeToMemory(key)) + string(pem.EncodeToMemory(certificate))
}

func TestOpenRejectsCorruptKeys(t *testing.T) {
	k, other, dir, cfg := newKeysDocument(t), newKeysDocument(t), t.TempDir(), newFleetConfig(t)
	open(t, cfg)
	openWith := func(keys string) error {
		t.Helper()
		err := cfg.Store.Update(t.Context(), func(tx *store.Tx) error {
			return cfg.Vault.Put(tx, "pki/keys", []byte(keys))
		})
		if err != nil {
			t.Fatal(err)
		}
		_, err = pki.Open(t.Context(), inDir(cfg, t.TempDir()))
		return err
	}
	intact := k.jsonWithBundle(t, "ca", k.Keys[0]["ca"])
	if err := openWith(intact); err != nil {
		t.Fatal(err)
	}
	documents := map[string]string{
		"empty": "", "truncated": intact[:len(intact)/2], "no keys": `{"generation": 1}`, "trailing NUL": intact + "\x00",
	}
	cases := corruptions()
	delete(cases, "directory") // applies only to files
	for _, field := range []string{"ca", "signing"} {
		documents[field+" of another fleet"] = k.jsonWithBundle(t, field, other.Keys[0][field])
		for name, corrupt := range cases {
			bundle, otherBundle := filepath.Join(dir, "bundle.pem"), filepath.Join(dir, "other.pem")
			write(t, bundle, k.Keys[0][field])
			write(t, otherBundle, other.Keys[0][field])
			corrupt(t, bundle, otherBundle)
			documents[field+" "+name] = k.jsonWithBundle(t, field, read(t, bundle))
		}
	}
	for name, text := range documents {
		if err := openWith(text); err == nil || !strings.Contains(err.Error(), "read the fleet's keys") {
			t.Errorf("%s: Open() = %v, want an error about the keys", name, err)
		}
	}
}

func TestOpenGeneratesKeysOnlyIfPermitted(t *testing.T) {
	cfg := newFleetConfig(t)
	cfg.Generate = false
	if _, err := pki.Open(t.Context(), cfg); !errors.Is(err, pki.ErrNoKeys) || len(readDir(t, cfg.Dir)) > 0 {
		t.Errorf("Open() = %v, want ErrNoKeys and no files", err)
	}
}

func TestOpenRewritesCACertificate(t *testing.T) {
	cfg := newFleetConfig(t)
	dir, a := cfg.Dir, open(t, cfg)
	want := readDir(t, dir)["ca.crt"]
	for _, text := range []string{"", want + want, want[:100]} {
		write(t, filepath.Join(dir, "ca.crt"), text)
		if open(t, cfg).Pin() != a.Pin() || readDir(t, dir)["ca.crt"] != want {
			t.Errorf("a corrupt ca.crt of %d bytes was not rewritten", len(text))
		}
	}
}

func TestCorruptServerCertificateIsReissued(t *testing.T) {
	fleet, other := newFleetConfig(t), newFleetConfig(t)
	open(t, other)
	cases := corruptions()
	cases["signing bundle"] = func(t *testing.T, path, _ string) {
		write(t, path, parseKeysDocument(t, storedKeys(t, fleet)).Keys[0]["signing"])
	}
	for name, corrupt := range cases {
		t.Run(name, func(t *testing.T) {
			cfg := inDir(fleet, t.TempDir())
			a := open(t, cfg)
			old := serverCert(t, a)
			corrupt(t, filepath.Join(cfg.Dir, "server.pem"), filepath.Join(other.Dir, "server.pem"))
			corrupted := readDir(t, cfg.Dir)["server.pem"]
			b := open(t, cfg)
			if b.Pin() != a.Pin() || bytes.Equal(serverCert(t, b).Certificate[0], old.Certificate[0]) {
				t.Error("certificate was not reissued by the same CA")
			}
			after := readDir(t, cfg.Dir)
			if after["server.pem.corrupt-1796126400"] != corrupted || len(after) != 3 {
				t.Errorf("files = %v, want the corrupt certificate quarantined", slices.Sorted(maps.Keys(after)))
			}
		})
	}
	// A server that was stopped during a rotation has a certificate from another CA.
	a := open(t, inDir(fleet, other.Dir))
	if err := serverCert(t, a).Leaf.CheckSignatureFrom(a.CAs()[0]); err != nil || len(readDir(t, other.Dir)) != 2 {
		t.Errorf("certificate from another CA was not simply replaced (error: %v)", err)
	}
}
