package backup

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestRecoverWithGlobCharactersInPath(t *testing.T) {
	for staging, committed := range map[string]bool{
		unpackingDir: false, pendingDirPrefix + "1": true, committedDir: true,
	} {
		t.Run(staging, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data[1]")
			previous := PreviousDirPrefix + "1"
			err := errors.Join(
				os.MkdirAll(filepath.Join(dir, staging, previous), 0o700),
				os.WriteFile(filepath.Join(dir, staging, "new"), nil, 0o600),
				os.WriteFile(filepath.Join(dir, "old"), nil, 0o600))
			if err != nil {
				t.Fatal(err)
			}
			if got, err := Interrupted(dir); got != committed || err != nil {
				t.Errorf("Interrupted() = %v, %v; want %v", got, err, committed)
			}
			if err := Recover(dir, func(string) (bool, error) { return true, nil }); err != nil {
				t.Fatal(err)
			}
			for _, name := range []string{"new", filepath.Join(previous, "old")} {
				if got := exists(filepath.Join(dir, name)); got != committed {
					t.Errorf("exists(%s) = %v, want %v", name, got, committed)
				}
			}
		})
	}
}
