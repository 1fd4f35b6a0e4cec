package repo

import (
	"bytes"
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/build"
)

const module = "github.com/beckon-fleet/beckon"

// pkg is the go list output for a package, plus its parsed files.
type pkg struct {
	ImportPath, Name, Dir                              string
	GoFiles, TestGoFiles, XTestGoFiles, IgnoredGoFiles []string
	Imports, TestImports, XTestImports                 []string
	files                                              []sourceFile
}

// sourceFile is a parsed Go file.
type sourceFile struct {
	path string // relative to the repository root
	test bool
	file *ast.File
	fset *token.FileSet
}

// path returns the package's directory relative to the repository root.
func (p pkg) path() string { return strings.TrimPrefix(strings.TrimPrefix(p.ImportPath, module), "/") }

func (p pkg) nonTestFiles() []sourceFile {
	return slices.DeleteFunc(slices.Clone(p.files), func(s sourceFile) bool { return s.test })
}

var cachedPackages = sync.OnceValues(readPackages)

func allPackages(t *testing.T) []pkg {
	t.Helper()
	all, err := cachedPackages()
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func readPackages() (all []pkg, err error) {
	const fields = "ImportPath,Name,Dir,GoFiles,TestGoFiles,XTestGoFiles,IgnoredGoFiles," +
		"Imports,TestImports,XTestImports"
	out, err := goList("-json="+fields, "./...")
	if err != nil {
		return nil, err
	}
	for d := json.NewDecoder(bytes.NewReader(out)); ; {
		var p pkg
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		for _, name := range slices.Concat(p.GoFiles, p.IgnoredGoFiles, p.TestGoFiles, p.XTestGoFiles) {
			s := sourceFile{
				path: filepath.Join(p.path(), name),
				test: strings.HasSuffix(name, "_test.go"),
				fset: token.NewFileSet(),
			}
			s.file, err = parser.ParseFile(s.fset, filepath.Join(p.Dir, name), nil, parser.ParseComments)
			if err != nil {
				return nil, err
			}
			p.files = append(p.files, s)
		}
		all = append(all, p)
	}
}

func goList(args ...string) ([]byte, error) {
	root, err := build.Root()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("go", append([]string{"list"}, args...)...)
	cmd.Dir = root
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = errors.New(string(exit.Stderr))
	}
	return out, err
}

// imports maps the file's local package names to import paths.
func (s sourceFile) imports() map[string]string {
	names := map[string]string{}
	for _, spec := range s.file.Imports {
		path := strings.Trim(spec.Path.Value, `"`)
		name := path[strings.LastIndex(path, "/")+1:]
		if spec.Name != nil {
			name = spec.Name.Name
		}
		names[name] = path
	}
	return names
}
