// Package build makes the programs that black-box tests run, once for a run
// of tests.
package build

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

// Binaries are the built programs. The zero value builds at the first use.
type Binaries struct {
	once sync.Once
	path string
	err  error
}

// Dir is a folder with the programs beckon and beckon-agent, as they are shipped, but
// that they die at the point of a command's life that is in the file that BECKON_FAULT
// names.
func (b *Binaries) Dir(t testing.TB) string {
	t.Helper()
	if dir := os.Getenv("BECKON_TEST_BIN"); dir != "" {
		return dir
	}
	b.once.Do(func() {
		if b.path, b.err = os.MkdirTemp("", "beckon-programs-"); b.err == nil {
			b.err = compile(b.path)
		}
	})
	if b.err != nil {
		t.Fatalf("build the programs: %v", b.err)
	}
	return b.path
}

// Remove removes what was built.
func (b *Binaries) Remove() error {
	if err := os.RemoveAll(b.path); err != nil {
		return fmt.Errorf("remove programs: %w", err)
	}
	return nil
}

func compile(output string) error {
	root, err := Root()
	if err != nil {
		return err
	}
	args := []string{"build", "-tags=faults", "-o", output}
	env := append(os.Environ(), "CGO_ENABLED=0")
	if Race {
		args, env = append(args, "-race"), os.Environ()
	}
	cmd := exec.Command("go", append(args, "./server/cmd/...", "./agent/cmd/...")...)
	cmd.Dir, cmd.Env = root, env
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build: %w\n%s", err, out)
	}
	return nil
}

// Static compiles a package of ours to a program that needs no other file.
func Static(pkg, output string) error {
	root, err := Root()
	if err != nil {
		return err
	}
	cmd := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", output, pkg)
	cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build: %w\n%s", err, out)
	}
	return nil
}

// Root is the top folder of this repository.
func Root() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for ; ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", fmt.Errorf("no go.mod above the working folder")
		}
	}
}
