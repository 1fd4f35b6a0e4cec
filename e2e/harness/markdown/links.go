package markdown

import (
	"regexp"
	"slices"
	"strings"
)

var (
	codeBlock    = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	heading      = regexp.MustCompile(`(?m)^#+ (.+)$`)
	relativeLink = regexp.MustCompile(`\]\(([^):\s]+)\)`)
	punctuation  = regexp.MustCompile(`[^\w -]`)
)

// Headings returns the text of the document's headings.
func (d Document) Headings() []string { return d.findInProse(heading) }

// RelativeLinks returns the targets of the inline links that have no URL scheme.
func (d Document) RelativeLinks() []string { return d.findInProse(relativeLink) }

// HasAnchor reports whether GitHub generates the given ID for a heading.
func (d Document) HasAnchor(id string) bool {
	return slices.ContainsFunc(d.Headings(), func(text string) bool {
		text = punctuation.ReplaceAllString(strings.ToLower(text), "")
		return strings.ReplaceAll(text, " ", "-") == id
	})
}

// findInProse returns the first group of each match outside fenced code blocks.
func (d Document) findInProse(pattern *regexp.Regexp) (matches []string) {
	for _, m := range pattern.FindAllStringSubmatch(codeBlock.ReplaceAllString(string(d), ""), -1) {
		matches = append(matches, m[1])
	}
	return matches
}
