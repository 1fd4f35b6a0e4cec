package release

import (
	"bytes"
	"errors"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/releasetest"
)

func TestInspectRejectsInvalidBinaries(t *testing.T) {
	patched := func(offset int, value byte) string {
		data := releasetest.Binary("1.0.0", "amd64")
		data[offset] = value
		return string(data)
	}
	files := map[string]string{ // contents, keyed by the expected error
		"is empty":                 "",
		"HTML":                     "\n<!DOCTYPE html>",
		"gzip":                     "\x1f\x8b\x08",
		"a script":                 "#!/bin/sh\n# beckon-version:1.0.0:",
		"macOS":                    "\xcf\xfa\xed\xfe",
		"not in ELF format":        "text",
		"truncated or corrupt":     "\x7fELF",
		"FREEBSD":                  patched(7, 9),
		"object file":              patched(16, 1),
		"unsupported architecture": patched(18, 2),
	}
	if runtime.GOOS == "linux" {
		self, err := os.ReadFile("/proc/self/exe") // built from a package of the server
		if err != nil {
			t.Fatal(err)
		}
		files["release.test, not beckon-agent"], files["truncated"] = string(self), string(self[:len(self)/2])
	}
	for want, content := range files {
		_, _, err := inspect(readerAt{strings.NewReader(content)}, int64(len(content)))
		if !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("inspect() = %v, want an error that contains %q", err, want)
		}
	}
}

func TestOnlyTheMachineAgentIsAccepted(t *testing.T) {
	for path, want := range map[string]bool{
		"github.com/beckon-fleet/beckon/server/cmd/beckon":           true,
		"github.com/beckon-fleet/beckon/agent/cmd/beckon-kube-agent": true,
		"github.com/beckon-fleet/beckon/agent/cmd/beckon-agent":      false,
		"example.com/server/agent":                                   false,
	} {
		if got := isOtherBinary(path); got != want {
			t.Errorf("isOtherBinary(%q) = %v, want %v", path, got, want)
		}
	}
}

func FuzzInspect(f *testing.F) {
	f.Add(releasetest.Binary("1.0.0", "arm64"))
	f.Fuzz(func(t *testing.T, data []byte) {
		arch, _, err := inspect(readerAt{bytes.NewReader(data)}, int64(len(data)))
		if err == nil && arch == "" || err != nil && !errors.Is(err, api.Invalid) {
			t.Errorf("inspect() = %q, %v; want an architecture or an invalid error", arch, err)
		}
	})
}
