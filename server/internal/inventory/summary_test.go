package inventory

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

func TestSummaryState(t *testing.T) {
	now := time.Unix(1000, 0)
	type input struct {
		inventory
		presence api.Presence
		paused   bool
	}
	for _, c := range []struct {
		edit   func(*input)
		state  api.InventoryState
		reason string
	}{
		{func(*input) {}, api.InventoryCurrent, ""},
		{func(in *input) { in.status, in.visible = api.StatusPending, nil }, api.InventoryPending, "not joined"},
		{func(in *input) { in.status, in.visible = api.StatusAwaitingApproval, nil }, api.InventoryPending, "approval"},
		{func(in *input) { in.report, in.visible = report{}, nil }, api.InventoryPending, "first snapshot"},
		{func(in *input) { in.status = api.StatusRevoked }, api.InventoryStale, "revoked"},
		{func(in *input) { in.status = api.StatusLeft }, api.InventoryStale, "has left"},
		{func(in *input) { in.paused, in.visible.state = true, frozen }, api.InventoryStale, "fleet resume"},
		{func(in *input) { in.presence = api.Offline }, api.InventoryStale, "offline"},
		{func(in *input) { in.report.at -= reportTTL.Milliseconds() }, api.InventoryCurrent, ""},
		{func(in *input) { in.report.at -= reportTTL.Milliseconds() + 1 }, api.InventoryStale, "stopped reporting"},
		{func(in *input) { in.report.syncError = "too large" }, api.InventoryStale, "too large"},
		{func(in *input) { in.visible.state = frozen }, api.InventoryStale, "new snapshot"},
		{func(in *input) { in.report.collectors = nil }, api.InventoryStale, "nodes collector is starting"},
		{func(in *input) { in.scope.PausedCollectors = nil }, api.InventoryStale, "failing: forbidden"},
		{func(in *input) { in.scope = api.InventoryScope{} }, api.InventoryCurrent, ""},
	} {
		in := input{presence: api.Online, inventory: inventory{
			status:  api.StatusActive,
			scope:   api.InventoryScope{Tier: 1, PausedCollectors: []api.Collector{api.CollectorIngressClasses}},
			visible: &snapshot{state: live},
			report: report{at: now.UnixMilli(), collectors: []api.CollectorStatus{
				{Name: api.CollectorNodes, State: api.CollectorRunning},
				{Name: api.CollectorStorageClasses, State: api.CollectorRunning},
				{Name: api.CollectorIngressClasses, State: api.CollectorFailing, Error: "forbidden"},
			}},
		}}
		c.edit(&in)
		got := in.summary(in.presence, in.paused, now)
		if got.State != c.state || !strings.Contains(got.Reason, c.reason) {
			t.Errorf("summary() = %s (%q), want %s (%q)", got.State, got.Reason, c.state, c.reason)
		}
	}
}

func TestCollectorStatusesReflectTierAndPausedCollectors(t *testing.T) {
	scope := api.InventoryScope{Tier: 1, PausedCollectors: []api.Collector{api.CollectorNodes, api.CollectorPods}}
	var got []api.CollectorState
	for _, c := range collectorStatuses(scope, []api.CollectorStatus{
		{Name: api.CollectorNodes, State: api.CollectorRunning},
		{Name: api.CollectorStorageClasses, State: api.CollectorRunning},
	}) {
		got = append(got, c.State)
	}
	want := append([]api.CollectorState{api.CollectorPaused, api.CollectorRunning, api.CollectorStarting},
		slices.Repeat([]api.CollectorState{api.CollectorDisabled}, 6)...)
	if !slices.Equal(got, want) {
		t.Errorf("states = %v, want %v", got, want)
	}
}

func TestListReadsOneIndexRange(t *testing.T) {
	t.Parallel()
	path := t.TempDir() + "/beckon.db"
	storetest.CopyTemplate(t, path)
	var plan []string
	err := storetest.Open(t, "sqlite:"+path, time.Now).View(t.Context(), func(tx *store.Tx) error {
		rows, err := tx.Query(`EXPLAIN QUERY PLAN `+listQuery, "", "", "", "", 1)
		if err != nil {
			return err
		}
		plan, err = store.Collect(rows, func(row store.Scanner) (detail string, err error) {
			err = row.Scan(new(int), new(int), new(int), &detail)
			return detail, err
		})
		return err
	})
	if err != nil || len(plan) != 1 || !strings.HasSuffix(plan[0], "(snapshot_id=? AND sort_key>? AND sort_key<?)") {
		t.Errorf("query plan = %q, %v; want one range of the primary key", plan, err)
	}
}
