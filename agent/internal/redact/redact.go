// Package redact masks secret values in logs and messages. It guards against
// accidental disclosure only: an app can always print a secret in a form that
// is not recognized.
package redact

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

const (
	// Placeholder replaces masked text.
	Placeholder = "***"
	// MinLength is the length in bytes of the shortest value that is masked.
	// Shorter ones, such as "true" or "5432", are too common in ordinary text.
	MinLength = 8

	// ellipsis ends text that api.SanitizeLogLine or api.Truncate has cut off.
	ellipsis = "…"
)

// A Masker hides a fixed set of values. It is safe for concurrent use. A nil
// Masker hides nothing.
type Masker struct{ patterns []string }

// New returns a Masker for the values, for each line of a multi-line value, and
// for their base64, hex, URL and JSON encodings.
func New(values ...string) *Masker {
	var patterns []string
	for _, value := range values {
		for _, v := range []string{value, strings.TrimSpace(value)} {
			if len(v) >= MinLength {
				patterns = append(patterns, encodings(v)...)
			}
		}
		patterns = append(patterns, strings.Trim(value, "\r\n"))
		for line := range strings.Lines(value) {
			line = strings.TrimSpace(line)
			patterns = append(patterns, line, strings.ToValidUTF8(line, "\uFFFD"))
		}
	}
	patterns = slices.DeleteFunc(patterns, func(p string) bool { return len(p) < MinLength })
	slices.Sort(patterns)
	return &Masker{slices.Compact(patterns)}
}

// encodings returns the encoded forms in which apps commonly print a value.
func encodings(value string) []string {
	jsonString, _ := json.Marshal(value) // a string always encodes
	quoted, hexed := strconv.Quote(value), hex.EncodeToString([]byte(value))
	query := url.QueryEscape(value)
	all := []string{
		string(jsonString[1 : len(jsonString)-1]), quoted[1 : len(quoted)-1],
		hexed, strings.ToUpper(hexed),
		query, strings.ReplaceAll(query, "+", "%20"), url.PathEscape(value), url.User(value).String(),
	}
	for _, enc := range []*base64.Encoding{base64.StdEncoding, base64.URLEncoding} {
		all = append(all, enc.EncodeToString([]byte(value)))
		// Inside longer data, such as user:password, a value has one of three
		// alignments. Match the characters that depend on the value alone.
		for offset := range 3 {
			text := enc.EncodeToString(append(make([]byte, offset), value...))
			all = append(all, text[(offset*8+5)/6:(offset+len(value))*8/6])
		}
	}
	return all
}

// Mask replaces each run of secret text with [Placeholder]. Values may overlap.
//
// Runtimes truncate long lines before secrets are masked, so Mask also hides
// the start of a value that is cut off by an ellipsis at the end of a line.
func (m *Masker) Mask(text string) string {
	if m == nil {
		return text
	}
	spans := m.find(text)
	if len(spans) == 0 {
		return text
	}
	slices.SortFunc(spans, func(a, b span) int { return a.start - b.start })
	var out strings.Builder
	end := 0
	for i, s := range spans {
		if i == 0 || s.start > end {
			out.WriteString(text[end:s.start])
			out.WriteString(Placeholder)
		}
		end = max(end, s.end)
	}
	out.WriteString(text[end:])
	return out.String()
}

// span is a half-open range of byte offsets.
type span struct{ start, end int }

// find returns the ranges of text to hide, in no particular order.
func (m *Masker) find(text string) (spans []span) {
	for _, p := range m.patterns {
		for start := 0; ; start++ {
			i := strings.Index(text[start:], p)
			if i < 0 {
				break
			}
			start += i
			spans = append(spans, span{start, start + len(p)})
		}
	}
	offset := 0
	for line := range strings.SplitSeq(text, "\n") {
		if kept, truncated := strings.CutSuffix(line, ellipsis); truncated {
			if i := m.partialMatch(strings.TrimSuffix(kept, " ")); i >= 0 {
				spans = append(spans, span{offset + i, offset + len(kept)})
			}
		}
		offset += len(line) + 1
	}
	return spans
}

// partialMatch returns the offset of the longest suffix of line that starts a
// pattern, or -1.
func (m *Masker) partialMatch(line string) int {
	for i := range line {
		n, _ := slices.BinarySearch(m.patterns, line[i:])
		if n < len(m.patterns) && strings.HasPrefix(m.patterns[n], line[i:]) {
			return i
		}
	}
	return -1
}
