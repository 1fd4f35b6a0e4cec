package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const root = "../.."

func TestDocumentsAreUpToDate(t *testing.T) {
	generated, err := documents(root)
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range generated {
		committed, err := os.ReadFile(filepath.Join(root, outputDir, name))
		if err != nil || !bytes.Equal(committed, text) {
			t.Errorf("%s/%s is out of date; run make generate (read error: %v)", outputDir, name, err)
		}
	}
	second, err := documents(root)
	if err != nil {
		t.Fatal(err)
	}
	for name := range generated {
		if !bytes.Equal(generated[name], second[name]) {
			t.Errorf("%s is not generated deterministically", name)
		}
	}
}

func TestGenerateFailsOutsideRepository(t *testing.T) {
	if err := generate(t.TempDir()); err == nil || !strings.Contains(err.Error(), "root of the repository") {
		t.Errorf("generate() = %v, want an error mentioning the repository root", err)
	}
}

func TestMarshalYAMLPreservesOrderAndTypes(t *testing.T) {
	o := object{
		{"none", object{}},
		{"empty", list{}},
		{"200", "1"},
		{"const", "true"},
		{"number", 1},
		{"lines", "one\n\ntwo: 2"},
		{"list", list{"a", object{{"b", 1}, {"c", list{object{{"d", true}}}}}, list{"e"}}},
	}
	const want = `none: {}
empty: []
"200": "1"
const: "true"
number: 1
lines: |-
  one

  two: 2
list:
  - a
  - b: 1
    c:
      - d: true
  - - e
`
	if got, err := marshalYAML(o); err != nil || string(got) != want {
		t.Errorf("marshalYAML() =\n%s\nwant\n%s\nerror: %v", got, want, err)
	}
}

func TestSummary(t *testing.T) {
	for text, want := range map[string]string{
		"Join enrolls a node. It needs no credentials.": "Enrolls a node",
		"Join is the first request: enrollment.":        "The first request: enrollment",
		"A Join is an enrollment":                       "An enrollment",
		"":                                              "",
	} {
		if got := summary("Join", text); got != want {
			t.Errorf("summary(%q) = %q, want %q", text, got, want)
		}
	}
}
