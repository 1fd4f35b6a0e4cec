package docs

import (
	"cmp"
	"io/fs"
	"path"
	"regexp"
	"slices"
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

func TestRelativeLinksResolve(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^):\s]+)\)`)
	for _, doc := range repofile.Docs(t) {
		for _, m := range link.FindAllStringSubmatch(repofile.Read(t, doc), -1) {
			file, anchor, _ := strings.Cut(m[1], "#")
			target := path.Join(path.Dir(doc), cmp.Or(file, path.Base(doc)))
			if _, err := fs.Stat(repofile.FS(t), target); err != nil {
				t.Errorf("%s: link %s: %v", doc, m[1], err)
			} else if anchor != "" && !slices.Contains(anchors(repofile.Read(t, target)), anchor) {
				t.Errorf("%s: link %s: no such heading", doc, m[1])
			}
		}
	}
}

// anchors returns the IDs that GitHub generates for a document's headings.
func anchors(text string) (ids []string) {
	punctuation := regexp.MustCompile(`[^\w -]`)
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "#") {
			heading := strings.ToLower(strings.Trim(line, "# \n"))
			ids = append(ids, strings.ReplaceAll(punctuation.ReplaceAllString(heading, ""), " ", "-"))
		}
	}
	return ids
}
