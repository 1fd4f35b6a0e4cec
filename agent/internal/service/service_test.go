package service

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// newFiles returns a Files rooted in a temporary directory that contains a fake agent
// binary at /tmp/download and the given files (contents by path).
func newFiles(t *testing.T, files map[string]string) Files {
	t.Helper()
	f := Files{Root: t.TempDir()}
	apply(t, f, []Change{{"/tmp/download", []byte("agent"), 0o755}})
	for path, content := range files {
		apply(t, f, []Change{{path, []byte(content), 0o644}})
	}
	return f
}

func apply(t *testing.T, f Files, changes []Change) (descriptions []string) {
	t.Helper()
	for _, change := range changes {
		if err := f.Apply(change); err != nil {
			t.Fatal(err)
		}
		descriptions = append(descriptions, change.String())
	}
	return descriptions
}

func install(t *testing.T, f Files, variables map[string]string) []string {
	t.Helper()
	changes, err := f.PlanInstall(filepath.Join(f.Root, "tmp/download"), variables)
	if err != nil {
		t.Fatal(err)
	}
	return apply(t, f, changes)
}

func TestInstallAndUninstall(t *testing.T) {
	const packageUnit = "/usr/lib/systemd/system/" + Name
	for name, tt := range map[string]struct {
		files              map[string]string
		install, uninstall []string
	}{
		"bare machine": {
			install:   []string{"wrote " + envFile, "wrote " + localBinary, "wrote " + localUnit},
			uninstall: []string{"removed " + localUnit, "removed " + envFile, "removed " + localBinary},
		},
		"handwritten unit": {
			files: map[string]string{localUnit: "[Service]\nUser=agent\n"},
			install: []string{
				"wrote " + envFile, "wrote " + localUnit + ".bak", "wrote " + localBinary, "wrote " + localUnit,
			},
			uninstall: []string{"removed " + localUnit, "removed " + envFile, "removed " + localBinary},
		},
		"package": {
			files:     map[string]string{packageBinary: "agent", packageUnit: unit},
			install:   []string{"wrote " + envFile},
			uninstall: []string{"removed " + envFile},
		},
		"package after the install command": {
			files: map[string]string{packageBinary: "agent", packageUnit: unit, localBinary: "old", localUnit: unit},
			install: []string{
				"wrote " + envFile, "removed " + localUnit, "linked " + localBinary + " to " + packageBinary,
			},
			uninstall: []string{"removed " + envFile, "removed " + localBinary},
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFiles(t, tt.files)
			if got := install(t, f, nil); !slices.Equal(got, tt.install) {
				t.Errorf("install = %q, want %q", got, tt.install)
			}
			if got := install(t, f, nil); len(got) > 0 {
				t.Errorf("second install = %q, want no changes", got)
			}
			if got := apply(t, f, f.PlanUninstall()); !slices.Equal(got, tt.uninstall) {
				t.Errorf("uninstall = %q, want %q", got, tt.uninstall)
			}
		})
	}
}

func TestInstallCreatesDirectoriesRegardlessOfUmask(t *testing.T) {
	f := newFiles(t, nil)
	defer syscall.Umask(syscall.Umask(0o077))
	if err := os.Mkdir(f.Root+"/usr", 0o700); err != nil {
		t.Fatal(err)
	}
	install(t, f, nil)
	for path, want := range map[string]os.FileMode{
		configDir: 0o755, "/usr/local": 0o755, "/usr/local/bin": 0o755, envFile: 0o600,
		"/usr": 0o700, // an existing directory keeps its mode
	} {
		info, err := os.Stat(f.Root + path)
		if err != nil {
			t.Fatal(err)
		}
		if got := info.Mode().Perm(); got != want {
			t.Errorf("mode of %s = %v, want %v", path, got, want)
		}
	}
}

func TestInstallPreservesOtherSettings(t *testing.T) {
	f := newFiles(t, map[string]string{envFile: "# A=comment\nA='one two'\nB=old\n B = older\nC=last"})
	const needsQuoting = `/srv/a "b" \$c`
	install(t, f, map[string]string{"A": "one two", "B": needsQuoting})
	data, _ := os.ReadFile(f.Root + envFile)
	if !strings.HasPrefix(string(data), "# A=comment\nA='one two'\nC=last\nB=") {
		t.Errorf("environment file = %q, want only B changed", data)
	}
	want := map[string]string{"A": "one two", "B": needsQuoting, "C": "last"}
	if got, err := f.Environment(); err != nil || !maps.Equal(got, want) {
		t.Errorf("Environment() = %q, %v, want %q", got, err, want)
	}
}

func TestRetainCopiesFilesOutsideEtc(t *testing.T) {
	f := newFiles(t, map[string]string{"/tmp/ca.pem": "CA"})
	for source, want := range map[string]string{
		"": "", "system": "system", "/etc/corp.pem": "/etc/corp.pem", "/tmp/ca.pem": ProxyCAFile,
	} {
		got, changes, err := f.Retain(source, ProxyCAFile)
		if err != nil || got != want || (len(changes) == 1) != (want == ProxyCAFile) {
			t.Errorf("Retain(%q) = %q, %v, %v, want %q", source, got, changes, err, want)
		}
	}
}

func TestNewerBinary(t *testing.T) {
	for _, tt := range []struct {
		installed, version string
		newer              bool
	}{
		{"1.10.0", "1.9.0", true},
		{"1.0.0", "1.0.0-rc.1", true},
		{"1.0.0", "1.0.0", false},
		{"1.0.0", "1.1.0", false},
		{"0.0.0-dev+b", "0.0.0-dev+a", false},
		{"0.0.0-dev+a", "0.0.0-dev+b", false},
	} {
		f := newFiles(t, nil)
		script := "#!/bin/sh\n" + `[ "$1" = self-test ] && echo '{"version": "` + tt.installed + `"}'`
		apply(t, f, []Change{{localBinary, []byte(script), 0o755}})
		path, version := f.NewerBinary(t.Context(), tt.version)
		if (path == f.Root+localBinary) != tt.newer || (version == tt.installed) != tt.newer {
			t.Errorf("NewerBinary(%s) with %s installed = %q, %q", tt.version, tt.installed, path, version)
		}
	}
	for _, files := range []map[string]string{nil, {localBinary: "corrupt"}} {
		if path, _ := newFiles(t, files).NewerBinary(t.Context(), "1.0.0"); path != "" {
			t.Errorf("NewerBinary() with files %q = %q, want none", files, path)
		}
	}
}

func TestRemoveConfigDirOnlyIfEmpty(t *testing.T) {
	for file, want := range map[string]bool{envFile: false, configDir + "/server.env": true} {
		f := newFiles(t, map[string]string{file: "A=1"})
		apply(t, f, f.PlanUninstall())
		f.RemoveConfigDir()
		if got := f.exists(configDir); got != want {
			t.Errorf("with %s: directory exists = %v, want %v", file, got, want)
		}
	}
}
