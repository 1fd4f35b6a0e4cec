package cmdline

import (
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestPrintFindingsStripsControlSequences(t *testing.T) {
	t.Parallel()
	const escape = "\x1b[2J\x07\n"
	var out strings.Builder
	err := PrintFindings(&out, api.Diagnosis{
		Findings: []api.Finding{
			{Check: escape + "dns", Status: escape + "ok", Message: escape + "resolved", Advice: escape + "none"},
		},
	})
	if want := "ok  dns  resolved; hint: none\n"; err != nil || out.String() != want {
		t.Errorf("PrintFindings() wrote %q, error %v; want %q", out.String(), err, want)
	}
}
