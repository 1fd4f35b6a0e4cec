package disk

import (
	"math"
	"os"
	"path/filepath"
	"testing"
)

// The server rejects the whole list of a node's volumes if one has a negative size.
func TestSizeDoesNotOverflow(t *testing.T) {
	dir, err := os.MkdirTemp("/dev/shm", "beckon-test-") // like XFS, tmpfs allows files of 8 EiB
	if err != nil {
		t.Skip(err)
	}
	defer os.RemoveAll(dir)
	for _, name := range []string{"a", "b"} {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(path, 1<<62); err != nil {
			t.Skip(err)
		}
	}
	if got := *Size(t.Context(), dir); got != math.MaxInt64 {
		t.Errorf("Size() = %d, want %d", got, int64(math.MaxInt64))
	}
}
