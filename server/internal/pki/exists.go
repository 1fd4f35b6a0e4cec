package pki

import (
	"io/fs"
	"os"
	"path/filepath"
)

// Exists reports whether dir contains a KeysFile.
func Exists(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, KeysFile))
	return err == nil
}

// CheckExists returns an error if dir has no keys. Call it when keys are
// expected, because [Open] would generate new ones that no node trusts.
func CheckExists(dir string) error {
	if Exists(dir) {
		return nil
	}
	return (&Authority{dir: dir}).keyFileError(KeysFile, fs.ErrNotExist)
}
