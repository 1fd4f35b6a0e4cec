package console

import (
	"maps"
	"slices"
)

// ActionNames returns the names of all actions.
func ActionNames() []string { return slices.Sorted(maps.Keys(allActions())) }

// PagePatterns returns the URL patterns of all pages.
func PagePatterns() (patterns []string) {
	for _, p := range allPages() {
		patterns = append(patterns, p.pattern)
	}
	return patterns
}
