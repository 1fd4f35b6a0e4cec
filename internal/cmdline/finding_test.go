package cmdline

import (
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// What another machine has found does nothing to a terminal, whichever part of it.
func TestFindingsArePrintable(t *testing.T) {
	t.Parallel()
	const clear = "\x1b[2J\x07\n"
	var out strings.Builder
	err := Findings(&out, api.Diagnosis{Findings: []api.Finding{{Check: clear + "dns", Status: clear + "ok", Message: clear + "well", Advice: clear + "none"}}})
	if want := "ok  dns  well; what to do: none\n"; err != nil || out.String() != want {
		t.Errorf("it is %q, %v; want %q", out.String(), err, want)
	}
}
