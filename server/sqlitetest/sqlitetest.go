// Package sqlitetest prepares the data directory of a server that runs in a test's
// own process.
package sqlitetest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// CreateDataDir creates a data directory with a migrated, empty SQLite database.
// That is much faster than letting a new server run every migration.
func CreateDataDir(t *testing.T, dir string) {
	t.Helper()
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	storetest.CopyTemplate(t, filepath.Join(dir, "beckon.db"))
}
