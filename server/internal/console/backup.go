package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

// backupListRequest returns the page and filters that the browser asked for.
func backupListRequest(r *request) api.ListBackupsRequest {
	return api.ListBackupsRequest{PageRequest: r.pageRequest(), SubjectFilter: api.SubjectFilter{
		Type: api.SubjectType(r.FormValue("type")), Database: r.FormValue("database"),
		App: r.FormValue("app"), Node: r.FormValue("node"),
	}}
}

func loadBackups(r *request) api.Page[api.Backup] {
	return get(r, api.ListBackups, backupListRequest(r))
}

type schedulesPage struct {
	Schedules []api.BackupSchedule
	Next      string
}

func loadSchedules(r *request) schedulesPage {
	page := get(r, api.ListBackupSchedules, backupListRequest(r))
	return schedulesPage{page.Items, page.Next}
}

func loadOperations(r *request) api.Page[api.Operation] {
	return get(r, api.ListOperations, api.ListOperationsRequest(backupListRequest(r)))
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

// subjectBackups is the data of the "subject-backups" component.
type subjectBackups struct {
	Schedules []api.BackupSchedule
	Backups   api.Page[api.Backup]
}

func loadSubjectBackups(r *request, filter api.SubjectFilter) subjectBackups {
	return subjectBackups{
		get(r, api.ListBackupSchedules, api.ListBackupsRequest{SubjectFilter: filter}).Items,
		get(r, api.ListBackups, api.ListBackupsRequest{PageRequest: r.pageRequest(), SubjectFilter: filter}),
	}
}

type volumePage struct {
	Volume api.Volume
	subjectBackups
}

func loadVolume(r *request) volumePage {
	v := findVolume(r, api.Subject{
		App: r.PathValue("app"), NodeID: r.PathValue("node"), Volume: r.FormValue("key"),
	})
	return volumePage{v, loadSubjectBackups(r, api.SubjectFilter{App: v.App, Volume: v.Key, Node: v.NodeID})}
}

func findVolume(r *request, s api.Subject) api.Volume {
	req := api.ListVolumesRequest{PageRequest: api.PageRequest{Limit: api.MaxPage}, App: s.App, Node: s.NodeID}
	for _, v := range get(r, api.ListVolumes, req).Items {
		if v.Key == s.Volume {
			return v
		}
	}
	r.err = cmp.Or[error](r.err, api.Errorf(api.NotFound, "the node has no volume %q of app %s", s.Volume, s.App))
	return api.Volume{}
}

// operationView is the data of the "operation" component.
type operationView struct {
	api.Operation
	Backup, SafetyBackup *api.Backup   // nil if there is none, or it was deleted
	Export               *api.Transfer // nil unless the user can download a finished export
}

func loadOperation(r *request) operationView {
	return describeOperation(r, get(r, api.GetOperation, api.OperationRequest{ID: r.PathValue("id")}))
}

func describeOperation(r *request, op api.Operation) operationView {
	view := operationView{Operation: op}
	if op.BackupID != "" {
		view.Backup = getOptional(r, api.GetBackup, api.BackupRequest{ID: op.BackupID})
	}
	if op.SafetyBackupID != "" {
		view.SafetyBackup = getOptional(r, api.GetBackup, api.BackupRequest{ID: op.SafetyBackupID})
	}
	if op.Kind == api.OperationExport && op.State == api.OperationSucceeded {
		view.Export = getOptional(r, api.GetTransfer, api.TransferRequest{ID: op.TransferID})
	}
	return view
}

func operationURL(res api.OperationResponse) string { return "/operations/" + res.ID }

// restorable reports whether a backup's file exists on its node or off it.
func restorable(b api.Backup) bool {
	return b.State == api.BackupSucceeded && (b.OnNode || b.Copy != nil && b.Copy.State == api.BackupSucceeded)
}

// restorableBackups returns the restorable backups on the first page of results.
func restorableBackups(r *request, filter api.SubjectFilter) []api.Backup {
	backups := get(r, api.ListBackups, api.ListBackupsRequest{SubjectFilter: filter}).Items
	return slices.DeleteFunc(backups, func(b api.Backup) bool { return !restorable(b) })
}

// stepStatus describes a copy or verification without a column heading: "Copied",
// "Copy failed" or "Not copied".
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
		b.CreatedAt.UTC().Format("2006-01-02 15:04:05 UTC"), b.Kind, formatBytes(b.SizeBytes))
}

// backupField returns a select field with the backup in the "backup" parameter or,
// if there is none, with the given choices.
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

type putScheduleAction = action[api.PutBackupScheduleRequest, api.BackupSchedule]

var backupActions = map[string]anyAction{
	"backup/verify": action[api.BackupActionRequest, api.OperationResponse]{
		endpoint: api.VerifyBackup, build: targetBackup, redirect: operationURL,
		label: "Verify", title: "Verify this backup?", message: "Verification started",
		help: "A database backup is restored into a scratch database, and a volume backup is read in full. " +
			"Live data is unchanged.",
	},
	"backup/delete": action[api.BackupActionRequest, api.Backup]{
		endpoint: api.DeleteBackup, build: targetBackup, destructive: true,
		label: "Delete", title: "Delete this backup?", message: "Backup deleted",
		help:     "The file on the node and its off-node copy are lost permanently.",
		redirect: func(api.Backup) string { return "/backups" },
	},
	"volume/backup": action[api.BackupVolumeRequest, api.OperationResponse]{
		endpoint: api.BackupVolume, fields: []form.Field{liveField}, redirect: operationURL,
		label: "Back up", title: "Back up $volume_id?", message: "Backup started",
		help: "The services that mount the volume stop during the backup. " +
			"The backup is then encrypted and copied off the node.",
		build: func(v *form.Values) api.BackupVolumeRequest {
			return api.BackupVolumeRequest{ID: v.String("volume_id"), Live: v.Bool("live")}
		},
	},
	"volume/restore": action[api.RestoreVolumeRequest, api.OperationResponse]{
		endpoint: api.RestoreVolume, destructive: true, redirect: operationURL,
		label: "Restore", title: "Restore a volume?", message: "Restore started",
		help: "All files in the volume below are replaced by the backup, while the services that mount it " +
			"are stopped. A safety backup is taken first. A missing volume is created.",
		prepare: func(r *request, d *dialog) {
			filter := api.SubjectFilter{App: r.FormValue("app"), Volume: r.FormValue("volume")}
			d.Fields = []form.Field{
				backupField(r, restorableBackups(r, filter)),
				{Name: "node", Label: "Node", Value: r.FormValue("node"), Required: true},
				{Name: "app", Label: "App", Value: filter.App, Required: true},
				{Name: "volume", Label: "Volume", Value: filter.Volume, Required: true},
				skipSafetyBackupField,
			}
		},
		build: func(v *form.Values) api.RestoreVolumeRequest {
			return api.RestoreVolumeRequest{
				Backup: v.String("backup"), SkipBackup: v.Bool("skip_backup"),
				Node: v.String("node"), App: v.String("app"), Volume: v.String("volume"),
			}
		},
	},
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
		endpoint: api.PutBackupSchedule, build: parseSchedule, prepare: fillSchedule,
		label: "Edit", submitLabel: "Save", title: "Edit the schedule $name", message: "Saved $name",
	},
	"schedule/run": action[api.BackupScheduleRequest, api.OperationResponse]{
		endpoint: api.RunBackupSchedule, build: targetSchedule, redirect: operationURL,
		label: "Run now", title: "Run the schedule $name now?", message: "Backup started",
		help: "The backup counts toward the schedule's retention, so its oldest backup may be deleted.",
	},
	"schedule/delete": action[api.BackupScheduleRequest, api.BackupSchedule]{
		endpoint: api.DeleteBackupSchedule, build: targetSchedule, destructive: true,
		label: "Delete", title: "Delete the schedule $name?", message: "Deleted $name",
		help: "It takes no more backups. Its existing backups are retained.",
	},
}

func targetBackup(v *form.Values) api.BackupActionRequest {
	return api.BackupActionRequest{ID: v.String("id")}
}

func targetSchedule(v *form.Values) api.BackupScheduleRequest {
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

func fillSchedule(r *request, d *dialog) {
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
