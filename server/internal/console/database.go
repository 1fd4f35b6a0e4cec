package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/bytesize"
	"github.com/beckon-fleet/beckon/server/internal/console/form"
)

func loadDatabases(r *request) api.Page[api.Database] {
	return get(r, api.ListDatabases, api.ListDatabasesRequest{PageRequest: r.pageRequest(), All: true})
}

// currentDatabases returns the first page of databases on a node, or on all nodes
// if node is empty.
func currentDatabases(r *request, node string) []api.Database {
	req := api.ListDatabasesRequest{PageRequest: api.PageRequest{Limit: api.MaxPage}, Node: node}
	return get(r, api.ListDatabases, req).Items
}

// databaseHeader is the data that all tabs of a database share.
type databaseHeader struct{ Database api.Database }

func loadDatabaseHeader(r *request) databaseHeader {
	return databaseHeader{get(r, api.GetDatabase, api.DatabaseRequest{Database: r.PathValue("database")})}
}

// Gone reports whether only the database's backups remain.
func (h databaseHeader) Gone() bool {
	return h.Database.State == api.DatabaseLost || h.Database.State == api.DatabaseRemoved
}

func (h databaseHeader) filter() api.SubjectFilter { return api.SubjectFilter{Database: h.Database.ID} }

type databasePage struct {
	databaseHeader
	Operation *operationView // the latest one, if any
	Recovery  *api.Backup    // the backup to offer for a lost or removed database
}

func loadDatabase(r *request) databasePage {
	p := databasePage{databaseHeader: loadDatabaseHeader(r)}
	req := api.ListOperationsRequest{PageRequest: api.PageRequest{Limit: 1}, SubjectFilter: p.filter()}
	if latest := get(r, api.ListOperations, req).Items; len(latest) > 0 {
		p.Operation = new(describeOperation(r, latest[0]))
	}
	if p.Gone() {
		// Prefer other kinds to a safety backup, which holds data that an
		// operator chose to replace.
		backups := restorableBackups(r, p.filter())
		i := slices.IndexFunc(backups, func(b api.Backup) bool { return b.Kind != api.BackupSafety })
		if len(backups) > 0 {
			p.Recovery = &backups[max(i, 0)]
		}
	}
	return p
}

type databaseBackupsPage struct {
	databaseHeader
	schedulesAndBackups
}

func loadDatabaseBackups(r *request) databaseBackupsPage {
	h := loadDatabaseHeader(r)
	return databaseBackupsPage{h, loadSchedulesAndBackups(r, h.filter())}
}

type databaseOperationsPage struct {
	databaseHeader
	Operations api.Page[api.Operation]
}

func loadDatabaseOperations(r *request) databaseOperationsPage {
	h := loadDatabaseHeader(r)
	req := api.ListOperationsRequest{PageRequest: r.pageRequest(), SubjectFilter: h.filter()}
	return databaseOperationsPage{h, get(r, api.ListOperations, req)}
}

type databaseLogsPage struct {
	databaseHeader
	Lines []api.DatabaseLogLine
}

func loadDatabaseLogs(r *request) databaseLogsPage {
	h, values := loadDatabaseHeader(r), form.Values{Form: r.Form}
	req := api.DatabaseLogsRequest{Tail: values.Int("tail")}
	req.Database = h.Database.ID
	r.err = cmp.Or(r.err, values.Err())
	return databaseLogsPage{h, get(r, api.GetDatabaseLogs, req).Lines}
}

func databaseStatus(d api.Database) status {
	switch {
	case d.State == api.DatabaseLost:
		return status{severityError, "Lost"}
	case !d.NodeOnline && (d.State == api.DatabaseRunning || d.State == api.DatabaseStopped):
		return status{severityUnknown, titleFor(d.State) + " (stale)"}
	case d.State == api.DatabaseRunning && d.ReadOnly:
		return status{severityWarning, "Read-only"}
	}
	return statusOf(d.State)
}

func databaseStorage(d api.Database) meter {
	return newMeter("Storage", d.UsedBytes, d.StorageBytes, !d.NodeOnline)
}

// databaseUnavailable explains why a node does not accept new databases. It returns
// "" if the node offers them.
func databaseUnavailable(n api.Node) string {
	switch {
	case n.Health == nil:
		return "The node has no current health report."
	case slices.Contains(n.Health.Features, api.FeatureManagedDatabases):
		return ""
	}
	return cmp.Or(n.Health.IsolationError,
		"Run beckon-agent doctor on the machine, and check that the agent is up to date.")
}

var (
	passwordField = form.Field{
		Name: "password", Label: "Password", Type: "password", Placeholder: "Generate one",
		Help: "Linked apps receive it automatically. It cannot be displayed.",
	}
	allowedAppsField = form.Field{
		Name: "apps", Label: "Apps that may link to it", Help: "App names, separated by commas.",
	}
	storageField = form.Field{
		Name: "storage", Label: "Storage limit", Help: "The database becomes read-only at this size.",
	}
	memoryField = form.Field{Name: "memory", Label: "Memory limit"}

	importModeField = form.Field{
		Name: "replace", Type: "checkbox", Label: "Replace all existing data",
		Help: "A safety backup is taken first, and apps must reconnect. Without this, the database must be empty.",
	}
)

const importHelp = "Accepts plain SQL and the custom and tar formats of pg_dump, with or without gzip. " +
	"If the import fails, the database is unchanged."

type (
	createDatabaseAction = action[api.CreateDatabaseRequest, api.OperationResponse]
	updateDatabaseAction = action[api.UpdateDatabaseRequest, api.OperationResponse]
	importDatabaseAction = action[api.ImportDatabaseRequest, api.OperationResponse]
	simpleDatabaseAction = action[api.DatabaseActionRequest, api.OperationResponse]
)

var databaseActions = map[string]anyAction{
	"database/create": createDatabaseAction{
		endpoint: api.CreateDatabase, build: parseNewDatabase, redirect: databaseURL,
		label: "Create database", title: "Create a PostgreSQL database", message: "Creating $name",
		help: "The database stays on its node, and the apps that link to it run there.",
		prepare: func(_ *request, d *dialog) {
			d.Fields = newDatabaseFields(api.MinPostgresVersion,
				bytesize.Format(api.DefaultDatabaseStorageBytes), bytesize.Format(api.DefaultDatabaseMemBytes))
		},
	},
	"database/create-from-backup": createDatabaseAction{
		endpoint: adminOnly(api.CreateDatabase), build: parseNewDatabase, redirect: databaseURL,
		label: "Restore into a new database", submitLabel: "Create and restore",
		title: "Restore into a new database", message: "Creating $name",
		prepare: func(r *request, d *dialog) {
			b := get(r, api.GetBackup, api.BackupRequest{ID: r.FormValue("backup")})
			d.Help = "Creates a database from the backup " + backupLabel(b) + ". Existing databases are unchanged."
			d.Fields = newDatabaseFields(b.Version, "Same as the original", "Same as the original")
			d.set("version", b.Version)
			original := getOptional(r, api.GetDatabase, api.DatabaseRequest{Database: b.Subject.DatabaseID})
			if original != nil && original.State == api.DatabaseRemoved {
				d.set("name", original.Name)
				d.set("apps", strings.Join(original.AllowedApps, ", "))
			}
		},
	},
	"database/start": simpleDatabaseAction{
		endpoint: api.StartDatabase, build: targetDatabase, redirect: databaseURL,
		label: "Start", title: "Start $database?", message: "Starting $database",
	},
	"database/stop": simpleDatabaseAction{
		endpoint: api.StopDatabase, build: targetDatabase, redirect: databaseURL, destructive: true,
		label: "Stop", title: "Stop $database?", message: "Stopping $database",
		help: "Linked apps lose their connections, and backups cannot run until you start it. Its data is retained.",
	},
	"database/limits": updateDatabaseAction{
		endpoint: api.UpdateDatabase, redirect: databaseURL,
		label: "Change limits", submitLabel: "Save", title: "Limits of $database", message: "Limits saved",
		help: "Empty fields are unchanged. Changing the memory limit restarts a running database.",
		prepare: func(r *request, d *dialog) {
			db := formDatabase(r)
			d.Fields = limitFields(bytesize.Format(db.StorageBytes), bytesize.Format(db.MemBytes))
		},
		build: func(v *form.Values) api.UpdateDatabaseRequest {
			return api.UpdateDatabaseRequest{
				DatabaseActionRequest: targetDatabase(v),
				StorageBytes:          v.OptionalBytes("storage"), MemBytes: v.OptionalBytes("memory"),
			}
		},
	},
	"database/access": updateDatabaseAction{
		endpoint: adminOnly(api.UpdateDatabase), fields: []form.Field{allowedAppsField},
		label: "Edit allowed apps", submitLabel: "Save", title: "Access to $database", message: "Access saved",
		help:    "Whoever can deploy one of these apps can read and change all of the data.",
		prepare: func(r *request, d *dialog) { d.set("apps", strings.Join(formDatabase(r).AllowedApps, ", ")) },
		build: func(v *form.Values) api.UpdateDatabaseRequest {
			apps := append([]string{}, v.List("apps")...) // nil would retain the old list
			return api.UpdateDatabaseRequest{DatabaseActionRequest: targetDatabase(v), AllowedApps: apps}
		},
	},
	"database/rotate-password": action[api.RotatePasswordRequest, api.OperationResponse]{
		endpoint: api.RotateDatabasePassword, redirect: databaseURL,
		label: "Rotate password", title: "Rotate the password of $database?", message: "Rotating the password",
		help: "The old password stops working, and the linked apps are redeployed with the new one.",
		prepare: func(r *request, d *dialog) {
			if r.identity.Scope.Includes(api.ScopeAdmin) { // other scopes always get a generated password
				d.Fields = []form.Field{passwordField}
			}
		},
		build: func(v *form.Values) api.RotatePasswordRequest {
			return api.RotatePasswordRequest{
				DatabaseActionRequest: targetDatabase(v), Password: v.OptionalSecret("password"),
			}
		},
	},
	"database/remove": action[api.DeleteDatabaseRequest, api.OperationResponse]{
		endpoint: api.DeleteDatabase, destructive: true, prepare: explainRemoval, redirect: databaseURL,
		label: "Remove", title: "Remove $database?", message: "Removing $database",
		build: func(v *form.Values) api.DeleteDatabaseRequest {
			return api.DeleteDatabaseRequest{
				DatabaseActionRequest: targetDatabase(v), SkipBackup: v.Bool("skip_backup"),
			}
		},
	},
	"database/backup": simpleDatabaseAction{
		endpoint: api.BackupDatabase, build: targetDatabase, redirect: operationURL,
		label: "Back up", title: "Back up $database?", message: "Backup started",
		help: "The database stays available. The backup is then encrypted and copied off the node.",
	},
	"database/restore": action[api.RestoreDatabaseRequest, api.OperationResponse]{
		endpoint: api.RestoreDatabase, destructive: true, redirect: operationURL,
		label: "Restore", title: "Replace the data in $database?", message: "Restore started",
		help: "All current data is replaced by the backup, and apps must reconnect. " +
			"A safety backup is taken first. If the restore fails, the database is unchanged.",
		prepare: func(r *request, d *dialog) {
			db := formDatabase(r)
			others := slices.DeleteFunc(restorableBackups(r, api.SubjectFilter{Type: api.SubjectDatabase}),
				func(b api.Backup) bool { return b.Subject.DatabaseID == db.ID || b.Version > db.Version })
			own := restorableBackups(r, api.SubjectFilter{Database: db.ID})
			d.Fields = []form.Field{backupField(r, append(own, others...)), skipSafetyBackupField}
		},
		build: func(v *form.Values) api.RestoreDatabaseRequest {
			return api.RestoreDatabaseRequest{
				DatabaseActionRequest: targetDatabase(v), Backup: v.String("backup"),
				SkipBackup: v.Bool("skip_backup"),
			}
		},
	},
	"database/import-file": importDatabaseAction{
		endpoint: api.ImportDatabase, redirect: operationURL,
		label: "Import a file", submitLabel: "Upload and import", title: "Import a dump into $database",
		help: importHelp, message: "Import started",
		fields: []form.Field{{Name: "transfer_id", Label: "Dump", Type: "file", Required: true}, importModeField},
		build: func(v *form.Values) api.ImportDatabaseRequest {
			req := parseImport(v)
			req.TransferID = v.Secret("transfer_id") // "Show curl" prints a placeholder and uploads nothing
			return req
		},
	},
	"database/import-url": importDatabaseAction{
		endpoint: api.ImportDatabase, redirect: operationURL,
		label: "Import from a URL", submitLabel: "Import", title: "Import a dump into $database",
		help: importHelp, message: "Import started",
		fields: []form.Field{{
			Name: "url", Label: "URL", Type: "url", Required: true,
			Help: "The node downloads it. The URL is stored encrypted and cannot be displayed again.",
		}, importModeField},
		build: func(v *form.Values) api.ImportDatabaseRequest {
			req := parseImport(v)
			req.URL = strings.TrimSpace(v.Secret("url"))
			return req
		},
	},
	"database/export": action[api.ExportDatabaseRequest, api.OperationResponse]{
		endpoint: api.ExportDatabase, redirect: operationURL,
		label: "Export", title: "Export $database?", message: "Export started",
		help: "The dump can be downloaded for 24 hours. It is in the custom format, for pg_restore.",
		prepare: func(r *request, d *dialog) {
			if !r.Form.Has("backup") {
				d.Help = "Takes a new backup. " + d.Help
			}
		},
		build: func(v *form.Values) api.ExportDatabaseRequest {
			return api.ExportDatabaseRequest{DatabaseActionRequest: targetDatabase(v), Backup: v.String("backup")}
		},
	},
}

func targetDatabase(v *form.Values) api.DatabaseActionRequest {
	return api.DatabaseActionRequest{Database: v.String("database")}
}

// formDatabase fetches the database that the request's form names.
func formDatabase(r *request) api.Database {
	return get(r, api.GetDatabase, api.DatabaseRequest{Database: r.FormValue("database")})
}

func databaseURL(res api.OperationResponse) string { return "/databases/" + res.Subject.DatabaseID }

// limitFields returns the storage and memory limit fields. The arguments are their
// placeholders, which show the values that apply if the fields are left empty.
func limitFields(storage, memory string) []form.Field {
	fields := []form.Field{storageField, memoryField}
	fields[0].Placeholder, fields[1].Placeholder = storage, memory
	return fields
}

func newDatabaseFields(minVersion int, storage, memory string) []form.Field {
	version := form.Field{Name: "version", Label: "Version"}
	for v := api.MaxPostgresVersion; v >= max(minVersion, api.MinPostgresVersion); v-- {
		major := strconv.Itoa(v)
		version.Options = append(version.Options, form.Option{Value: major, Label: "PostgreSQL " + major})
	}
	return slices.Concat(
		[]form.Field{{Name: "name", Label: "Name", Help: nameHelp, Required: true}, version, allowedAppsField},
		limitFields(storage, memory),
		[]form.Field{
			{Name: "node", Label: "Node", Placeholder: "The one with the fewest databases"},
			{Name: "labels", Label: "Or any node with these labels", Placeholder: "role=database"},
			passwordField,
		},
	)
}

func parseNewDatabase(v *form.Values) api.CreateDatabaseRequest {
	return api.CreateDatabaseRequest{
		Name: v.String("name"), Version: v.Int("version"), AllowedApps: v.List("apps"),
		StorageBytes: v.Bytes("storage"), MemBytes: v.Bytes("memory"),
		Node: v.String("node"), Labels: v.Labels("labels"),
		Password: v.OptionalSecret("password"), FromBackup: v.String("backup"),
	}
}

func parseImport(v *form.Values) api.ImportDatabaseRequest {
	req := api.ImportDatabaseRequest{DatabaseActionRequest: targetDatabase(v), Mode: api.ImportEmpty}
	if v.Bool("replace") {
		req.Mode = api.ImportReplace
	}
	return req
}

func explainRemoval(r *request, d *dialog) {
	const retention = "Its backups are deleted 7 days later. Until then, you can restore one into a new database."
	switch formDatabase(r).State {
	case api.DatabaseLost:
		d.Help = "Its node is gone, so no final backup can be taken. " + retention
		return
	case api.DatabaseFailed:
		d.Help = "It has never run, so no data is lost."
		return
	}
	d.Help = "A final backup is taken, and then the database and its data are deleted. " +
		"If that backup fails, nothing is deleted. " + retention
	d.Fields = []form.Field{{
		Name: "skip_backup", Type: "checkbox", Label: "Skip the final backup",
		Help: "Changes since the last backup are lost permanently.",
	}}
}
