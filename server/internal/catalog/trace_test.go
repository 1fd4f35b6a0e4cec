package catalog_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/trace"
)

// wantTrace checks the kinds of the commands, oldest first, that are in the trace of
// ctx and attributed to its operator.
func (f *fixture) wantTrace(ctx context.Context, want string) {
	f.t.Helper()
	page, err := f.Commands.List(f.ctx, api.ListCommandsRequest{})
	f.check(err)
	slices.SortFunc(page.Items, func(a, b api.CommandStatus) int { return strings.Compare(a.ID, b.ID) })
	var kinds []string
	for _, c := range page.Items {
		if c.TraceParent == trace.FromContext(ctx).Parent {
			kinds = append(kinds, c.Kind)
			equal(f.t, "operator of "+c.Kind, c.RequestedBy, "opt_admin")
		}
	}
	equal(f.t, "commands in the trace", strings.Join(kinds, " "), want)
}

func TestAllCommandsOfOperationShareRequestTrace(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		traced := func(digit string) context.Context {
			parent := "00-" + strings.Repeat(digit, 32) + "-00f067aa0ba902b7-01"
			return trace.NewContext(f.ctx, trace.Context{Parent: parent})
		}
		manual, scheduled, restore := traced("1"), traced("2"), traced("3")
		f.finishSuccessfully(f.Backups.BackupDatabase(manual, databaseRequest("orders")))

		// This backup is uploaded only because the restore on another node needs it.
		f.putSchedule("local", api.BackupPolicy{Cron: "@yearly", LocalOnly: true})
		id := f.finishSuccessfully(f.Backups.RunSchedule(scheduled, api.BackupScheduleRequest{Name: "local"})).BackupID
		f.finishSuccessfully(f.Backups.CreateDatabase(restore, api.CreateDatabaseRequest{
			Name: "copy", Node: "b", FromBackup: id,
		}))

		f.wantTrace(manual, "db.backup backup.upload")
		f.wantTrace(scheduled, "db.backup")
		f.wantTrace(restore, "db.provision backup.upload db.restore")
	})
}
