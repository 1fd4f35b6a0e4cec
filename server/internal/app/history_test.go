package app_test

import (
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// What is over is forgotten by age and by count, and nothing else is: no open
// command, nothing that runs, nothing that a rollback may want.
func TestHistoryIsPrunedByAgeAndCount(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := world(t, f)
		var revisions []api.Deployment
		for range api.RetainedRevisions + 3 {
			d := deploy(t, f)
			a.Run(t, d.CommandID, runs("c"))
			revisions = append(revisions, d)
			f.Clock.Advance(time.Second)
		}
		open := a.SendStop(t).ID
		f.Exec(t, `WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1001)
			INSERT INTO commands (id, node_id, seq, kind, payload, state, created_at, expires_at, ended_at)
			SELECT 'cmd_' || i, $1, i, 'stop', '{}', 'canceled', 0, 0, i FROM n`, a.ID) // more than two transactions take
		forget := func(age time.Duration, rows int) {
			t.Helper()
			h := store.Retention{Age: age, Rows: rows}
			for _, part := range []func() error{
				func() error { return f.Commands.Prune(t.Context(), h) },
				func() error { return f.Apps.Prune(t.Context(), h) },
				func() error { return f.Events.Prune(t.Context(), h) },
			} {
				if err := part(); err != nil {
					t.Fatal(err)
				}
			}
		}
		ended := func() int { return f.Count(t, `FROM commands WHERE ended_at > 0`) }
		forget(24*time.Hour, 1_000_000)
		if n := ended(); n != len(revisions) {
			t.Errorf("%d ended commands are left of a day, want %d", n, len(revisions))
		}
		forget(24*time.Hour, 5)
		if n := ended(); n != 5 {
			t.Errorf("%d ended commands are left of 5", n)
		}
		if n := f.Count(t, `FROM events`); n < 5 || n > 10 { // several have the same moment
			t.Errorf("%d events are left of 5", n)
		}
		f.Clock.Advance(25 * time.Hour)
		forget(24*time.Hour, 1_000_000)
		if n := ended() + f.Count(t, `FROM events`); n != 0 {
			t.Errorf("%d rows are left after a day", n)
		}
		if s := f.CommandStatus(t, open); s.State.Terminal() {
			t.Errorf("the open command is %s", s.State)
		}
		page, err := f.Apps.ListDeployments(t.Context(), api.ListDeploymentsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		var left []int64
		for _, d := range page.Items {
			left = append(left, d.Revision)
		}
		var want []int64
		for r := int64(len(revisions)); len(want) < api.RetainedRevisions; r-- {
			want = append(want, r)
		}
		if !slices.Equal(left, want) {
			t.Errorf("the revisions %v are left, want %v", left, want)
		}
	})
}
