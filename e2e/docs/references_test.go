package docs

import (
	"io/fs"
	"regexp"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
)

// Documents such as SECURITY.md cite the tests that enforce their guarantees.
func TestCitedTestsExist(t *testing.T) {
	var sources strings.Builder
	err := fs.WalkDir(repofile.FS(t), ".", func(name string, _ fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(name, "_test.go") {
			sources.WriteString(repofile.Read(t, name))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	citation := regexp.MustCompile("`(Test[A-Z]\\w*)`")
	if !citation.MatchString(repofile.Read(t, "SECURITY.md")) {
		t.Error("SECURITY.md cites no tests")
	}
	for _, doc := range repofile.Docs(t) {
		for _, m := range citation.FindAllStringSubmatch(repofile.Read(t, doc), -1) {
			if !strings.Contains(sources.String(), "\nfunc "+m[1]+"(") {
				t.Errorf("%s cites %s, which does not exist", doc, m[1])
			}
		}
	}
}
