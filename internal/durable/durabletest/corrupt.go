package durabletest

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// Corruptions maps names to functions that damage a file as a power failure,
// bad disk or operator mistake might. Those that change the mode or owner
// preserve the content.
var Corruptions = map[string]func(t testing.TB, path string){
	"empty": func(t testing.TB, path string) { rewrite(t, path, func([]byte) []byte { return nil }) },
	"truncated": func(t testing.TB, path string) {
		rewrite(t, path, func(text []byte) []byte { return text[:len(text)/2] })
	},
	"zeroed": func(t testing.TB, path string) {
		rewrite(t, path, func(text []byte) []byte { return make([]byte, len(text)) })
	},
	"directory": func(t testing.TB, path string) {
		must(t, os.Remove(path))
		must(t, os.MkdirAll(filepath.Join(path, "not", "empty"), 0o700))
	},
	"world-writable": func(t testing.TB, path string) { must(t, os.Chmod(path, 0o666)) },
	"wrong owner": func(t testing.TB, path string) {
		if os.Geteuid() == 0 { // chown requires root
			must(t, os.Chown(path, 12345, 12345))
		}
	},
}

func rewrite(t testing.TB, path string, transform func([]byte) []byte) {
	t.Helper()
	data, err := os.ReadFile(path)
	must(t, err)
	must(t, os.WriteFile(path, transform(data), 0o600))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Files returns the contents of the regular files under dir, by relative path.
func Files(t testing.TB, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		data, err := os.ReadFile(path)
		all[name] = string(data)
		return err
	}))
	return all
}

// Copy copies dir to a temporary directory with mode 0700 and returns its path.
func Copy(t testing.TB, dir string) string {
	t.Helper()
	dst := filepath.Join(t.TempDir(), filepath.Base(dir))
	must(t, os.CopyFS(dst, os.DirFS(dir)))
	must(t, os.Chmod(dst, 0o700))
	return dst
}
