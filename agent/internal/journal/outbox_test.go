package journal_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
)

// Outboxes are persistent, ordered and bounded, and assign unique IDs.
func TestNotes(t *testing.T) {
	t.Parallel()
	b := open(t)
	ids := map[string]bool{}
	note := func(box, text string) {
		t.Helper()
		b.must(b.Enqueue(box, 3, func(id string) any {
			if ids[id] || !strings.HasPrefix(id, b.Session().String()+".") {
				t.Errorf("want a unique ID with prefix %s, got %s", b.Session(), id)
			}
			ids[id] = true
			return text
		}))
	}
	errAway := errors.New("server unreachable")
	tell := func(box string, most int, meanwhile func() error, want ...string) {
		t.Helper()
		var got []string
		err := journal.Flush(b.Journal, box, most, func(texts []string) error {
			got = texts
			return meanwhile()
		})
		if err != nil && !errors.Is(err, errAway) || !slices.Equal(got, want) {
			t.Errorf("Flush(%s) sent %v, want %v; error: %v", box, got, want, err)
		}
	}
	has := func(box string, most int, want ...string) {
		t.Helper()
		tell(box, most, func() error { return errAway }, want...)
	}
	told := func() error { return nil }
	has("a", 3)
	for n := range 5 {
		note("a", fmt.Sprint(n))
		note("b", "other")
	}
	has("a", 3, "2", "3", "4")
	b.reopen()
	has("a", 2, "2", "3")
	tell("a", 2, func() error {
		note("a", "5") // evicts one of the records being sent
		return nil
	}, "2", "3")
	has("a", 3, "4", "5")
	has("b", 9, "other", "other", "other")
	tell("b", 9, told, "other", "other", "other")
	has("b", 9)
	note("b", "again")
	has("b", 9, "again")
}
