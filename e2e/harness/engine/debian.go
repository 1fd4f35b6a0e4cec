package engine

import (
	"os"
	"strings"
	"testing"
)

// Debian12Root returns a directory that contains the files of Debian 12's Docker
// Engine and iptables packages: / if they are installed, and otherwise the
// directory into which scripts/setup.sh unpacks them.
func Debian12Root(t testing.TB) string {
	t.Helper()
	release, _ := os.ReadFile("/etc/debian_version") // missing on other distributions
	if _, err := os.Stat("/usr/sbin/dockerd"); err == nil && strings.HasPrefix(string(release), "12.") {
		return "/"
	}
	return unpackedPath(t, "journey", "docker20")
}
