package journal_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
)

// What is to be told waits on the disk, in order and under ids of its own, and does
// not grow for ever.
func TestNotes(t *testing.T) {
	t.Parallel()
	b := open(t)
	ids := map[string]bool{}
	note := func(box, text string) {
		t.Helper()
		b.must(b.Enqueue(box, 3, func(id string) any {
			if ids[id] || !strings.HasPrefix(id, b.Session().String()+".") {
				t.Errorf("a note of %s got the id %s", b.Session(), id)
			}
			ids[id] = true
			return text
		}))
	}
	errAway := errors.New("the server is away")
	tell := func(box string, most int, meanwhile func() error, want ...string) {
		t.Helper()
		var got []string
		err := journal.Flush(b.Journal, box, most, func(texts []string) error {
			got = texts
			return meanwhile()
		})
		if err != nil && !errors.Is(err, errAway) || !slices.Equal(got, want) {
			t.Errorf("%s has %v, not %v; %v", box, got, want, err)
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
		note("a", "5") // which pushes one of the two out
		return nil
	}, "2", "3")
	has("a", 3, "4", "5")
	has("b", 9, "other", "other", "other")
	tell("b", 9, told, "other", "other", "other")
	has("b", 9)
	note("b", "again")
	has("b", 9, "again")
}
