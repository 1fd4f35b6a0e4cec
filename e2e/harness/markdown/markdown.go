package markdown

import (
	"cmp"
	"regexp"
	"strings"
)

// Document is the document. What is checked in it stands under a comment,
// which names it.
type Document string

type Row struct {
	First string
	Cells map[string]string // by the column's title
}

// Name is the first thing in the row that is set as code.
func (r Row) Name() string { return cmp.Or(append(CodeSpans(r.First), r.First)...) }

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
				r.Cells[headers[i]] = cells[i]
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

// Tables are those whose comments begin with kind, by what follows it.
func (d Document) Tables(kind string) map[string][]Row {
	found := map[string][]Row{}
	for _, m := range regexp.MustCompile(`<!-- `+kind+`: (\w+) -->`).FindAllStringSubmatch(string(d), -1) {
		found[m[1]] = d.Table(kind + ": " + m[1])
	}
	return found
}

func (d Document) Block(marker string) string {
	_, after, _ := strings.Cut(string(d), "<!-- "+marker+" -->\n```")
	_, after, _ = strings.Cut(after, "\n")
	code, _, _ := strings.Cut(after, "\n```")
	return code
}

func CodeSpans(cell string) (spans []string) {
	for _, m := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cell, -1) {
		spans = append(spans, m[1])
	}
	return spans
}
