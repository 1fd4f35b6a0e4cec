package compose

import (
	"maps"
	"slices"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestLocateFindsLinesOfLoadErrors(t *testing.T) {
	const base = "services:\n  web:\n    image: web\n"
	for rest, want := range map[string][]int{
		"    prots: [80]\n":                              {4},
		"    build: .\n  db.1:\n    build: .\n":          {4, 6},
		"    user: a: b\n":                               {4},
		"    user: ${USER:?required}\n":                  {4},
		"    ports: 80\n":                                {4},
		"    volumes:\n      - /a\n      - ./b:/b\n":     {6},
		"  db:\n    image: db\n    depends_on: [gone]\n": {6},
		"volumez: {}\n":                                  {4},
	} {
		_, err := LoadDocument(t.Context(), "shop", base+rest, nil)
		if err == nil {
			t.Fatalf("LoadDocument(%q) succeeded, want an error", rest)
		}
		var got []int
		for _, p := range Locate(base+rest, api.AsError(err).Detail) {
			got = append(got, p.Line)
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("lines for %q = %v, want %v", err, got, want)
		}
	}
}

func TestParseVariables(t *testing.T) {
	got, err := ParseVariables("# comment\nA=1 # note\n\nexport B=\"two words\"\nC='pa$$word'\nD=")
	if want := map[string]string{"A": "1", "B": "two words", "C": "pa$$word", "D": ""}; !maps.Equal(got, want) {
		t.Errorf("ParseVariables() = %v, %v; want %v", got, err, want)
	}
	for _, text := range []string{"PATH", "A=$PATH", "A='x' B=$A", `A="open`} {
		if got, err := ParseVariables(text); err == nil {
			t.Errorf("ParseVariables(%q) = %v, want an error", text, got)
		}
	}
}
