package catalog_test

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestReplacementNodeTakesOverBackupsAndSchedules(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		policy := api.BackupPolicy{Cron: "@daily", LocalOnly: true, Keep: 1}
		f.putSchedule("database", policy)
		f.must(f.Backups.PutSchedule(f.ctx, api.PutBackupScheduleRequest{
			Name: "volume", VolumeID: f.a.addVolume("files"), BackupPolicy: policy,
		}))
		run := func(name string) string {
			return f.finishSuccessfully(f.Backups.RunSchedule(f.ctx, api.BackupScheduleRequest{Name: name})).BackupID
		}
		old := map[string]string{"database": run("database"), "volume": run("volume")}

		f.a.Agent = f.JoinWith(t, api.CreateJoinTokenRequest{Replaces: f.a.ID}, api.JoinRequest{})
		f.a.OfferDatabases(t)
		f.b.files = f.a.files
		f.check(f.b.report())
		f.check(f.a.ReportDatabases(t, api.DatabaseReport{}))
		for name, id := range old {
			equal(t, name+" backup is on a node before the replacement reports it", f.getBackup(id).OnNode, false)
		}

		f.check(f.a.ReportDatabases(t, api.DatabaseReport{
			Databases: []api.DatabaseStatus{{DatabaseID: f.orders.ID, State: api.DatabaseRunning}},
		}))
		f.check(f.a.report())
		for name, id := range old {
			equal(t, "node of the "+name+" backup", f.getBackup(id).Subject.NodeID, f.a.ID)
			f.finishSuccessfully(f.Backups.Verify(f.ctx, api.BackupActionRequest{ID: id}))
			equal(t, "node of the next "+name+" backup", f.getBackup(run(name)).Subject.NodeID, f.a.ID)
			equal(t, name+" backup was deleted by retention", f.a.files[id].content, "")
		}
	})
}
