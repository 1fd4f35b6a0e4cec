package api

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// Truncate shortens s to at most limit bytes without splitting a rune. A
// truncated result ends with an ellipsis.
func Truncate(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	const ellipsis = " …"
	return strings.ToValidUTF8(s[:max(limit-len(ellipsis), 0)], "") + ellipsis
}

// escapeSequence matches ANSI CSI and OSC sequences, such as colors, titles and
// links.
var escapeSequence = regexp.MustCompile("\x1b(\\[[0-?]*[ -/]*[@-~]|\\][^\x07\x1b]*(\x07|\x1b\\\\)?)")

// Printable makes text safe to write to a terminal by removing escape sequences
// and all unprintable characters except newlines and tabs.
func Printable(text string) string {
	if strings.IndexByte(text, '\x1b') >= 0 {
		text = escapeSequence.ReplaceAllString(text, "")
	}
	return strings.Map(func(r rune) rune {
		if r == '\n' || r == '\t' || unicode.IsPrint(r) {
			return r
		}
		return -1
	}, text)
}

// OneLine returns untrusted text as one printable line of at most limit bytes.
func OneLine(text string, limit int) string {
	return Truncate(strings.Join(strings.Fields(Printable(text)), " "), limit)
}

// Abbreviate joins the first five names and appends the number of names omitted.
func Abbreviate(names []string) string { return JoinNames(names, len(names), 5) }

// JoinNames joins up to limit names and appends the number omitted, as in "a, b and
// 7 more". total is the length of the complete list, which may exceed len(names).
func JoinNames(names []string, total, limit int) string {
	names = names[:min(len(names), limit)]
	text := strings.Join(names, ", ")
	if more := total - len(names); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
