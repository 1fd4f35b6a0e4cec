package repo

import (
	"cmp"
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
)

// apiDecl is a variable in package api that declares an endpoint or command
// kind.
type apiDecl struct {
	name        string // variable name
	typeName    string // Endpoint, RawEndpoint or Kind
	requestType string // request or payload type
	path        string // endpoints only
	kind        string // command kinds only
}

// apiDecls parses the declarations from source, so that it also finds those
// missing from the package's own lists.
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
		t.Fatalf("found only %d endpoints and kinds in package api: update parseAPIDecl", len(all))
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
	t.Fatalf("package %s not found", path)
	return pkg{}
}

// boundVariables returns the api variables that the package at path passes to
// any of functions. For example, rest.Bind(r, api.Join, ...) binds Join.
func boundVariables(t *testing.T, path string, functions ...string) map[string]bool {
	t.Helper()
	found := map[string]bool{}
	for _, s := range findPackage(t, path).nonTestFiles() {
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

// qualifiedName returns "x.y" for the expressions x.y and x.y[T], and ""
// otherwise.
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

// Every endpoint and command kind must be listed, implemented and tested. The
// docs suite checks that it is documented.
func TestEndpointsAndKindsAreComplete(t *testing.T) {
	routes := boundVariables(t, "server/internal/httpapi", "rest.Bind", "rest.BindList", "rest.BindRaw")
	handlers := boundVariables(t, "agent", "dispatch.Handle", "dispatch.HandleWithSecrets")
	listed := listedPaths()
	tests, transcripts := testSources(t), repofile.Read(t, "e2e/cli/testdata/*.txtar")
	engineSuites := repofile.Read(t, "e2e/database/*_test.go") + repofile.Read(t, "e2e/build/*_test.go")
	for _, d := range apiDecls(t) {
		require := func(found bool, missing string) {
			if !found {
				t.Errorf("api.%s (%s%s) has no %s", d.name, d.path, d.kind, missing)
			}
		}
		require(mentioned(tests, d), "test that mentions it")
		if d.typeName == "Kind" {
			_, err := api.LookupKind(d.kind)
			require(err == nil, "entry in api.Kinds")
			require(handlers[d.name], "handler in package agent")
			if args, ok := engineSuiteArgsForKind[d.kind]; ok {
				require(strings.Contains(engineSuites, args), "CLI test in e2e/database or e2e/build")
				continue
			}
			command := cmp.Or(cliCommandForKind[d.kind], "--kind "+d.kind)
			require(strings.Contains(transcripts, command), "transcript in e2e/cli/testdata")
			continue
		}
		require(routes[d.name], "route in package httpapi")
		require(listed[d.path], "entry in api.AgentEndpoints or api.OperatorEndpoints")
	}
}

// mentioned reports whether tests refers to d's variable, request type or path.
func mentioned(tests string, d apiDecl) bool {
	names := regexp.MustCompile(`api\.(` + d.name + `|` + cmp.Or(d.requestType, d.name) + `)\b`)
	return d.path != "" && strings.Contains(tests, d.path) || names.MatchString(tests)
}

// cliCommandForKind maps a command kind to the dedicated CLI command that sends
// it.
var cliCommandForKind = map[string]string{
	"deploy":  "exec beckon deploy ",
	"start":   "exec beckon app start ",
	"restart": "exec beckon app restart ",
	"stop":    "exec beckon app stop ",
	"remove":  "exec beckon app remove ",

	"remove_volume": "exec beckon volume remove ",
	"diagnostics":   "exec beckon node doctor ",
}

// engineSuiteArgsForKind maps a command kind to the CLI arguments that send it. It
// lists the kinds that need a private container engine, which transcripts do not have.
var engineSuiteArgsForKind = map[string]string{
	"build":          `"--build"`,
	"db.provision":   `"db", "create"`,
	"db.stop":        `"db", "stop"`,
	"db.remove":      `"db", "remove"`,
	"db.purge":       "", // sent 7 days after a removal, never by a CLI command
	"db.backup":      `"db", "backup"`,
	"db.restore":     `"db", "restore"`,
	"db.verify":      `"backup", "verify"`,
	"db.import":      `"db", "import"`,
	"db.export":      `"db", "export"`,
	"volume.backup":  `"volume", "backup"`,
	"volume.restore": `"volume", "restore"`,
	"volume.verify":  `"backup", "verify"`,
	"backup.upload":  `"db", "backup"`,
	"backup.prune":   `"--keep"`,
}

// listedPaths returns the paths in api.AgentEndpoints and api.OperatorEndpoints.
func listedPaths() map[string]bool {
	paths := map[string]bool{}
	for _, c := range slices.Concat(api.AgentEndpoints, api.OperatorEndpoints) {
		paths[c.Describe().Path] = true
	}
	return paths
}

// testSources returns the text of all Go tests and CLI test scripts (transcripts).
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
