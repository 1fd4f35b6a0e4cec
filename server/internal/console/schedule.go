package console

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

type schedulesPage struct {
	Schedules []api.BackupSchedule
	Next      string
}

func loadSchedules(r *request) schedulesPage {
	page := getFiltered(r, api.ListBackupSchedules, backupListRequest(r))
	return schedulesPage{page.Items, page.Next}
}

type putScheduleAction = action[api.PutBackupScheduleRequest, api.BackupSchedule]

var scheduleActions = map[string]anyAction{
	"schedule/create": putScheduleAction{
		endpoint: api.PutBackupSchedule, build: parseSchedule, preview: previewNewSchedule,
		label: "Add schedule", title: "Schedule backups of $database$volume_id", message: "Saved $name",
		prepare: func(r *request, d *dialog) {
			subject := api.SubjectDatabase
			if r.Form.Has("volume_id") {
				subject = api.SubjectVolume
			}
			d.Fields = newScheduleFields(subject)
		},
	},
	"schedule/create-server": putScheduleAction{
		endpoint: api.PutBackupSchedule, build: parseSchedule, preview: previewNewSchedule,
		label: "Schedule server backups", submitLabel: "Add schedule", title: "Schedule backups of the server",
		help:   "Covers the server's database, keys and uploads, which you need to restore any other backup.",
		fields: newScheduleFields(api.SubjectServer), message: "Saved $name",
	},
	"schedule/edit": putScheduleAction{
		endpoint: api.PutBackupSchedule, build: parseSchedule, prepare: prepareEditScheduleDialog,
		label: "Edit", submitLabel: "Save", title: "Edit the schedule $name", message: "Saved $name",
	},
	"schedule/run": action[api.BackupScheduleRequest, api.OperationResponse]{
		endpoint: api.RunBackupSchedule, build: parseScheduleName, redirect: operationURL,
		label: "Run now", title: "Run the schedule $name now?", message: "Backup started",
		help: "The backup counts toward the schedule's retention, so its oldest backup may be deleted.",
	},
	"schedule/remove": action[api.BackupScheduleRequest, api.BackupSchedule]{
		endpoint: api.DeleteBackupSchedule, build: parseScheduleName, destructive: true,
		label: "Remove", title: "Remove the schedule $name?", message: "Removed $name",
		help: "It takes no more backups. Its existing backups are retained.",
	},
}

func parseScheduleName(v *form.Values) api.BackupScheduleRequest {
	return api.BackupScheduleRequest{Name: v.String("name")}
}

func newScheduleFields(subject api.SubjectType) []form.Field {
	name := form.Field{Name: "name", Label: "Name", Help: nameHelp, Required: true}
	policy := api.BackupPolicy{Cron: "0 3 * * *", Keep: api.DefaultBackupKeep, Verify: true}
	return append([]form.Field{name}, policyFields(subject, policy)...)
}

func policyFields(subject api.SubjectType, p api.BackupPolicy) []form.Field {
	keep := cmp.Or(p.Keep, api.DefaultBackupKeep)
	fields := []form.Field{
		{
			Name: "cron", Label: "When", Value: p.Cron, Required: true,
			Help: "A cron expression, @daily or @every 6h.",
		},
		{
			Name: "zone", Label: "Time zone", Value: p.TimeZone, Placeholder: "UTC",
			Help: "For example, Europe/Berlin.",
		},
		{Name: "keep", Label: "Backups to retain", Type: "number", Value: fmt.Sprint(keep)},
		{Name: "verify", Label: "Verify each backup", Type: "checkbox", Value: fmt.Sprint(p.Verify)},
	}
	if subject == api.SubjectServer {
		return append(fields, form.Field{Name: "server", Type: "hidden", Value: "true"}, form.Field{
			Name: "passphrase", Label: "Passphrase", Type: "password", Required: true,
			Help: "Store it somewhere else. The backups cannot be restored without it.",
		})
	}
	fields = append(fields, form.Field{
		Name: "local", Label: "Do not copy backups off the node", Type: "checkbox", Value: fmt.Sprint(p.LocalOnly),
		Help: "They are lost with the node.",
	})
	if subject == api.SubjectVolume {
		live := liveField
		live.Value, live.Help = fmt.Sprint(p.Live), "Otherwise, they stop during each backup. "+live.Help
		fields = append(fields, live)
	}
	return fields
}

func prepareEditScheduleDialog(r *request, d *dialog) {
	s := findSchedule(r, r.FormValue("name"))
	if s == nil {
		r.err = cmp.Or[error](r.err, api.Errorf(api.NotFound, "the schedule no longer exists"))
		return
	}
	d.Fields = policyFields(s.Subject.Type, s.BackupPolicy)
	switch s.Subject.Type {
	case api.SubjectDatabase:
		d.Fields = append(d.Fields, form.Field{Name: "database", Type: "hidden", Value: s.Subject.DatabaseID})
	case api.SubjectVolume:
		d.Fields = append(d.Fields, form.Field{
			Name: "volume_id", Type: "hidden", Value: findVolume(r, s.Subject).ID,
		})
	case api.SubjectServer:
		passphrase := d.field("passphrase")
		passphrase.Required, passphrase.Placeholder = false, "Unchanged"
	}
}

// findSchedule returns the schedule with the given name, or nil.
func findSchedule(r *request, name string) *api.BackupSchedule {
	for req := (api.ListBackupsRequest{}); ; {
		page := get(r, api.ListBackupSchedules, req)
		if i := slices.IndexFunc(page.Items, func(s api.BackupSchedule) bool { return s.Name == name }); i >= 0 {
			return &page.Items[i]
		}
		if req.After = page.Next; req.After == "" {
			return nil
		}
	}
}

func previewNewSchedule(r *request, req api.PutBackupScheduleRequest) []string {
	if s := findSchedule(r, req.Name); s != nil {
		return []string{
			fmt.Sprintf("Schedule %s exists (%s). If it backs up the same data, it is replaced.",
				s.Name, s.Subject),
		}
	}
	return nil
}

func parseSchedule(v *form.Values) api.PutBackupScheduleRequest {
	return api.PutBackupScheduleRequest{
		Name: v.String("name"), Database: v.String("database"), VolumeID: v.String("volume_id"),
		Server: v.Bool("server"), Passphrase: v.OptionalSecret("passphrase"),
		BackupPolicy: api.BackupPolicy{
			Cron: v.String("cron"), TimeZone: v.String("zone"), Keep: v.Int("keep"),
			Verify: v.Bool("verify"), LocalOnly: v.Bool("local"), Live: v.Bool("live"),
		},
	}
}
