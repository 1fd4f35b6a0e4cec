package schema

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"
)

// A server refuses a database whose migrations differ from its own, and the test
// vectors define the cryptographic formats that deployed agents use. See
// docs/compatibility.md.
func TestMigrationsAndVectorsAreUnchanged(t *testing.T) {
	dir := os.DirFS(".")
	list, err := fs.ReadFile(dir, "SHA256SUMS")
	if err != nil {
		t.Fatal(err)
	}
	listed := map[string]bool{}
	for line := range strings.Lines(string(list)) {
		want, name, _ := strings.Cut(strings.TrimSpace(line), "  ")
		listed[name] = true
		data, err := fs.ReadFile(dir, name)
		if err != nil {
			t.Errorf("%v; a file in schema/SHA256SUMS must not be renamed or deleted", err)
		} else if fmt.Sprintf("%x", sha256.Sum256(data)) != want {
			t.Errorf("schema/%s has changed; revert it and add a new file instead", name)
		}
	}
	for _, pattern := range []string{"sql/*.sql", "vectors/*.json"} {
		names, err := fs.Glob(dir, pattern)
		if err != nil || len(names) == 0 {
			t.Fatalf("Glob(%q) = %q, %v, want some files", pattern, names, err)
		}
		for _, name := range names {
			if !listed[name] {
				t.Errorf("schema/%s has no checksum; run: (cd schema && sha256sum %[1]s >>SHA256SUMS)", name)
			}
		}
	}
}
