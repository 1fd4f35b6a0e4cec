// Package markdown extracts tables and code blocks from documentation. Each is
// identified by an HTML comment on the preceding line: <!-- marker -->.
package markdown

import (
	"cmp"
	"regexp"
	"strings"
)

// Document is Markdown source text.
type Document string

// Row is a table row.
type Row struct {
	First string            // text of the first cell
	Cells map[string]string // keyed by lowercase column header
}

// Name returns the first code span in the first cell, or the whole cell if it
// has none.
func (r Row) Name() string { return cmp.Or(append(CodeSpans(r.First), r.First)...) }

// Table returns the body rows of the marked table, or nil if there is none.
func (d Document) Table(marker string) (rows []Row) {
	_, after, _ := strings.Cut(string(d), "<!-- "+marker+" -->\n")
	var headers []string
	for line := range strings.Lines(after) {
		inner, ok := strings.CutPrefix(strings.TrimSpace(line), "|")
		if !ok {
			break
		}
		cells := strings.Split(strings.TrimSuffix(inner, "|"), "|")
		r := Row{Cells: map[string]string{}}
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
			if i < len(headers) {
				r.Cells[strings.ToLower(headers[i])] = cells[i]
			}
		}
		if r.First = cells[0]; headers == nil {
			headers = cells
		} else if r.First != "---" {
			rows = append(rows, r)
		}
	}
	return rows
}

// Tables returns the tables marked "kind: NAME", keyed by NAME.
func (d Document) Tables(kind string) map[string][]Row {
	found := map[string][]Row{}
	for _, m := range regexp.MustCompile(`<!-- `+kind+`: (\w+) -->`).FindAllStringSubmatch(string(d), -1) {
		found[m[1]] = d.Table(kind + ": " + m[1])
	}
	return found
}

// Block returns the contents of the marked code block, or "" if there is none.
func (d Document) Block(marker string) string {
	_, after, _ := strings.Cut(string(d), "<!-- "+marker+" -->\n```")
	_, after, _ = strings.Cut(after, "\n")
	code, _, _ := strings.Cut(after, "\n```")
	return code
}

// CodeSpans returns the contents of the inline code spans in cell.
func CodeSpans(cell string) (spans []string) {
	for _, m := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cell, -1) {
		spans = append(spans, m[1])
	}
	return spans
}
