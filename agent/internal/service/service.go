// Package service installs, controls and removes the agent's systemd service.
package service

import (
	"bytes"
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/internal/envfile"
)

// Name is the name of the unit.
const Name = "beckon-agent.service"

// unit is the unit file as the distribution packages ship it.
//
//go:embed beckon-agent.service
var unit string

const (
	packageBinary = "/usr/bin/beckon-agent"
	localBinary   = "/usr/local/bin/beckon-agent"
	localUnit     = "/etc/systemd/system/" + Name
	configDir     = "/etc/beckon"
	envFile       = configDir + "/agent.env"

	// unitMarker distinguishes an installed unit from one that a user wrote.
	unitMarker = "# Installing the agent again replaces this file."
)

const envHeader = `# Environment of beckon-agent.service. "beckon-agent run --help" lists the variables.
# To apply a change, run "systemctl restart beckon-agent".
`

// Destinations for copies of the files passed to --proxy-ca and --proxy-credentials.
// See [Files.Retain].
const (
	ProxyCAFile          = configDir + "/agent-proxy-ca.pem"
	ProxyCredentialsFile = configDir + "/agent-proxy-credentials"
)

// Files manages the files of the service.
type Files struct {
	// Root is prepended to the paths of those files. It is empty except in tests.
	Root string
}

// A Change writes or removes one file.
type Change struct {
	Path    string
	Content []byte // nil removes the file; for [fs.ModeSymlink], the link's target
	Mode    fs.FileMode
}

// String describes the change after it has been made.
func (c Change) String() string {
	if c.Content == nil {
		return "removed " + c.Path
	}
	if c.Mode == fs.ModeSymlink {
		return "linked " + c.Path + " to " + string(c.Content)
	}
	return "wrote " + c.Path
}

// Packaged reports whether a distribution package provides the binary and unit.
func (f Files) Packaged() bool {
	return f.exists(packageBinary) &&
		(f.exists("/usr/lib/systemd/system/"+Name) || f.exists("/lib/systemd/system/"+Name))
}

// HasUnit reports whether the unit is installed.
func (f Files) HasUnit() bool { return f.Packaged() || f.exists(localUnit) }

func (f Files) exists(path string) bool {
	_, err := os.Lstat(f.Root + path)
	return err == nil
}

// PlanInstall returns the changes that install the unit and a copy of the binary at
// the path executable, and that set variables in the environment file. There are none
// if everything is in place.
//
// If a distribution package is installed, its binary and unit are used instead, and
// the local copies that would override them are removed. The local binary is replaced
// with a symlink, because sshd's AuthorizedKeysCommand may refer to its path.
func (f Files) PlanInstall(executable string, variables map[string]string) ([]Change, error) {
	env, err := f.read(envFile)
	if err != nil {
		return nil, err
	}
	changes := []Change{{envFile, []byte(envfile.Set(cmp.Or(string(env), envHeader), variables)), 0o600}}
	current, err := f.read(localUnit)
	if err != nil {
		return nil, err
	}
	if len(current) > 0 && !bytes.Contains(current, []byte(unitMarker)) {
		changes = append(changes, Change{localUnit + ".bak", current, 0o600})
	}
	if f.Packaged() {
		changes = f.withoutNoOps(append(changes, Change{Path: localUnit})...)
		if info, err := os.Lstat(f.Root + localBinary); err == nil && info.Mode().IsRegular() {
			changes = append(changes, Change{localBinary, []byte(packageBinary), fs.ModeSymlink})
		}
		return changes, nil
	}
	binary, err := os.ReadFile(executable)
	if err != nil {
		return nil, fmt.Errorf("read the agent binary: %w", err)
	}
	return f.withoutNoOps(append(changes,
		Change{localBinary, binary, 0o755},
		Change{localUnit, []byte(strings.ReplaceAll(unit, packageBinary, localBinary)), 0o644})...), nil
}

// Retain returns the path at which the service should read the file source, and
// the change that provides it, if any. A file in /etc is used in place. Any other
// is copied to destination, because the agent could not start without it, and a
// temporary or home directory may be gone after a reboot.
func (f Files) Retain(source, destination string) (string, []Change, error) {
	// The values "" and "system" are not absolute paths, so they are returned unchanged.
	if !filepath.IsAbs(source) || strings.HasPrefix(source, "/etc/") {
		return source, nil, nil
	}
	content, err := os.ReadFile(f.Root + source)
	if err != nil {
		return "", nil, err
	}
	return destination, f.withoutNoOps(Change{destination, content, 0o600}), nil
}

// PlanUninstall returns the changes that remove everything that was installed.
// It leaves the files of a package alone. The binary comes last, so that an
// interrupted removal can be repeated.
func (f Files) PlanUninstall() []Change {
	return f.withoutNoOps(Change{Path: localUnit}, Change{Path: ProxyCAFile}, Change{Path: ProxyCredentialsFile},
		Change{Path: envFile}, Change{Path: localBinary})
}

// RemoveConfigDir removes /etc/beckon if it is empty. A server on the same machine
// shares the directory.
func (f Files) RemoveConfigDir() { _ = syscall.Rmdir(f.Root + configDir) }

// withoutNoOps returns the changes that would have an effect.
func (f Files) withoutNoOps(changes ...Change) []Change {
	return slices.DeleteFunc(changes, func(c Change) bool {
		if c.Content == nil {
			return !f.exists(c.Path)
		}
		info, err := os.Stat(f.Root + c.Path)
		if err != nil || info.Mode() != c.Mode {
			return false
		}
		current, err := f.read(c.Path)
		return err == nil && bytes.Equal(current, c.Content)
	})
}

// Apply makes a change atomically, so it can replace a running binary.
func (f Files) Apply(c Change) error {
	path := f.Root + c.Path
	if c.Content == nil {
		return os.Remove(path)
	}
	if err := mkdirAllPublic(filepath.Dir(path)); err != nil {
		return err
	}
	if c.Mode == fs.ModeSymlink {
		temp := path + ".new"
		_ = os.Remove(temp) // left by an interrupted change, if it exists
		if err := os.Symlink(string(c.Content), temp); err != nil {
			return err
		}
		return os.Rename(temp, path)
	}
	return durable.Write(path, c.Content, c.Mode)
}

// mkdirAllPublic creates missing directories with mode 0755, regardless of the umask.
// A server on the same machine reads /etc/beckon as another user.
func mkdirAllPublic(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := mkdirAllPublic(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	return os.Chmod(dir, 0o755)
}

// Environment returns the variables in the service's environment file. There are
// none if the file does not exist.
func (f Files) Environment() (map[string]string, error) {
	data, err := f.read(envFile)
	return envfile.Parse(string(data)), err
}

// read returns the content of a file, or nil if it does not exist.
func (f Files) read(path string) ([]byte, error) {
	data, err := os.ReadFile(f.Root + path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}
