package pki

import (
	"io/fs"
	"os"
	"path/filepath"
)

// Exists reports whether a server was ever started in dir.
func Exists(dir string) bool {
	for _, name := range []string{KeysFile, caFile} {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return true
		}
	}
	return false
}

// CheckExists says that dir has no keys, for a server that had some: Open would take
// it for a first start and make others, which no node trusts.
func CheckExists(dir string) error {
	if Exists(dir) {
		return nil
	}
	return (&Authority{dir: dir}).refuse(KeysFile, fs.ErrNotExist)
}
