package file

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestStartWithPatternCharactersInPath(t *testing.T) {
	s := &Service{dir: filepath.Join(t.TempDir(), "files[1]")}
	upload := filepath.Join(s.dir, "upload"+tempSuffix)
	if err := errors.Join(os.Mkdir(s.dir, 0o700), os.WriteFile(upload, nil, 0o600), s.Start()); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(upload); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Stat(unfinished upload) = %v, want ErrNotExist", err)
	}
}
