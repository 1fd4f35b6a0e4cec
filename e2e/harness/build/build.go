// Package build compiles the binaries that black-box tests run.
package build

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

// Binaries is a lazily compiled set of the Beckon binaries. The zero value is
// ready to use.
type Binaries struct {
	once sync.Once
	path string
	err  error
}

// Dir returns a directory that contains beckon, beckon-agent, beckon-kube-agent and
// beckon-conformance, built with -tags faults so that they can be killed at the
// crash point named in the file $BECKON_FAULT.
//
// If BECKON_TEST_BIN is set, Dir returns that directory and compiles nothing.
func (b *Binaries) Dir(t testing.TB) string {
	t.Helper()
	if dir := os.Getenv("BECKON_TEST_BIN"); dir != "" {
		return dir
	}
	b.once.Do(func() {
		if b.path, b.err = os.MkdirTemp("", "beckon-bin-"); b.err == nil {
			b.err = Compile(b.path, "./server/cmd/...", "./agent/cmd/...")
		}
	})
	if b.err != nil {
		t.Fatalf("build binaries: %v", b.err)
	}
	return b.path
}

// Remove deletes the binaries that Dir compiled, if any.
func (b *Binaries) Remove() error {
	if err := os.RemoveAll(b.path); err != nil {
		return fmt.Errorf("remove binaries: %w", err)
	}
	return nil
}

// Compile runs go build in the repository root with the settings of [Binaries].
// extra holds additional flags, followed by packages.
func Compile(output string, extra ...string) error {
	root, err := Root()
	if err != nil {
		return err
	}
	args := []string{"build", "-tags=faults", "-o", output}
	env := append(os.Environ(), "CGO_ENABLED=0")
	if Race {
		args, env = append(args, "-race"), os.Environ()
	}
	cmd := exec.Command("go", append(args, extra...)...)
	cmd.Dir, cmd.Env = root, env
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build: %w\n%s", err, out)
	}
	return nil
}

// Static compiles pkg, a path relative to the repository root, into a
// statically linked binary.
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

// Root returns the root directory of the repository.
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
			return "", errors.New("go.mod not found in the working directory or its parents")
		}
	}
}
