package repo

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// The OpenAPI document lists api.EventKinds, so it must include the kind of
// every api.Event literal in the server. Computed kinds are checked at run time
// by package contract.
func TestEventKindsAreDeclared(t *testing.T) {
	checked := 0
	for _, p := range allPackages(t) {
		if !strings.HasPrefix(p.path(), "server") || isTestSupport(p.path()) {
			continue
		}
		for _, s := range p.nonTestFiles() {
			for _, kind := range literalEventKinds(s.file) {
				checked++
				if !slices.Contains(api.EventKinds(), kind) {
					t.Errorf("%s: event kind %q is missing from api.EventKinds", s.path, kind)
				}
			}
		}
	}
	if checked == 0 {
		t.Error("found no api.Event literals: update this test")
	}
}

func literalEventKinds(file *ast.File) (kinds []string) {
	for node := range ast.Preorder(file) {
		event, ok := node.(*ast.CompositeLit)
		if !ok || event.Type == nil || types.ExprString(event.Type) != "api.Event" {
			continue
		}
		for _, element := range event.Elts {
			field := element.(*ast.KeyValueExpr)
			if kind, ok := field.Value.(*ast.BasicLit); ok && types.ExprString(field.Key) == "Kind" {
				kinds = append(kinds, strings.Trim(kind.Value, `"`))
			}
		}
	}
	return kinds
}
