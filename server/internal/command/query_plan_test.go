package command

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Filtering a long history must neither scan nor sort it.
func TestListQueryUsesIndex(t *testing.T) {
	st, err := store.Open(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "state.db"), time.Now)
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	for want, req := range map[string]api.ListCommandsRequest{
		"commands_state_idx (state=?)":          {State: api.Failed},
		"commands_state_idx (state=? AND id<?)": {State: api.Failed, PageRequest: api.PageRequest{After: "cmd_1"}},
		"commands_batch_id_idx (batch_id=?)":    {Batch: "bat_1"},
	} {
		query, args := listQuery(req, "", nil)
		var steps []string
		err := st.View(t.Context(), func(tx *store.Tx) error {
			rows, err := tx.Query(`EXPLAIN QUERY PLAN `+query, args...)
			if err != nil {
				return err
			}
			steps, err = store.Collect(rows, func(row store.Scanner) (detail string, err error) {
				err = row.Scan(new(int), new(int), new(int), &detail)
				return detail, err
			})
			return err
		})
		plan := strings.Join(steps, "; ")
		if err != nil || !strings.Contains(plan, want) || strings.Contains(plan, "TEMP B-TREE") {
			t.Errorf("query plan = %q, %v; want %s and no sort", plan, err, want)
		}
	}
}
