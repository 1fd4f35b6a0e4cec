package terminal

import (
	"io"
	"os"
	"strings"
	"unicode/utf8"
)

// Color is an ANSI text attribute. The zero value leaves text unchanged.
type Color string

// The colors that the CLI uses.
const (
	Bold   Color = "1"
	Red    Color = "31"
	Green  Color = "32"
	Yellow Color = "33"
)

// Style formats text that is already sanitized. The zero value uses no color.
type Style struct{ color bool }

// StyleFor returns a Style that uses color if w is [Interactive] and NO_COLOR is
// empty or unset.
func StyleFor(w io.Writer) Style { return Style{Interactive(w) && os.Getenv("NO_COLOR") == ""} }

// Paint returns text in the given color.
func (s Style) Paint(color Color, text string) string {
	if !s.color || color == "" {
		return text
	}
	return "\x1b[" + string(color) + "m" + text + "\x1b[0m"
}

// Value colors the value of the named column or field if it holds a state.
func (s Style) Value(name, value string) string {
	switch strings.ToLower(name) {
	case "state", "status", "presence", "health", "severity", "outcome", "event", "inventory":
		return s.Paint(stateColor(value), value)
	}
	return value
}

// stateColor returns the color of the worst state that text mentions, so that
// "running (unhealthy)" is red.
func stateColor(text string) (color Color) {
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return r < 'a' || r > 'z' }) {
		switch word {
		case "failed", "failure", "offline", "unhealthy", "lost", "rejected", "denied", "firing", "critical",
			"unavailable", "unreachable", "failing":
			return Red
		case "degraded", "unknown", "warning", "paused", "pending", "awaiting", "waiting", "starting",
			"restarting", "deploying", "updating", "removing", "draining", "cordoned", "rolled", "not",
			"creating", "stopping", "restoring", "importing", "read", "overdue", "queued", "connecting", "stale":
			color = Yellow
		case "running", "online", "active", "healthy", "succeeded", "completed", "ok", "resolved", "connected",
			"current":
			if color == "" {
				color = Green
			}
		}
	}
	return color
}

// Table aligns single-line cells. Unlike text/tabwriter, it does not count color
// codes as text, and it can print rows as they arrive.
type Table struct {
	style  Style
	header []string
	widths []int
}

// NewTable returns a table whose columns fit the header and the given rows.
func NewTable(style Style, header []string, rows [][]string) *Table {
	t := &Table{style: style, header: header}
	t.fit(header)
	for _, row := range rows {
		t.fit(row)
	}
	return t
}

func (t *Table) fit(row []string) {
	for i, cell := range row {
		if i == len(t.widths) {
			t.widths = append(t.widths, 0)
		}
		t.widths[i] = max(t.widths[i], utf8.RuneCountInString(cell))
	}
}

// Header returns the header line, without a newline.
func (t *Table) Header() string { return t.style.Paint(Bold, t.Row(t.header)) }

// Row returns the line for row, without a newline. A cell that does not fit
// widens its column from this row on.
func (t *Table) Row(row []string) string {
	t.fit(row)
	var line strings.Builder
	padding := 0
	for i, cell := range row {
		line.WriteString(strings.Repeat(" ", padding))
		padding = t.widths[i] - utf8.RuneCountInString(cell) + 2
		if i < len(t.header) {
			cell = t.style.Value(t.header[i], cell)
		}
		line.WriteString(cell)
	}
	return line.String()
}
