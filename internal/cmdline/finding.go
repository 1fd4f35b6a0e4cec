package cmdline

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/beckon-fleet/beckon/api"
)

// PrintFindings prints one line per diagnostic check and returns the result of
// [FindingsError].
func PrintFindings(w io.Writer, d api.Diagnosis) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, f := range d.Findings {
		line := f.Message
		if f.Advice != "" {
			line += "; hint: " + f.Advice
		}
		fmt.Fprintf(table, "%s\t%s\t%s\n", oneLine(string(f.Status)), oneLine(f.Check), oneLine(line))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	return FindingsError(d)
}

// FindingsError returns an error that counts the failed checks, or nil if none
// failed.
func FindingsError(d api.Diagnosis) error {
	failed := 0
	for _, f := range d.Findings {
		if f.Status == api.FindingFailure {
			failed++
		}
	}
	if failed > 0 {
		return Failedf("%d of %d checks failed", failed, len(d.Findings))
	}
	return nil
}

func oneLine(text string) string { return strings.Join(strings.Fields(Printable(text)), " ") }
