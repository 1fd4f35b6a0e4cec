package suite

import (
	"crypto/rand"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// NewPostgresDatabase creates a temporary database on $BECKON_TEST_POSTGRES and
// returns its URL.
func NewPostgresDatabase(t *testing.T) string {
	t.Helper()
	address := os.Getenv("BECKON_TEST_POSTGRES")
	if address == "" {
		testenv.SkipOrFailInCI(t, "BECKON_TEST_POSTGRES is not set: scripts/test.sh sets it")
	}
	testenv.Tools(t, "psql")
	u, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	execSQL := func(statement string) {
		if out, err := exec.Command("psql", address, "-c", statement).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", statement, err, out)
		}
	}
	name := "beckon_" + strings.ToLower(rand.Text())
	execSQL("CREATE DATABASE " + name)
	t.Cleanup(func() { execSQL("DROP DATABASE " + name + " WITH (FORCE)") })
	u.Path = "/" + name
	return u.String()
}
