package repo

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strings"
	"testing"
)

// A package that wraps a third-party module must not expose that module's types.
func TestWrappedTypesAreNotExported(t *testing.T) {
	for _, p := range allPackages(t) {
		for _, s := range p.nonTestFiles() {
			imports := s.imports()
			for _, sel := range exportedSelectors(s.file) {
				pkgName, _, _ := strings.Cut(sel, ".")
				importers := slices.DeleteFunc(allowedImporters(imports[pkgName]), isTestSupport)
				if slices.Equal(importers, []string{p.path()}) {
					t.Errorf("%s: exported API refers to the third-party type %s", s.path, sel)
				}
			}
		}
	}
}

// A func field that is assigned after construction hides a dependency from the
// import rules. Services must receive their dependencies through constructors.
//
// The test treats every struct with exported methods in the server and agent as
// a service. It permits a field named Clock.
func TestServicesHaveNoCallbackFields(t *testing.T) {
	for _, p := range allPackages(t) {
		if !matchAny([]string{"server/...", "agent/..."}, p.path()) || isTestSupport(p.path()) {
			continue
		}
		var decls []ast.Decl
		for _, s := range p.nonTestFiles() {
			decls = append(decls, s.file.Decls...)
		}
		for _, field := range callbackFields(decls) {
			t.Errorf("%s: %s is an exported func field: pass the dependency to the constructor", p.path(), field)
		}
	}
}

func TestCallbackFieldDetection(t *testing.T) {
	const src = `package p
		type Hook func()
		type Config struct{ Promoted, Clock func() }
		type Service struct {
			Config
			Literal, private func()
			Named Hook
		}
		func (*Service) Run() {}`
	file, err := parser.ParseFile(token.NewFileSet(), "", src, 0)
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"Service.Literal", "Service.Named", "Service.Promoted"}
	if got := callbackFields(file.Decls); !slices.Equal(got, want) {
		t.Errorf("callbackFields() = %v, want %v", got, want)
	}
}

// callbackFields returns the exported func fields of a package's services as
// sorted "Type.Field" names.
func callbackFields(decls []ast.Decl) (fields []string) {
	types, services := map[string]ast.Expr{}, map[string]bool{}
	for _, d := range decls {
		switch d := d.(type) {
		case *ast.FuncDecl:
			if d.Recv != nil && d.Name.IsExported() {
				services[typeName(d.Recv.List[0].Type)] = true
			}
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				if spec, ok := spec.(*ast.TypeSpec); ok {
					types[spec.Name.Name] = spec.Type
				}
			}
		}
	}
	for service := range services {
		for _, field := range funcFields(types, service) {
			if token.IsExported(service) && field != "Clock" {
				fields = append(fields, service+"."+field)
			}
		}
	}
	slices.Sort(fields)
	return fields
}

// funcFields returns the exported func fields of the named struct, including
// promoted ones.
func funcFields(types map[string]ast.Expr, name string) (fields []string) {
	s, ok := types[name].(*ast.StructType)
	if !ok {
		return nil
	}
	for _, f := range s.Fields.List {
		if len(f.Names) == 0 {
			fields = append(fields, funcFields(types, typeName(f.Type))...)
		}
		_, isFunc := cmp.Or(types[typeName(f.Type)], f.Type).(*ast.FuncType)
		for _, id := range f.Names {
			if isFunc && id.IsExported() {
				fields = append(fields, id.Name)
			}
		}
	}
	return fields
}

// typeName returns "T" for the expressions T, *T and T[P], and "" otherwise.
func typeName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.StarExpr:
		return typeName(e.X)
	case *ast.IndexExpr:
		return typeName(e.X)
	case *ast.IndexListExpr:
		return typeName(e.X)
	}
	return ""
}

// exportedSelectors returns the qualified names, such as "sql.DB", in a file's
// exported API.
func exportedSelectors(file *ast.File) (names []string) {
	for _, d := range file.Decls {
		for _, part := range exportedParts(d) {
			for n := range ast.Preorder(part) {
				if sel, ok := n.(*ast.SelectorExpr); ok {
					names = append(names, qualifiedName(sel))
				}
			}
		}
	}
	return names
}

// exportedParts returns the parts of a declaration that other packages can see.
func exportedParts(d ast.Decl) (all []ast.Node) {
	switch d := d.(type) {
	case *ast.FuncDecl:
		if d.Name.IsExported() && (d.Recv == nil || token.IsExported(typeName(d.Recv.List[0].Type))) {
			all = append(all, d.Type)
		}
	case *ast.GenDecl:
		for _, spec := range d.Specs {
			switch spec := spec.(type) {
			case *ast.TypeSpec:
				if spec.Name.IsExported() {
					all = append(all, exportedFields(spec.Type)...)
				}
			case *ast.ValueSpec:
				if spec.Names[0].IsExported() && spec.Type != nil {
					all = append(all, spec.Type)
				}
			}
		}
	}
	return all
}

func exportedFields(e ast.Expr) (all []ast.Node) {
	s, ok := e.(*ast.StructType)
	if !ok {
		return []ast.Node{e}
	}
	for _, f := range s.Fields.List {
		if len(f.Names) == 0 || f.Names[0].IsExported() {
			all = append(all, f.Type)
		}
	}
	return all
}
