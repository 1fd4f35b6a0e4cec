package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// source holds the names and comments of package api, which reflection cannot
// provide.
type source struct {
	endpoints map[string]endpointDoc // by route, such as "POST /agent/v1/join"
	types     map[string]string      // comments, by type name
	fields    map[string]string      // comments, by "Type.Field"
	values    map[string][]enumValue // string constants in source order, by type name
}

// endpointDoc is the name and doc comment of an endpoint variable.
type endpointDoc struct{ name, comment string }

// enumValue is the value and comment of a string constant.
type enumValue struct{ text, comment string }

func readSource(dir string) (*source, error) {
	s := &source{map[string]endpointDoc{}, map[string]string{}, map[string]string{}, map[string][]enumValue{}}
	paths, err := fs.Glob(os.DirFS(dir), "*.go")
	if err != nil || len(paths) == 0 {
		return nil, fmt.Errorf("no Go files in %s; run from the root of the repository", dir)
	}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, path), nil, parser.ParseComments)
		if err != nil {
			return nil, fmt.Errorf("read source: %w", err)
		}
		for _, d := range file.Decls {
			if g, ok := d.(*ast.GenDecl); ok {
				s.readDeclaration(g)
			}
		}
	}
	return s, nil
}

func (s *source) readDeclaration(g *ast.GenDecl) {
	for _, spec := range g.Specs {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			s.readType(spec, comment(spec.Doc, g.Doc))
		case *ast.ValueSpec:
			if g.Tok == token.VAR {
				s.readEndpoint(spec, comment(spec.Doc, g.Doc))
			} else {
				s.readEnumValue(spec)
			}
		}
	}
}

func (s *source) readType(spec *ast.TypeSpec, text string) {
	s.types[spec.Name.Name] = text
	structType, ok := spec.Type.(*ast.StructType)
	if !ok {
		return
	}
	for _, f := range structType.Fields.List {
		for _, name := range f.Names {
			s.fields[spec.Name.Name+"."+name.Name] = comment(f.Comment, f.Doc)
		}
	}
}

// readEndpoint records a declaration such as
//
//	var Join = Endpoint[…]{Method: http.MethodPost, Path: "…"}
func (s *source) readEndpoint(spec *ast.ValueSpec, text string) {
	for i, v := range spec.Values {
		literal, ok := v.(*ast.CompositeLit)
		if !ok {
			continue
		}
		method, path := "", ""
		for _, e := range literal.Elts {
			pair, ok := e.(*ast.KeyValueExpr)
			if !ok {
				continue
			}
			switch key, _ := pair.Key.(*ast.Ident); {
			case key == nil:
			case key.Name == "Method":
				method = methodOf(pair.Value)
			case key.Name == "Path":
				path = unquote(pair.Value)
			}
		}
		s.endpoints[method+" "+path] = endpointDoc{spec.Names[i].Name, text}
	}
}

// methodOf evaluates a method expression, returning "POST" for http.MethodPost.
func methodOf(e ast.Expr) string {
	if selector, ok := e.(*ast.SelectorExpr); ok {
		return strings.ToUpper(strings.TrimPrefix(selector.Sel.Name, "Method"))
	}
	return unquote(e)
}

// readEnumValue records a declaration such as
//
//	StatusActive NodeStatus = "active" // comment
func (s *source) readEnumValue(spec *ast.ValueSpec) {
	typ, ok := spec.Type.(*ast.Ident)
	if !ok || len(spec.Values) != 1 {
		return
	}
	if text := unquote(spec.Values[0]); text != "" {
		s.values[typ.Name] = append(s.values[typ.Name], enumValue{text, comment(spec.Comment, spec.Doc)})
	}
}

func unquote(e ast.Expr) string {
	literal, ok := e.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return ""
	}
	text, err := strconv.Unquote(literal.Value)
	if err != nil {
		return ""
	}
	return text
}

// comment returns the first non-empty comment, with one line per paragraph and
// without doc link brackets.
func comment(groups ...*ast.CommentGroup) string {
	for _, g := range groups {
		if text := strings.TrimSpace(g.Text()); text != "" {
			paragraphs := strings.Split(text, "\n\n")
			for i, p := range paragraphs {
				paragraphs[i] = strings.Join(strings.Fields(p), " ")
			}
			return docLink.ReplaceAllString(strings.Join(paragraphs, "\n\n"), "$1")
		}
	}
	return ""
}

var docLink = regexp.MustCompile(`\[([A-Z][\w.]*)\]`)

// summary returns the first sentence of a doc comment without its subject. For
// example, "Join enrolls a node." becomes "Enrolls a node".
func summary(name, text string) string {
	first := uncapitalizedSummary(name, text)
	return strings.ToUpper(first[:min(1, len(first))]) + first[min(1, len(first)):]
}

// uncapitalizedSummary is like summary but does not capitalize the result.
func uncapitalizedSummary(name, text string) string {
	first, _, _ := strings.Cut(text+" ", ". ")
	first = strings.TrimSuffix(strings.TrimSpace(strings.Split(first, "\n")[0]), ".")
	for _, prefix := range []string{"A ", "An ", name + " ", "is ", "are "} {
		first = strings.TrimPrefix(first, prefix)
	}
	return first
}
