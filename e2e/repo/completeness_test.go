package repo

import (
	"cmp"
	"go/ast"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
)

// What must be complete is checked by a test that names what is missing.

// apiDecl is a variable of package api that says a call or a kind.
type apiDecl struct {
	name        string // of the variable
	typeName    string // Endpoint, Raw or Kind
	requestType string // the type of its request or payload
	path        string // of a call
	kind        string // of a command
}

// apiDecls finds them by the source: a list could forget one.
func apiDecls(t *testing.T) (all []apiDecl) {
	t.Helper()
	for _, s := range findPackage(t, "api").nonTestFiles() {
		for _, d := range s.file.Decls {
			for _, spec := range varSpecs(d) {
				for i, v := range spec.Values {
					if lit, ok := v.(*ast.CompositeLit); ok {
						if decl := parseAPIDecl(lit); decl.typeName != "" {
							decl.name = spec.Names[i].Name
							all = append(all, decl)
						}
					}
				}
			}
		}
	}
	if len(all) < 30 {
		t.Fatalf("package api seems to declare %d calls and kinds: this test no longer understands it", len(all))
	}
	return all
}

func parseAPIDecl(lit *ast.CompositeLit) (d apiDecl) {
	typ := lit.Type
	switch generic := typ.(type) {
	case *ast.IndexListExpr:
		typ = generic.X
		if x, ok := generic.Indices[0].(*ast.Ident); ok {
			d.requestType = x.Name
		}
	case *ast.IndexExpr:
		typ = generic.X
	}
	if x, ok := typ.(*ast.Ident); ok && slices.Contains([]string{"Endpoint", "RawEndpoint", "Kind"}, x.Name) {
		d.typeName = x.Name
	}
	for _, e := range lit.Elts {
		pair, ok := e.(*ast.KeyValueExpr)
		if !ok {
			continue
		}
		key, ok := pair.Key.(*ast.Ident)
		value, literal := pair.Value.(*ast.BasicLit)
		switch {
		case !ok || !literal:
		case key.Name == "Path":
			d.path = strings.Trim(value.Value, `"`)
		case key.Name == "name":
			d.kind = strings.Trim(value.Value, `"`)
		}
	}
	return d
}

func findPackage(t *testing.T, path string) pkg {
	t.Helper()
	for _, p := range allPackages(t) {
		if p.path() == path {
			return p
		}
	}
	t.Fatalf("there is no package %s", path)
	return pkg{}
}

// boundVariables lists the variables of package api that a file hands to a function of
// another package: rest.Bind(r, api.Join, …) binds Join.
func boundVariables(t *testing.T, path string, functions ...string) map[string]bool {
	t.Helper()
	found := map[string]bool{}
	for _, s := range findPackage(t, filepath.Dir(path)).files {
		if s.path != path {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || !slices.Contains(functions, qualifiedName(call.Fun)) {
				return true
			}
			for _, arg := range call.Args {
				if variable, ok := strings.CutPrefix(qualifiedName(arg), "api."); ok {
					found[variable] = true
				}
			}
			return true
		})
	}
	return found
}

// qualifiedName is "x.y" of such an expression, also where it is a generic one.
func qualifiedName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.IndexExpr:
		return qualifiedName(e.X)
	case *ast.SelectorExpr:
		if x, ok := e.X.(*ast.Ident); ok {
			return x.Name + "." + e.Sel.Name
		}
	}
	return ""
}

// A call has a route, a place in the list of its surface, and a test; a kind
// has a handler, a place in the list of kinds, and a test; PROTOCOL.md knows
// both.
func TestEndpointsAndKindsAreComplete(t *testing.T) {
	routes := boundVariables(t, "server/routes.go", "rest.Bind", "rest.Raw")
	handlers := boundVariables(t, "agent/handlers.go", "dispatch.On", "dispatch.OnGiven")
	listed := listedPaths()
	protocol, tests, transcripts := repofile.Read(t, "PROTOCOL.md"), testSources(t), repofile.Read(t, "e2e/cli/testdata/*.txtar")
	for _, d := range apiDecls(t) {
		require := func(found bool, missing string) {
			if !found {
				t.Errorf("api.%s (%s%s) has no %s", d.name, d.path, d.kind, missing)
			}
		}
		require(mentioned(tests, d), "test that mentions it")
		if d.typeName == "Kind" {
			_, err := api.LookupKind(d.kind)
			require(err == nil, "place in api.Kinds")
			require(handlers[d.name], "handler in agent/handlers.go")
			require(strings.Contains(protocol, "`"+d.kind+"`"), "row in PROTOCOL.md")
			require(strings.Contains(transcripts, "--kind "+d.kind) || cliCommandForKind[d.kind] != "" && strings.Contains(transcripts, cliCommandForKind[d.kind]), "transcript in e2e/testdata")
			continue
		}
		require(routes[d.name], "route in server/routes.go")
		require(listed[d.path], "place in api.AgentSurface or api.OperatorSurface")
		require(strings.Contains(protocol, d.path), "mention in PROTOCOL.md")
	}
}

// mentioned reports whether a test names a call or kind: the variable, the
// type of its request, or its path.
func mentioned(tests string, d apiDecl) bool {
	names := regexp.MustCompile(`\bapi\.(` + d.name + `|` + cmp.Or(d.requestType, d.name) + `)\b`)
	return names.MatchString(tests) || d.path != "" && strings.Contains(tests, d.path)
}

// cliCommandForKind is how an operator causes a kind of command without naming it.
var cliCommandForKind = map[string]string{
	"deploy":  "exec beckon deploy ",
	"restart": "exec beckon app restart ",
	"stop":    "exec beckon app stop ",
	"remove":  "exec beckon app remove ",

	"diagnostics": "exec beckon node doctor ",
}

func listedPaths() map[string]bool {
	paths := map[string]bool{}
	for _, c := range slices.Concat(api.AgentEndpoints, api.OperatorEndpoints) {
		paths[c.Describe().Path] = true
	}
	return paths
}

// testSources is all tests and transcripts.
func testSources(t *testing.T) string {
	t.Helper()
	files := []string{"e2e/cli/testdata/*.txtar"}
	for _, p := range allPackages(t) {
		for _, s := range p.files {
			if s.test {
				files = append(files, s.path)
			}
		}
	}
	return repofile.Read(t, files...)
}

func varSpecs(d ast.Decl) (all []*ast.ValueSpec) {
	g, ok := d.(*ast.GenDecl)
	if !ok || g.Tok != token.VAR {
		return nil
	}
	for _, spec := range g.Specs {
		all = append(all, spec.(*ast.ValueSpec))
	}
	return all
}
