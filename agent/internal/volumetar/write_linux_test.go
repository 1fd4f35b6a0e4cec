package volumetar

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// An app can replace a file with a FIFO or device after the writer has checked its
// type. Opening a FIFO blocks, and opening a device such as a watchdog affects the
// host. The test uses a socket in place of both, because an attempt to open it is
// detectable: it fails with ENXIO.
func TestWriteDoesNotOpenSpecialFilesAfterARace(t *testing.T) {
	path := t.TempDir()
	dir, err := os.OpenRoot(path)
	must(t, err, syscall.Mknod(filepath.Join(path, "socket"), syscall.S_IFSOCK|0o600, 0), dir.Symlink("socket", "link"))
	defer dir.Close()
	var w writer
	for _, name := range []string{"socket", "link"} {
		for want, err := range map[string]error{
			"not a directory":    w.addDir(t.Context(), dir, name, name),
			"not a regular file": w.addFile(t.Context(), dir, name, name),
		} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("adding %s: error = %v, want %q", name, err, want)
			}
		}
	}
}
