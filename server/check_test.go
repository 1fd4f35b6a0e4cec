package server

import (
	"net/url"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

func TestCheckExplainsWrongPostgresDatabase(t *testing.T) {
	t.Parallel()
	empty := storetest.Postgres(t)
	missing, err := url.Parse(empty)
	if err != nil {
		t.Fatal(err)
	}
	missing.Path = "/misspelled"
	for database, want := range map[string]string{
		empty:            "the PostgreSQL database is empty",
		missing.String(): `database "misspelled" does not exist`,
	} {
		results, err := Check(t.Context(), Config{DataDir: t.TempDir(), Database: database})
		if err != nil || len(results) != 1 || !strings.Contains(results[0].Detail, want) ||
			strings.Contains(results[0].Detail, "not_found") {
			t.Errorf("Check() = %+v, %v; want one failure that contains %q and no error code", results, err, want)
		}
	}
}
