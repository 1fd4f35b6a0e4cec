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

// declared is a variable of package api that says a call or a kind.
type declared struct {
	name  string // of the variable
	what  string // Endpoint, Raw or Kind
	takes string // the type of its request or payload
	path  string // of a call
	kind  string // of a command
}

// declarations finds them by the source: a list could forget one.
func declarations(t *testing.T) (all []declared) {
	t.Helper()
	for _, s := range folder(t, "api").code() {
		for _, d := range s.file.Decls {
			for _, spec := range variables(d) {
				for i, v := range spec.Values {
					if lit, ok := v.(*ast.CompositeLit); ok {
						if one := declaration(lit); one.what != "" {
							one.name = spec.Names[i].Name
							all = append(all, one)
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

func declaration(lit *ast.CompositeLit) (d declared) {
	of := lit.Type
	switch generic := of.(type) {
	case *ast.IndexListExpr:
		of = generic.X
		if x, ok := generic.Indices[0].(*ast.Ident); ok {
			d.takes = x.Name
		}
	case *ast.IndexExpr:
		of = generic.X
	}
	if x, ok := of.(*ast.Ident); ok && slices.Contains([]string{"Endpoint", "RawEndpoint", "Kind"}, x.Name) {
		d.what = x.Name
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

func folder(t *testing.T, path string) pkg {
	t.Helper()
	for _, p := range sources(t) {
		if p.path() == path {
			return p
		}
	}
	t.Fatalf("there is no package %s", path)
	return pkg{}
}

// bound lists the variables of package api that a file hands to a function of
// another package: rest.Bind(r, api.Join, …) binds Join.
func bound(t *testing.T, path string, functions ...string) map[string]bool {
	t.Helper()
	found := map[string]bool{}
	for _, s := range folder(t, filepath.Dir(path)).files {
		if s.path != path {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || !slices.Contains(functions, name(call.Fun)) {
				return true
			}
			for _, arg := range call.Args {
				if variable, ok := strings.CutPrefix(name(arg), "api."); ok {
					found[variable] = true
				}
			}
			return true
		})
	}
	return found
}

// name is "x.y" of such an expression, also where it is a generic one.
func name(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.IndexExpr:
		return name(e.X)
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
func TestComplete(t *testing.T) {
	routes := bound(t, "server/routes.go", "rest.Bind", "rest.Raw")
	handlers := bound(t, "agent/handlers.go", "dispatch.On", "dispatch.OnGiven")
	listed := surface()
	protocol, tests, transcripts := repofile.Read(t, "PROTOCOL.md"), testText(t), repofile.Read(t, "e2e/cli/testdata/*.txtar")
	for _, d := range declarations(t) {
		has := func(found bool, missing string) {
			if !found {
				t.Errorf("api.%s (%s%s) has no %s", d.name, d.path, d.kind, missing)
			}
		}
		has(mentioned(tests, d), "test that mentions it")
		if d.what == "Kind" {
			_, err := api.LookupKind(d.kind)
			has(err == nil, "place in api.Kinds")
			has(handlers[d.name], "handler in agent/handlers.go")
			has(strings.Contains(protocol, "`"+d.kind+"`"), "row in PROTOCOL.md")
			has(strings.Contains(transcripts, "--kind "+d.kind) || verbOf[d.kind] != "" && strings.Contains(transcripts, verbOf[d.kind]), "transcript in e2e/testdata")
			continue
		}
		has(routes[d.name], "route in server/routes.go")
		has(listed[d.path], "place in api.AgentSurface or api.OperatorSurface")
		has(strings.Contains(protocol, d.path), "mention in PROTOCOL.md")
	}
}

// mentioned reports whether a test names a call or kind: the variable, the
// type of its request, or its path.
func mentioned(tests string, d declared) bool {
	names := regexp.MustCompile(`\bapi\.(` + d.name + `|` + cmp.Or(d.takes, d.name) + `)\b`)
	return names.MatchString(tests) || d.path != "" && strings.Contains(tests, d.path)
}

// verbOf is how an operator causes a kind of command without naming it.
var verbOf = map[string]string{
	"deploy":  "exec beckon deploy ",
	"restart": "exec beckon app restart ",
	"stop":    "exec beckon app stop ",
	"remove":  "exec beckon app remove ",

	"diagnostics": "exec beckon node doctor ",
}

func surface() map[string]bool {
	paths := map[string]bool{}
	for _, c := range slices.Concat(api.AgentEndpoints, api.OperatorEndpoints) {
		paths[c.Describe().Path] = true
	}
	return paths
}

// testText is all tests and transcripts.
func testText(t *testing.T) string {
	t.Helper()
	files := []string{"e2e/cli/testdata/*.txtar"}
	for _, p := range sources(t) {
		for _, s := range p.files {
			if s.test {
				files = append(files, s.path)
			}
		}
	}
	return repofile.Read(t, files...)
}

func variables(d ast.Decl) (all []*ast.ValueSpec) {
	g, ok := d.(*ast.GenDecl)
	if !ok || g.Tok != token.VAR {
		return nil
	}
	for _, spec := range g.Specs {
		all = append(all, spec.(*ast.ValueSpec))
	}
	return all
}
