package store_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func TestPruneShrinksSQLiteFile(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	original, snapshot := filepath.Join(t.TempDir(), "state.db"), filepath.Join(t.TempDir(), "snapshot.db")
	s := openWithMigrations(t, "sqlite:"+original, schemaV1)
	mustExec(t, s, `
		INSERT INTO t (a, b) WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < 1500)
		SELECT $1 - n, $2 FROM r`, time.Now().UnixMilli(), strings.Repeat("x", 4000))
	if _, err := s.Snapshot(t.Context(), snapshot); err != nil {
		t.Fatal(err)
	}
	closeStore(t, s)

	// A restored database starts out as a snapshot, and must shrink too.
	for _, path := range []string{original, snapshot} {
		s := openWithMigrations(t, "sqlite:"+path, schemaV1)
		err := s.Prune(t.Context(), store.Retention{Age: time.Hour, Rows: 10},
			`SELECT a FROM t ORDER BY a DESC`,
			`DELETE FROM t WHERE a IN (SELECT a FROM t WHERE a < $1 ORDER BY a LIMIT $2)`)
		if n := queryInt(t, s, `SELECT COUNT(*) FROM t`); err != nil || n != 10 {
			t.Errorf("Prune() = %v and left %d rows, want 10", err, n)
		}
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if info.Size() > 200<<10 {
			t.Errorf("%s is %d bytes after pruning 6 MB, want at most 200 KiB", info.Name(), info.Size())
		}
		closeStore(t, s)
	}
}
