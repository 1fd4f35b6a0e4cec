package cmdlinetest

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/urfave/cli/v2"
)

// CheckExamples fails the test if the Markdown documents of the repository at
// root invoke app with an unknown command or flag. It runs no commands.
func CheckExamples(t *testing.T, app *cli.App, root string) {
	t.Helper()
	checked := 0
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md"} {
		paths, err := fs.Glob(os.DirFS(root), pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range paths {
			data, err := os.ReadFile(filepath.Join(root, path))
			if err != nil {
				t.Fatal(err)
			}
			for _, args := range findInvocations(string(data), app.Name) {
				checked++
				if message := usageError(app, args); message != "" {
					t.Errorf("%s: %s %s\n%s", path, app.Name, strings.Join(args, " "), message)
				}
			}
		}
	}
	if checked == 0 {
		t.Errorf("found no %s examples in %s", app.Name, root)
	}
}

// usageError returns the error that app prints for args, or "" if there is none.
// With --help, commands and flags are still looked up, but nothing runs.
func usageError(app *cli.App, args []string) string {
	var stderr strings.Builder
	cmdline.Run(app, append([]string{app.Name, "--help"}, args...), io.Discard, &stderr)
	return stderr.String()
}

var (
	// codePattern matches a fenced block (language, body) or an inline code span.
	codePattern = regexp.MustCompile("(?s)```(\\w*)\n(.*?)```|`([^`]+)`")
	// commentOrStringPattern matches a shell comment or quoted string.
	commentOrStringPattern = regexp.MustCompile(`#.*|'[^']*'|"[^"]*"`)
	// substitutionPattern matches a command substitution.
	substitutionPattern = regexp.MustCompile(`\$\([^()]*\)`)
)

// findInvocations returns the arguments of each use of binary in a document's
// code. It skips text blocks, which hold output and diagrams. Quoted strings and
// command substitutions are replaced with the placeholder VALUE.
func findInvocations(document, binary string) (invocations [][]string) {
	command := regexp.MustCompile(`(?m)(?:^|[|;&(]|\$ |sudo ) *(?:\S*bin/)?` + binary + ` ([^\n|;&<>)]+)`)
	for _, m := range codePattern.FindAllStringSubmatch(document, -1) {
		language, block, span := m[1], m[2], m[3]
		if language == "text" {
			continue
		}
		code := strings.ReplaceAll(block, "\\\n", " ") + strings.ReplaceAll(span, "\n", " ")
		code = commentOrStringPattern.ReplaceAllStringFunc(code, func(s string) string {
			if s[0] == '#' {
				return ""
			}
			return "VALUE"
		})
		nested := strings.Join(substitutionPattern.FindAllString(code, -1), "\n")
		code = substitutionPattern.ReplaceAllString(code, "VALUE") + "\n" + nested
		for _, match := range command.FindAllStringSubmatch(code, -1) {
			invocations = append(invocations, strings.Fields(match[1]))
		}
	}
	return invocations
}
