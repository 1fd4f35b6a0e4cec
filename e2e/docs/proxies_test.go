package docs

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/markdown"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// What is set and does something else is said at once, as PROXIES.md says.
func TestProxyMisconfigurationMessages(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../PROXIES.md")
	if err != nil {
		t.Fatal(err)
	}
	rows, want := markdown.Document(text).Table("proxies: settings"), ""
	if len(rows) == 0 {
		t.Fatal("there is no table of settings")
	}
	for _, row := range rows {
		if words := markdown.CodeSpans(row.Cells["what you see"]); len(words) > 0 {
			want = words[0]
		} // else it is the same as before
		env := []string{"HTTP_PROXY=", "http_proxy=", "HTTPS_PROXY=", "https_proxy=", "NO_PROXY=", "no_proxy="}
		p, err := proc.Start(proc.Spec{
			Name: "agent", LogDir: t.TempDir(), Path: filepath.Join(suite.BinDir(t), "beckon-agent"), Env: proc.Environ(append(env, markdown.CodeSpans(row.First)...)...),
			Args: []string{
				"join", "--url", "https://beckon.corp:8443", "--token", "bkn_join_x", "--ca-sha256", strings.Repeat("0", 64), "--state", filepath.Join(t.TempDir(), "state"),
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		wait.For(t, row.First, func() error {
			if !strings.Contains(p.Stderr(), want) {
				return fmt.Errorf("it says %s, want %s", p.Stderr(), want)
			}
			return nil
		})
	}
}
