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
func TestReads(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, other := f.Join(t, "web"), f.Join(t, "other")
		set(t, f, api.SetSecretRequest{Secret: "db", Values: map[string]string{"A": "1"}})
		post := func(by *servertest.Agent, reads ...api.SecretRead) {
			t.Helper()
			if _, err := by.Secrets.RecordReads(by.Context(t.Context()), api.SecretReadsRequest{Reads: reads}); err != nil {
				t.Fatal(err)
			}
		}
		read := api.SecretRead{ID: "e1.1.r1.1", Set: "db", Version: 1, User: "postgres", Command: "psql", At: f.Clock.Now().Add(-time.Second)}
		post(a, read)
		post(a, read) // retry after a lost response
		post(other, read)
		shown := func() []api.NodeSecretRead {
			t.Helper()
			use, err := f.Secrets.Get(t.Context(), api.SecretRequest{Secret: "db"})
			if err != nil {
				t.Fatal(err)
			}
			return use.Reads
		}
		if got := shown(); len(got) != 2 || got[0].SecretRead != read || got[0].Node == got[1].Node {
			t.Errorf("reads = %+v, want one per node", got)
		}
		later := read
		later.ID, later.At = "e1.1.r1.0", time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC) // not encodable in JSON
		post(other, later)
		if got := shown(); len(got) != 3 || !got[0].At.Equal(f.Clock.Now()) {
			t.Errorf("reads = %+v, want the future timestamp clamped to now", got)
		}

		told := func(want int) {
			t.Helper()
			if n := f.Count(t, `FROM events WHERE kind = 'secret_read_denied' AND node_id = $1`, a.ID); n != want {
				t.Errorf("denial events = %d, want %d", n, want)
			}
		}
		refusal := func(id string) api.SecretRead {
			return api.SecretRead{ID: id, Set: "db", User: "www", Command: "sh", At: f.Clock.Now(), Denied: true}
		}
		post(a, refusal("e1.1.r1.2"), refusal("e1.1.r1.3"))
		told(1)
		f.Exec(t, `WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000)
			INSERT INTO secret_reads (node_id, id, secret, version, local_user, command, at, refused, received_at)
			SELECT $1, 'e1.1.r2.' || i, 'db', 0, 'www', 'sh', 0, TRUE, $2 FROM n`, a.ID, f.Clock.Now().UnixMilli())
		post(a, refusal("e1.1.r1.4"))
		told(1)
		if n := f.Count(t, `FROM secret_reads WHERE node_id = $1 AND refused`, a.ID); n != 1000 {
			t.Errorf("stored denials = %d, want 1000", n)
		}
		if n := f.Count(t, `FROM secret_reads WHERE NOT refused`); n != 3 {
			t.Errorf("stored successful reads = %d, want 3", n)
		}
		if got := shown(); len(got) != 50 || !got[0].Denied {
			t.Errorf("got %d reads, want 50 starting with a denial", len(got))
		}
		f.Clock.Advance(time.Hour)
		post(a, refusal("e1.1.r1.5"))
		told(2)

		f.Clock.Advance(time.Hour)
		var invented []api.SecretRead
		for i := range 100 {
			invented = append(invented, refusal(fmt.Sprintf("e1.1.r3.%d", i)))
			invented[i].Set = fmt.Sprintf("x%d", i)
		}
		post(a, append(invented, refusal("e1.1.r1.6"))...)
		told(22)

		f.Clock.Advance(30 * 24 * time.Hour)
		if err := f.Secrets.Sweep(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := shown(); len(got) != 1 {
			t.Errorf("reads after Sweep = %d, want 1", len(got))
		}
	})
}
