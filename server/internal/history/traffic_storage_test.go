package history

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// A batch is retried if the response to its commit was lost, and must not count
// twice.
func TestTrafficBatchIsAddedOnce(t *testing.T) {
	t.Parallel()
	st := storetest.Open(t, storetest.MigratedPostgres(t), time.Now)
	key := appMinute{"shop", 0}
	b := trafficBatch{id: "1", keys: []appMinute{key}, counts: map[appMinute]TrafficCounts{key: {Requests: 7}}}
	if err := NewTraffic(st, time.Now).storeBatches(t.Context(), []trafficBatch{b, b}); err != nil {
		t.Fatal(err)
	}
	var requests int64
	err := st.QueryRow(t.Context(), `SELECT MAX(requests) FROM app_traffic`).Scan(&requests)
	if err != nil || requests != 7*trafficScale {
		t.Errorf("requests = %d, %v; want %d", requests, err, 7*trafficScale)
	}
}
