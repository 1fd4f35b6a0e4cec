package engine

import (
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

//go:embed postgres.sh
var postgresScript string

// InstalledPostgres returns the newest supported major version of PostgreSQL
// that is installed on the host. It is the only version available to make test.
func InstalledPostgres(t testing.TB) int {
	t.Helper()
	for version := api.MaxPostgresVersion; version >= api.MinPostgresVersion; version-- {
		if _, err := os.Stat(postgresBinary("/", version)); err == nil {
			return version
		}
	}
	testenv.SkipOrFailInCI(t, "no supported version of PostgreSQL is installed: run scripts/setup.sh test")
	return 0
}

// ImportPostgres creates the image postgres:VERSION from Debian's binaries. The
// version is [InstalledPostgres] or, under make test-full, 15 or 17.
//
// The image has the paths, users, volume and stop signal of the official image,
// and the contrib extensions. It differs in that its entrypoint always fails,
// its utilities other than bash are BusyBox, its only locale is C.UTF-8, and it
// has no JIT compiler.
func (e *Engine) ImportPostgres(version int) {
	e.t.Helper()
	e.Docker("load", "--input", e.postgresArchive(version))
}

// postgresArchive returns the path of the image's archive, which is cached.
func (e *Engine) postgresArchive(version int) string {
	e.t.Helper()
	source := "/"
	if _, err := os.Stat(postgresBinary(source, version)); err != nil {
		source = unpackedPath(e.t, "database", fmt.Sprintf("postgres%d", version))
	}
	name := fmt.Sprintf("postgres%d", version)
	return e.cachedArchive(name, postgresBinary(source, version), postgresScript, source, fmt.Sprint(version))
}

func postgresBinary(root string, version int) string {
	return filepath.Join(root, fmt.Sprintf("usr/lib/postgresql/%d/bin/postgres", version))
}
