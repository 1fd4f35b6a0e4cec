package servertest

import (
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/server/internal/store"
)

// A test costs several times more on PostgreSQL than on SQLite, and most run the same
// statements as other tests. With BECKON_TEST_POSTGRES_NEW_SQL=1, [EachDB] therefore
// repeats a test on PostgreSQL only if it has a statement that no earlier test of the
// package has run there.
var (
	postgresStatements statementSet
	alwaysOnPostgres   sync.Map // by name of the top-level test
)

// AlwaysOnPostgres makes [EachDB] run the test on PostgreSQL even if its statements
// are covered by other tests. Call it first in a test of concurrent transactions, or
// of behavior that differs between the databases.
func AlwaysOnPostgres(t *testing.T) { alwaysOnPostgres.Store(topLevelName(t), nil) }

func topLevelName(t *testing.T) string {
	name, _, _ := strings.Cut(t.Name(), "/")
	return name
}

// needsPostgres reports whether to repeat a test that ran the given statements on
// SQLite. It is true if there are none, as when -run selects only PostgreSQL.
func needsPostgres(t *testing.T, statements *sync.Map) bool {
	added, total := postgresStatements.add(statements)
	_, always := alwaysOnPostgres.Load(topLevelName(t))
	return added > 0 || total == 0 || always || os.Getenv("BECKON_TEST_POSTGRES_NEW_SQL") != "1"
}

// statementSet is a set of statements that ignores the length of parameter lists.
type statementSet struct{ seen sync.Map }

var parameterList = regexp.MustCompile(`\$\d+(, \$\d+)*`)

// add adds the keys of statements, and returns how many were new and how many
// there were.
func (s *statementSet) add(statements *sync.Map) (added, total int) {
	for key := range statements.Range {
		statement := key.(store.Statement)
		statement.Query = parameterList.ReplaceAllString(statement.Query, "?")
		if _, seen := s.seen.LoadOrStore(statement, nil); !seen {
			added++
		}
		total++
	}
	return added, total
}
