package docs

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
)

// apiSource holds declarations, mostly of package api, that are parsed from the Go
// source files because they cannot be enumerated at run time.
type apiSource struct {
	endpoints map[string]string   // success status by "METHOD /path"
	values    map[string][]string // string constants by type name
	limits    map[string]string   // numeric and duration constants by name

	crashPoints map[string][]string // names of crash injection points, by process ("server" or "agent")
}

func parseAPI(t *testing.T) apiSource {
	t.Helper()
	s := apiSource{
		endpoints: map[string]string{},
		values:    map[string][]string{},
		limits:    map[string]string{},
		crashPoints: map[string][]string{
			"server": repofile.CrashPoints(t, "server"),
			"agent":  repofile.CrashPoints(t, "agent"),
		},
	}
	paths, err := filepath.Glob("../../api/*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.ValueSpec:
				s.readConst(n)
			case *ast.CompositeLit:
				s.readEndpoint(t, n)
			}
			return true
		})
	}
	return s
}

// readEndpoint records literal if it is an Endpoint or RawEndpoint.
func (s apiSource) readEndpoint(t *testing.T, literal *ast.CompositeLit) {
	kind := literal.Type
	if generic, ok := kind.(*ast.IndexListExpr); ok {
		kind = generic.X
	}
	if name, ok := kind.(*ast.Ident); !ok || name.Name != "Endpoint" && name.Name != "RawEndpoint" {
		return
	}
	method, path, status := "", "", http.StatusOK
	for _, element := range literal.Elts {
		pair := element.(*ast.KeyValueExpr)
		switch pair.Key.(*ast.Ident).Name {
		case "Method":
			method = strings.ToUpper(strings.TrimPrefix(pair.Value.(*ast.SelectorExpr).Sel.Name, "Method"))
		case "Path":
			path = unquoted(pair.Value)
		case "Status":
			if name := pair.Value.(*ast.SelectorExpr).Sel.Name; name != "StatusCreated" {
				t.Fatalf("%s %s: readEndpoint does not support http.%s", method, path, name)
			}
			status = http.StatusCreated
		}
	}
	s.endpoints[method+" "+path] = strconv.Itoa(status)
}

func (s apiSource) readConst(spec *ast.ValueSpec) {
	if len(spec.Names) != 1 || len(spec.Values) != 1 || !spec.Names[0].IsExported() {
		return
	}
	typed, _ := spec.Type.(*ast.Ident)
	if literal, ok := spec.Values[0].(*ast.BasicLit); ok && literal.Kind == token.STRING {
		if typed != nil {
			s.values[typed.Name] = append(s.values[typed.Name], unquoted(literal))
		}
		return
	}
	value, isDuration := evaluate(spec.Values[0])
	number, exact := constant.Int64Val(value)
	switch {
	case !exact:
	case isDuration:
		s.limits[spec.Names[0].Name] = time.Duration(number).String()
	case typed != nil && typed.Name == "Wait":
		s.limits[spec.Names[0].Name] = (time.Duration(number) * time.Second).String()
	default:
		s.limits[spec.Names[0].Name] = strconv.FormatInt(number, 10)
	}
}

var durations = map[string]time.Duration{"Second": time.Second, "Minute": time.Minute, "Hour": time.Hour}

// evaluate computes a constant expression of numbers and time units.
func evaluate(e ast.Expr) (value constant.Value, isDuration bool) {
	switch e := e.(type) {
	case *ast.BasicLit:
		return constant.MakeFromLiteral(e.Value, e.Kind, 0), false
	case *ast.SelectorExpr:
		return constant.MakeInt64(int64(durations[e.Sel.Name])), true
	case *ast.BinaryExpr:
		x, xIsDuration := evaluate(e.X)
		y, yIsDuration := evaluate(e.Y)
		if e.Op == token.SHL {
			bits, _ := constant.Uint64Val(y)
			return constant.Shift(x, e.Op, uint(bits)), false
		}
		return constant.BinaryOp(x, e.Op, y), xIsDuration || yIsDuration
	}
	return constant.MakeUnknown(), false
}

func unquoted(e ast.Expr) string {
	text, err := strconv.Unquote(e.(*ast.BasicLit).Value)
	if err != nil {
		return ""
	}
	return text
}
