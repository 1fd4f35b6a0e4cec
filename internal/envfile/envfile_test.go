package envfile

import (
	"maps"
	"testing"
)

func TestParse(t *testing.T) {
	got := Parse(`# A=comment
; B=comment

not an assignment
 PLAIN = a=b $HOME #c
ESCAPED=a\\b\ c
SINGLE='a\"b '
DOUBLE="a\"b\n\$c"
EMPTY=
TWICE=1
TWICE=2`)
	want := map[string]string{
		"PLAIN": "a=b $HOME #c", "ESCAPED": `a\b c`, "SINGLE": `a\"b `, "DOUBLE": `a"b\n$c`, "EMPTY": "", "TWICE": "2",
	}
	if !maps.Equal(got, want) {
		t.Errorf("Parse() = %q, want %q", got, want)
	}
}
