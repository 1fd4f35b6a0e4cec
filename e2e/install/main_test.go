// Package install tests installation, upgrades and removal with real binaries
// and packages. Tests that need a service manager run on containers with systemd
// as PID 1, under make test-full.
package install

import (
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/suite"
)

func TestMain(m *testing.M) { suite.Main(m) }
