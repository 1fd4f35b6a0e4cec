package conformance

import (
	"slices"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/markdown"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
)

func TestRuleSectionsAreProtocolHeadings(t *testing.T) {
	headings := markdown.Document(repofile.Read(t, "PROTOCOL.md")).Headings()
	check := func(section, description string) {
		if !slices.Contains(headings, section) {
			t.Errorf("rule %q: section %q is not a heading in PROTOCOL.md", description, section)
		}
	}
	for _, r := range serverRules {
		check(r.section, r.description)
	}
	for _, r := range agentRules {
		check(r.section, r.description)
	}
}
