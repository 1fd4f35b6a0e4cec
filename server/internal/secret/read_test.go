package secret_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// Reads are deduplicated. Denials produce rate-limited events and can neither
// fill the database nor evict successful reads.
//
// Read IDs such as "e1.1.r1.2" are an agent session ID followed by a counter. The
// server uses them to detect duplicates.
func TestRecordReads(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, other := f.Join(t, "web"), f.Join(t, "other")
		setSecret(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"A": "1"}})
		post := func(agent *servertest.Agent, reads ...api.SecretRead) {
			t.Helper()
			_, err := agent.Secrets.RecordReads(agent.Context(t.Context()), api.SecretReadsRequest{Reads: reads})
			if err != nil {
				t.Fatal(err)
			}
		}
		read := api.SecretRead{
			ID: "e1.1.r1.1", Set: "db", Version: 1, User: "postgres", Command: "psql",
			At: f.Clock.Now().Add(-time.Second),
		}
		post(a, read)
		post(a, read) // retry after a lost response
		post(other, read)
		listReads := func() []api.NodeSecretRead {
			t.Helper()
			details, err := f.Secrets.Get(t.Context(), api.SecretRequest{Secret: "db"})
			if err != nil {
				t.Fatal(err)
			}
			return details.Reads
		}
		if got := listReads(); len(got) != 2 || got[0].SecretRead != read || got[0].Node == got[1].Node {
			t.Errorf("reads = %+v, want one per node", got)
		}
		future := read
		future.ID, future.At = "e1.1.r1.0", time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC) // not encodable in JSON
		post(other, future)
		if got := listReads(); len(got) != 3 || !got[0].At.Equal(f.Clock.Now()) {
			t.Errorf("reads = %+v, want the future timestamp clamped to now", got)
		}

		wantEvents := func(want int) {
			t.Helper()
			if n := f.Count(t, `FROM events WHERE kind = 'secret_read_denied' AND node_id = $1`, a.ID); n != want {
				t.Errorf("denial events = %d, want %d", n, want)
			}
		}
		denial := func(id string) api.SecretRead {
			return api.SecretRead{ID: id, Set: "db", User: "www", Command: "sh", At: f.Clock.Now(), Denied: true}
		}
		post(a, denial("e1.1.r1.2"), denial("e1.1.r1.3"))
		wantEvents(1)
		f.Exec(t, `WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000)
			INSERT INTO secret_reads (node_id, id, secret, version, local_user, command, at, denied, received_at)
			SELECT $1, 'e1.1.r2.' || i, 'db', 0, 'www', 'sh', 0, TRUE, $2 FROM n`, a.ID, f.Clock.Now().UnixMilli())
		post(a, denial("e1.1.r1.4"))
		wantEvents(1)
		if n := f.Count(t, `FROM secret_reads WHERE node_id = $1 AND denied`, a.ID); n != 1000 {
			t.Errorf("stored denials = %d, want 1000", n)
		}
		if n := f.Count(t, `FROM secret_reads WHERE NOT denied`); n != 3 {
			t.Errorf("stored successful reads = %d, want 3", n)
		}
		if got := listReads(); len(got) != 50 || !got[0].Denied {
			t.Errorf("got %d reads, want 50 starting with a denial", len(got))
		}
		f.Clock.Advance(time.Hour)
		post(a, denial("e1.1.r1.5"))
		wantEvents(2)

		// Within an hour, at most 20 combinations of user and secret set produce an event.
		f.Clock.Advance(time.Hour)
		var flood []api.SecretRead
		for i := range 100 {
			flood = append(flood, denial(fmt.Sprintf("e1.1.r3.%d", i)))
			flood[i].Set = fmt.Sprintf("x%d", i)
		}
		post(a, append(flood, denial("e1.1.r1.6"))...)
		wantEvents(22)

		f.Clock.Advance(30 * 24 * time.Hour)
		if err := f.Secrets.Sweep(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := listReads(); len(got) != 1 {
			t.Errorf("reads after Sweep = %d, want 1", len(got))
		}
	})
}
