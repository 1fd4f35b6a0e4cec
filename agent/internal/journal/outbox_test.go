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
func TestOutbox(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	ids := map[string]bool{}
	enqueue := func(outbox, text string) {
		t.Helper()
		f.must(f.Enqueue(outbox, 3, func(id string) any {
			if ids[id] || !strings.HasPrefix(id, f.Session().String()+".") {
				t.Errorf("want a unique ID with prefix %s, got %s", f.Session(), id)
			}
			ids[id] = true
			return text
		}))
	}
	errUnreachable := errors.New("server unreachable")
	flush := func(outbox string, limit int, onSend func() error, want ...string) {
		t.Helper()
		var got []string
		err := journal.Flush(f.Journal, outbox, limit, func(texts []string) error {
			got = texts
			return onSend()
		})
		if err != nil && !errors.Is(err, errUnreachable) || !slices.Equal(got, want) {
			t.Errorf("Flush(%s) sent %v, want %v; error: %v", outbox, got, want, err)
		}
	}
	wantQueued := func(outbox string, limit int, want ...string) {
		t.Helper()
		flush(outbox, limit, func() error { return errUnreachable }, want...)
	}
	succeed := func() error { return nil }
	wantQueued("a", 3)
	for n := range 5 {
		enqueue("a", fmt.Sprint(n))
		enqueue("b", "other")
	}
	wantQueued("a", 3, "2", "3", "4")
	f.reopen()
	wantQueued("a", 2, "2", "3")
	flush("a", 2, func() error {
		enqueue("a", "5") // evicts one of the records being sent
		return nil
	}, "2", "3")
	wantQueued("a", 3, "4", "5")
	wantQueued("b", 9, "other", "other", "other")
	flush("b", 9, succeed, "other", "other", "other")
	wantQueued("b", 9)
	enqueue("b", "again")
	wantQueued("b", 9, "again")
}
