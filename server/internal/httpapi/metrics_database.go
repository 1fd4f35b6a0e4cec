package httpapi

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/metric"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// collectDatabases adds the state and usage of managed databases.
func collectDatabases(tx *store.Tx, snapshot *metric.Snapshot) error {
	records, err := dbrecord.Select(tx, `WHERE d.removed_at = 0`)
	for _, r := range records {
		snapshot.Add(metric.DatabaseState, 1, r.Name, r.Node, string(r.State))
		if r.State == api.DatabaseLost {
			continue
		}
		snapshot.Add(metric.DatabaseStorage, float64(r.StorageBytes), r.Name)
		snapshot.AddTime(metric.DatabaseReported, store.Time(r.ReportedAt), r.Name)
		if used := r.Usage.UsedBytes; used != nil {
			snapshot.Add(metric.DatabaseUsed, float64(*used), r.Name)
		}
		if n := r.Usage.Connections; n != nil {
			snapshot.Add(metric.DatabaseConnections, float64(*n), r.Name)
		}
		snapshot.Add(metric.DatabaseReadOnly, boolToFloat(r.Usage.ReadOnly), r.Name)
	}
	return err
}
