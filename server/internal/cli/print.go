package cli

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
	"github.com/beckon-fleet/beckon/server/internal/bytesize"
	"github.com/beckon-fleet/beckon/server/internal/cli/terminal"
)

const (
	placeholder     = "-" // shown for an unknown or empty value
	timestampLayout = "2006-01-02 15:04:05 UTC"
)

// printTable prints aligned rows under header, whose columns are separated
// by " | ".
func (inv *invocation) printTable(header string, rows [][]string) error {
	for i, row := range rows {
		rows[i] = cells(row)
	}
	table := terminal.NewTable(inv.style, strings.Split(cmdline.Printable(header), " | "), rows)
	w := bufio.NewWriter(inv.out)
	fmt.Fprintln(w, table.Header())
	for _, row := range rows {
		fmt.Fprintln(w, table.Row(row))
	}
	return w.Flush()
}

// cells applies [cell] to each element of row, in place.
func cells(row []string) []string {
	for i := range row {
		row[i] = cell(row[i])
	}
	return row
}

// field is one labeled value in a detail view.
type field struct{ name, value string }

// omitEmpty removes the fields that have no value.
func omitEmpty(fields []field) []field {
	return slices.DeleteFunc(fields, func(f field) bool { return cell(f.value) == placeholder })
}

// printFields prints one field per line. A multiline value is indented below
// its name.
func (inv *invocation) printFields(fields ...field) error {
	w := newTabWriter(inv.out)
	for _, f := range fields {
		name := cmdline.Printable(f.name)
		value := strings.TrimRight(cmdline.Printable(f.value), "\n")
		if strings.Contains(value, "\n") {
			w.Flush() // multiline values are not aligned
			fmt.Fprintf(inv.out, "%s:\n%s\n", name, indent(value))
			continue
		}
		fmt.Fprintf(w, "%s:\t%s\n", name, inv.style.Value(name, cell(value)))
	}
	return w.Flush()
}

func newTabWriter(w io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(w, 0, 0, 2, ' ', 0) }

// cell sanitizes text and collapses it to one line.
func cell(text string) string {
	return cmp.Or(strings.Join(strings.Fields(cmdline.Printable(text)), " "), placeholder)
}

// truncate returns the first line of text, shortened to maxRunes with an
// ellipsis.
func truncate(text string, maxRunes int) string {
	line, _, more := strings.Cut(strings.TrimSpace(text), "\n")
	runes := []rune(line)
	if len(runes) > maxRunes {
		return string(runes[:maxRunes-1]) + "…"
	}
	if more {
		return line + " …"
	}
	return line
}

func indent(text string) string { return "    " + strings.ReplaceAll(text, "\n", "\n    ") }

// relativeTime formats t relative to the server's clock, such as "3m ago".
func (inv *invocation) relativeTime(t *time.Time) string {
	if t == nil || t.IsZero() {
		return placeholder
	}
	elapsed := inv.clock.now().Sub(*t)
	switch {
	case elapsed.Abs() < time.Second: // the Date header has one-second resolution
		return "now"
	case elapsed < 0:
		return "in " + formatDuration(-elapsed)
	}
	return formatDuration(elapsed) + " ago"
}

// timestamp formats t in UTC, followed by the relative time.
func (inv *invocation) timestamp(t *time.Time) string {
	if t == nil || t.IsZero() {
		return placeholder
	}
	return fmt.Sprintf("%s (%s)", t.UTC().Format(timestampLayout), inv.relativeTime(t))
}

// formatDuration formats d in a single unit, rounded down, such as "45s" or "3d".
// Between 1 and 10 hours it also includes the minutes, as in "2h30m".
func formatDuration(d time.Duration) string {
	const (
		day  = 24 * time.Hour
		year = 365 * day
	)
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", d/time.Second)
	case d < time.Hour:
		return fmt.Sprintf("%dm", d/time.Minute)
	case d < 10*time.Hour && d%time.Hour >= time.Minute:
		return fmt.Sprintf("%dh%dm", d/time.Hour, d%time.Hour/time.Minute)
	case d < 2*day:
		return fmt.Sprintf("%dh", d/time.Hour)
	}
	if d >= 2*year {
		return fmt.Sprintf("%dy", d/year)
	}
	return fmt.Sprintf("%dd", d/day)
}

// formatSize formats a byte count, or returns the placeholder if it is unknown.
func formatSize(bytes int64) string {
	if bytes <= 0 {
		return placeholder
	}
	return bytesize.Format(bytes)
}

// formatPairs joins the sorted key=value pairs of m with separator.
func formatPairs(m map[string]string, separator string) string {
	var parts []string
	for _, key := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, key+"="+m[key])
	}
	return strings.Join(parts, separator)
}

// formatCounts formats nonzero counts sorted by key, such as "2 offline, 3
// online".
func formatCounts[K ~string](m map[K]int) string {
	var parts []string
	for _, key := range slices.Sorted(maps.Keys(m)) {
		if m[key] != 0 {
			parts = append(parts, fmt.Sprintf("%d %s", m[key], key))
		}
	}
	return cmp.Or(strings.Join(parts, ", "), "none")
}

// pluralize returns text such as "1 file" or "2 files".
func pluralize[N int | int64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// formatNonzero formats n, or returns the placeholder if n is 0.
func formatNonzero[N int | int64](n N) string {
	if n == 0 {
		return placeholder
	}
	return fmt.Sprint(n)
}

var plainArgPattern = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// formatArgs joins command arguments, quoting those that are empty or contain
// spaces or special characters.
func formatArgs(args []string) string {
	quoted := slices.Clone(args)
	for i, arg := range args {
		if !plainArgPattern.MatchString(arg) {
			// Escape repeated spaces, which cell would collapse.
			quoted[i] = strings.ReplaceAll(strconv.Quote(arg), "  ", ` \x20`)
		}
	}
	return strings.Join(quoted, " ")
}

// maxDetailedNodes is the number of nodes above which output is summarized.
const maxDetailedNodes = 10

// maxResultItems limits the deployments or commands in an operation's result.
const maxResultItems = 50

// formatNodes joins the first few names out of total, as in "a, b and 7 more".
func formatNodes(names []string, total int) string { return api.JoinNames(names, total, 5) }

// formatList returns a heading and indented items, each preceded by a newline.
// It returns "" if there are no items.
func formatList(heading string, items []string) string {
	if len(items) == 0 {
		return ""
	}
	return "\n" + heading + ":\n  " + strings.Join(items, "\n  ")
}

var digestPattern = regexp.MustCompile(`(sha256:[0-9a-f]{12})[0-9a-f]{52}`)

// shortenDigest abbreviates the image digests in text to 12 digits.
func shortenDigest(text string) string { return digestPattern.ReplaceAllString(text, "$1") }
