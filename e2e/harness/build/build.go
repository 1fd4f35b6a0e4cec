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
func (p *Binaries) Dir(t testing.TB) string {
	t.Helper()
	if dir := os.Getenv("BECKON_TEST_BIN"); dir != "" {
		return dir
	}
	p.once.Do(func() {
		if p.path, p.err = os.MkdirTemp("", "beckon-programs-"); p.err == nil {
			p.err = compile(p.path)
		}
	})
	if p.err != nil {
		t.Fatalf("build the programs: %v", p.err)
	}
	return p.path
}

// Remove removes what was built.
func (p *Binaries) Remove() error {
	if err := os.RemoveAll(p.path); err != nil {
		return fmt.Errorf("remove programs: %w", err)
	}
	return nil
}

func compile(to string) error {
	root, err := Root()
	if err != nil {
		return err
	}
	args := []string{"build", "-tags=faults", "-o", to}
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
func Static(pkg, to string) error {
	root, err := Root()
	if err != nil {
		return err
	}
	cmd := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", to, pkg)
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
