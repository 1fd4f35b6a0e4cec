package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/bytesize"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

// backupListRequest returns the page and filters that the browser asked for.
func backupListRequest(r *request) api.ListBackupsRequest {
	return api.ListBackupsRequest{PageRequest: r.pageRequest(), SubjectFilter: api.SubjectFilter{
		Type: api.SubjectType(r.FormValue("type")), Database: r.filter("database"),
		App: r.filter("app"), Node: r.filter("node"),
	}}
}

func loadBackups(r *request) api.Page[api.Backup] {
	return getFiltered(r, api.ListBackups, backupListRequest(r))
}

type backupPage struct {
	api.Backup
	Database *api.Database // nil unless the backup is of a database that still has a record
}

func loadBackup(r *request) backupPage {
	p := backupPage{Backup: get(r, api.GetBackup, api.BackupRequest{ID: r.PathValue("id")})}
	if id := p.Subject.DatabaseID; id != "" {
		p.Database = getOptional(r, api.GetDatabase, api.DatabaseRequest{Database: id})
	}
	return p
}

// schedulesAndBackups is the data of the "schedules-and-backups" component: the backup
// schedules and backups of one database or volume.
type schedulesAndBackups struct {
	Schedules []api.BackupSchedule
	Backups   api.Page[api.Backup]
}

func loadSchedulesAndBackups(r *request, filter api.SubjectFilter) schedulesAndBackups {
	return schedulesAndBackups{
		get(r, api.ListBackupSchedules, api.ListBackupsRequest{SubjectFilter: filter}).Items,
		get(r, api.ListBackups, api.ListBackupsRequest{PageRequest: r.pageRequest(), SubjectFilter: filter}),
	}
}

// restorable reports whether a backup succeeded and is still on its node or has
// an off-node copy.
func restorable(b api.Backup) bool {
	return b.State == api.BackupSucceeded && (b.OnNode || b.Copy != nil && b.Copy.State == api.BackupSucceeded)
}

// restorableBackups returns the restorable backups on the first page of results.
func restorableBackups(r *request, filter api.SubjectFilter) []api.Backup {
	backups := get(r, api.ListBackups, api.ListBackupsRequest{SubjectFilter: filter}).Items
	return slices.DeleteFunc(backups, func(b api.Backup) bool { return !restorable(b) })
}

// stepStatus describes a backup's copy or verification in words that need no
// column heading, such as "Copied", "Copy failed" or "Not copied". name is the
// step's name ("Copy"), and done is its label after success ("Copied").
func stepStatus(step *api.BackupStep, name, done string) status {
	switch {
	case step == nil:
		return status{severityInactive, "Not " + strings.ToLower(done)}
	case step.State == api.BackupSucceeded:
		return status{severityOK, done}
	}
	return status{statusOf(step.State).Severity, name + " " + string(step.State)}
}

func backupLabel(b api.Backup) string {
	return fmt.Sprintf("%s, %s (%s, %s)", cmp.Or(b.Subject.Database, b.Subject.Node),
		b.CreatedAt.UTC().Format("2006-01-02 15:04:05 UTC"), b.Kind, bytesize.Format(b.SizeBytes))
}

// backupField returns a drop-down list of the given backups. If the "backup"
// parameter is set, the list has only that backup.
func backupField(r *request, choices []api.Backup) form.Field {
	field := form.Field{Name: "backup", Label: "Backup", Options: form.Options("", "Choose a backup")}
	if id := r.FormValue("backup"); id != "" {
		field.Options, choices = nil, []api.Backup{get(r, api.GetBackup, api.BackupRequest{ID: id})}
	}
	if len(choices) == 0 {
		r.err = cmp.Or[error](r.err, api.Errorf(api.NotFound, "there is no backup to restore"))
	}
	for _, b := range choices {
		field.Options = append(field.Options, form.Option{Value: b.ID, Label: backupLabel(b)})
	}
	return field
}

var (
	skipSafetyBackupField = form.Field{
		Name: "skip_backup", Type: "checkbox", Label: "Skip the safety backup",
		Help: "The current data is lost permanently.",
	}
	liveField = form.Field{
		Name: "live", Type: "checkbox", Label: "Keep the services running",
		Help: "Files that change during the backup may be inconsistent.",
	}
)

var backupActions = map[string]anyAction{
	"backup/verify": action[api.BackupActionRequest, api.OperationResponse]{
		endpoint: api.VerifyBackup, build: targetBackup, redirect: operationURL,
		label: "Verify", title: "Verify this backup?", message: "Verification started",
		help: "A database backup is restored into a scratch database, and a volume backup is read in full. " +
			"Live data is unchanged.",
	},
	"backup/remove": action[api.BackupActionRequest, api.Backup]{
		endpoint: api.DeleteBackup, build: targetBackup, destructive: true,
		label: "Remove", title: "Remove this backup?", message: "Backup removed",
		help:     "The file on the node and its off-node copy are lost permanently.",
		redirect: func(api.Backup) string { return "/backups" },
	},
}

func targetBackup(v *form.Values) api.BackupActionRequest {
	return api.BackupActionRequest{ID: v.String("id")}
}
