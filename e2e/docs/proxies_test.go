package docs

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/markdown"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// For each row of the settings table in docs/proxies.md, an agent started with
// those environment variables must print the quoted message.
func TestProxyMisconfigurationMessages(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t)
	rows := markdown.Document(repofile.Read(t, "docs/proxies.md")).Table("proxies: settings")
	if len(rows) == 0 {
		t.Fatal("docs/proxies.md has no settings table")
	}
	for _, row := range rows {
		messages := markdown.CodeSpans(row.Cells["what you see"])
		if len(messages) == 0 {
			t.Fatalf("row %s quotes no message", row.First)
		}
		want := messages[0]
		env := []string{"HTTP_PROXY=", "http_proxy=", "HTTPS_PROXY=", "https_proxy=", "NO_PROXY=", "no_proxy="}
		p, err := proc.Start(proc.Spec{
			Name:   "agent",
			LogDir: t.TempDir(),
			Path:   filepath.Join(suite.BinDir(t), "beckon-agent"),
			Env:    proc.Environ(append(env, markdown.CodeSpans(row.First)...)...),
			Args: []string{
				"join", "--url", "https://beckon.corp:8443", "--token", "bkn_join_x",
				"--ca-sha256", strings.Repeat("0", 64), "--state", filepath.Join(t.TempDir(), "state"),
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		wait.For(t, row.First, func() error {
			if !strings.Contains(p.Stderr(), want) {
				return fmt.Errorf("agent output = %s, want it to contain %s", p.Stderr(), want)
			}
			return nil
		})
	}
}
