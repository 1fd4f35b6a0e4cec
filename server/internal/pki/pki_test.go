package pki_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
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
)

// startTime is the initial time of the test clocks.
func startTime() time.Time { return time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC) }

func open(t *testing.T, dir string, names ...string) *pki.Authority {
	t.Helper()
	a, err := pki.Open(dir, startTime, names)
	if err != nil {
		t.Fatal(err)
	}
	return a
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
	dir := t.TempDir()
	a := open(t, dir)
	for name, mode := range map[string]fs.FileMode{"keys.json": 0o600, "server.pem": 0o600, "ca.crt": 0o644} {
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
	if len(created) != 3 {
		t.Errorf("files = %v, want 3", slices.Sorted(maps.Keys(created)))
	}
	if err := os.Chmod(filepath.Join(dir, "keys.json"), 0o644); err != nil {
		t.Fatal(err)
	}
	reopened := open(t, dir)
	if !maps.Equal(created, readDir(t, dir)) || reopened.Pin() != a.Pin() || reopened.Signer().ID != a.Signer().ID {
		t.Error("reopening changed the files or keys")
	}
	if info, err := os.Stat(filepath.Join(dir, "keys.json")); err != nil || info.Mode() != 0o600 {
		t.Errorf("keys.json mode = %v, %v; want it reset to 0600", info.Mode(), err)
	}
}

// The first start can be interrupted between any two file writes.
func TestOpenAfterInterruptedFirstStart(t *testing.T) {
	for name, existing := range map[string][]string{
		"before ca.crt":     {"keys.json"},
		"before server.pem": {"keys.json", "ca.crt"},
	} {
		t.Run(name, func(t *testing.T) {
			source, dir := t.TempDir(), t.TempDir()
			a := open(t, source)
			for _, file := range existing {
				write(t, filepath.Join(dir, file), read(t, filepath.Join(source, file)))
			}
			if b := open(t, dir); b.Pin() != a.Pin() || b.Signer().ID != a.Signer().ID {
				t.Error("existing keys were regenerated")
			}
			if got := readDir(t, dir); len(got) != 3 {
				t.Errorf("files = %v, want 3", slices.Sorted(maps.Keys(got)))
			}
		})
	}
}

type keysFile struct {
	Generation int                 `json:"generation"`
	Keys       []map[string]string `json:"keys"`
}

// readKeysFile parses the keys.json in dir.
func readKeysFile(t *testing.T, dir string) (k keysFile) {
	t.Helper()
	if err := json.Unmarshal([]byte(read(t, filepath.Join(dir, "keys.json"))), &k); err != nil {
		t.Fatal(err)
	}
	return k
}

// corruptions returns ways to corrupt the PEM bundle at path. other is the path
// of the corresponding bundle from another cluster.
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
	cases := corruptions()
	delete(cases, "directory") // applies only to the whole file; see below
	for _, field := range []string{"ca", "signing"} {
		for name, corrupt := range cases {
			t.Run(field+" "+name, func(t *testing.T) {
				dir, other := t.TempDir(), t.TempDir()
				for _, dir := range []string{dir, other} {
					open(t, dir)
					write(t, filepath.Join(dir, "bundle.pem"), readKeysFile(t, dir).Keys[0][field])
				}
				k := readKeysFile(t, dir)
				keysPath, bundlePath := filepath.Join(dir, "keys.json"), filepath.Join(dir, "bundle.pem")
				corrupt(t, bundlePath, filepath.Join(other, "bundle.pem"))
				k.Keys[0][field] = read(t, bundlePath)
				data, err := json.Marshal(k)
				if err != nil {
					t.Fatal(err)
				}
				write(t, keysPath, string(data))
				checkOpenFails(t, dir, keysPath)
			})
		}
	}
	t.Run("directory", func(t *testing.T) {
		dir := t.TempDir()
		open(t, dir)
		path := filepath.Join(dir, "keys.json")
		corruptions()["directory"](t, path, "")
		checkOpenFails(t, dir, path)
	})
	for name, corrupt := range map[string]func(text string) string{
		"empty":        func(string) string { return "" },
		"truncated":    func(text string) string { return text[:len(text)/2] },
		"no keys":      func(string) string { return `{"generation": 1}` },
		"trailing NUL": func(text string) string { return text + "\x00" },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			open(t, dir)
			path := filepath.Join(dir, "keys.json")
			write(t, path, corrupt(read(t, path)))
			checkOpenFails(t, dir, path)
		})
	}
}

// checkOpenFails checks that Open reports path as unusable and leaves dir
// unchanged.
func checkOpenFails(t *testing.T, dir, path string) {
	t.Helper()
	before := readDir(t, dir)
	_, err := pki.Open(dir, startTime, nil)
	if err == nil || !strings.Contains(err.Error(), path+" cannot be used") ||
		!strings.Contains(err.Error(), "restore it from a backup") {
		t.Errorf("Open() = %v, want an error that advises restoring %s", err, path)
	}
	if !maps.Equal(before, readDir(t, dir)) {
		t.Error("a failed Open modified the directory")
	}
}

func TestOpenRejectsMixedClusterKeys(t *testing.T) {
	for _, field := range []string{"ca", "signing"} {
		dir, other := t.TempDir(), t.TempDir()
		open(t, dir)
		open(t, other)
		k, path := readKeysFile(t, dir), filepath.Join(dir, "keys.json")
		k.Keys[0][field] = readKeysFile(t, other).Keys[0][field]
		data, err := json.Marshal(k)
		if err != nil {
			t.Fatal(err)
		}
		write(t, path, string(data))
		checkOpenFails(t, dir, path)
	}
}

func TestOpenDetectsLostKeys(t *testing.T) {
	for _, remaining := range []string{"ca.crt", "server.pem"} {
		dir, source := t.TempDir(), t.TempDir()
		open(t, source)
		write(t, filepath.Join(dir, remaining), read(t, filepath.Join(source, remaining)))
		checkOpenFails(t, dir, filepath.Join(dir, "keys.json"))
	}
}

func TestOpenRewritesCACertificate(t *testing.T) {
	dir := t.TempDir()
	a := open(t, dir)
	want := readDir(t, dir)["ca.crt"]
	for _, text := range []string{"", want + want, want[:100]} {
		write(t, filepath.Join(dir, "ca.crt"), text)
		if open(t, dir).Pin() != a.Pin() || readDir(t, dir)["ca.crt"] != want {
			t.Errorf("a corrupt ca.crt of %d bytes was not rewritten", len(text))
		}
	}
}

func TestCorruptServerCertificateIsReissued(t *testing.T) {
	cases := corruptions()
	cases["foreign bundle"] = func(t *testing.T, path, other string) { write(t, path, read(t, other)) }
	cases["signing bundle"] = func(t *testing.T, path, _ string) {
		write(t, path, readKeysFile(t, filepath.Dir(path)).Keys[0]["signing"])
	}
	for name, corrupt := range cases {
		t.Run(name, func(t *testing.T) {
			dir, other := t.TempDir(), t.TempDir()
			a := open(t, dir)
			open(t, other)
			path := filepath.Join(dir, "server.pem")
			old, err := a.ServerCertificate()
			if err != nil {
				t.Fatal(err)
			}
			corrupt(t, path, filepath.Join(other, "server.pem"))
			corrupted := readDir(t, dir)["server.pem"]
			b := open(t, dir)
			reissued, err := b.ServerCertificate()
			if err != nil || b.Pin() != a.Pin() || bytes.Equal(reissued.Certificate[0], old.Certificate[0]) {
				t.Errorf("certificate was not reissued by the same CA (error: %v)", err)
			}
			after := readDir(t, dir)
			if after["server.pem.corrupt-1796126400"] != corrupted || len(after) != 4 {
				t.Errorf("files = %v, want the corrupt certificate quarantined", slices.Sorted(maps.Keys(after)))
			}
		})
	}
	dir := t.TempDir()
	open(t, dir)
	if err := os.Remove(filepath.Join(dir, "server.pem")); err != nil {
		t.Fatal(err)
	}
	open(t, dir)
	if after := readDir(t, dir); len(after) != 3 {
		t.Errorf("files = %v, want the missing server.pem recreated", slices.Sorted(maps.Keys(after)))
	}
}
