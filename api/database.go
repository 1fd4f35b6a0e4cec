package api

import (
	"cmp"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Defaults and limits of managed databases.
const (
	MinPostgresVersion          = 14
	MaxPostgresVersion          = 17
	DefaultDatabaseStorageBytes = 10 << 30
	DefaultDatabaseMemBytes     = 512 << 20
	// DatabasePurgeDelay is how long the backups of a removed database are retained.
	DatabasePurgeDelay = 7 * 24 * time.Hour
)

// Connection settings, which are the same for every managed database.
const (
	PostgresPort     = 5432
	PostgresUser     = "app"
	PostgresDatabase = "app"
)

// DatabaseHost returns the host name at which linked apps reach a database.
func DatabaseHost(name string) string { return name + ".db.internal" }

// Database is a managed PostgreSQL database. It stays on one node.
type Database struct {
	ID string `json:"id"`
	DatabaseSpec
	NodeID string `json:"node_id"`
	// Node name.
	Node string `json:"node"`
	// If false, the state and usage may be out of date.
	NodeOnline bool          `json:"node_online"`
	State      DatabaseState `json:"state"`
	// Why the database is down or read-only.
	Message string `json:"message,omitempty"`
	DatabaseUsage
	// Host name for linked apps.
	Host string `json:"host"`
	// Names of the apps that may link to the database.
	AllowedApps []string `json:"allowed_apps"`
	// Names of the apps that link to the database.
	LinkedApps []string      `json:"linked_apps"`
	Backups    BackupSummary `json:"backups"`
	// Problems that need attention, such as a failed backup.
	Warnings   []string   `json:"warnings,omitempty"`
	CreatedAt  time.Time  `json:"created_at"`
	ReportedAt *time.Time `json:"reported_at,omitempty"`
	// When the backups of a removed database will be deleted.
	PurgeAt *time.Time `json:"purge_at,omitempty"`
}

// DatabaseState is the lifecycle state of a [Database].
type DatabaseState string

// Database states.
const (
	DatabaseCreating  DatabaseState = "creating"
	DatabaseStarting  DatabaseState = "starting"
	DatabaseRunning   DatabaseState = "running"
	DatabaseStopping  DatabaseState = "stopping"
	DatabaseStopped   DatabaseState = "stopped"
	DatabaseRestoring DatabaseState = "restoring"
	DatabaseImporting DatabaseState = "importing"
	DatabaseRemoving  DatabaseState = "removing"
	// The database could not be created and has never run.
	DatabaseFailed DatabaseState = "failed"
	// The node was revoked, has left or was deleted.
	DatabaseLost DatabaseState = "lost"
	// Only the backups remain.
	DatabaseRemoved DatabaseState = "removed"
)

// CreateDatabase places a new database on a node and starts it.
var CreateDatabase = Endpoint[CreateDatabaseRequest, OperationResponse]{
	Method: http.MethodPost, Path: "/api/v1/databases", Scope: ScopeDeploy,
	AltStatuses: []int{http.StatusAccepted},
	Errors:      append([]Code{NameTaken, NoEligibleNode, WrongNodeKind}, operationErrors...),
}

// CreateDatabaseRequest describes a new database.
type CreateDatabaseRequest struct {
	WriteOptions
	// Lowercase letters, digits and hyphens.
	Name string `json:"name"`
	// PostgreSQL major version, 14 to 17. Default: the version of from_backup, or 17.
	Version int `json:"version,omitempty"`
	// Storage limit. Default: the limit of the database that from_backup was
	// taken from, or 10 GiB.
	StorageBytes int64 `json:"storage_bytes,omitempty"`
	// Memory limit. Default: the limit of the database that from_backup was taken
	// from, or 512 MiB.
	MemBytes int64 `json:"mem_bytes,omitempty"`
	// Node ID or name. Default: the eligible node with the fewest databases.
	Node string `json:"node,omitempty"`
	// Labels that the node must have.
	Labels Labels `json:"labels,omitempty"`
	// Names of the apps that may link to the database.
	AllowedApps []string `json:"allowed_apps,omitempty"`
	// Default: a random password.
	Password string `json:"password,omitempty"`
	// ID of a backup to restore into the new database. Requires the admin scope.
	FromBackup string `json:"from_backup,omitempty"`
}

// Spec returns the requested configuration with defaults for omitted fields.
func (r CreateDatabaseRequest) Spec() DatabaseSpec {
	version := cmp.Or(r.Version, MaxPostgresVersion)
	return DatabaseSpec{
		Name: r.Name, Version: version, Image: "postgres:" + strconv.Itoa(version),
		StorageBytes: cmp.Or(r.StorageBytes, DefaultDatabaseStorageBytes),
		MemBytes:     cmp.Or(r.MemBytes, DefaultDatabaseMemBytes),
	}
}

// Validate returns an [Invalid] error for the first invalid field.
func (r CreateDatabaseRequest) Validate() (err error) {
	v := validator{err: &err}
	r.Spec().validate(v)
	validateDatabasePassword(v, r.Password)
	v.check(r.Node == "" || len(r.Labels) == 0, "node", "cannot be combined with labels")
	return cmp.Or(err, r.Labels.Validate(), validateAppNames("allowed_apps", r.AllowedApps))
}

// ListDatabases lists databases by name.
var ListDatabases = Endpoint[ListDatabasesRequest, Page[Database]]{
	Method: http.MethodGet, Path: "/api/v1/databases", Scope: ScopeRead, Errors: []Code{NotFound},
}

// ListDatabasesRequest holds the parameters of [ListDatabases].
type ListDatabasesRequest struct {
	PageRequest
	// Filter by node ID or name.
	Node string `query:"node" json:"-"`
	// Include removed databases whose backups have not been purged.
	All bool `query:"all" json:"-"`
}

// GetDatabase returns a database.
var GetDatabase = Endpoint[DatabaseRequest, Database]{
	Method: http.MethodGet, Path: "/api/v1/databases/{database}", Scope: ScopeRead, Errors: []Code{NotFound},
}

// DatabaseRequest identifies a database.
type DatabaseRequest struct {
	// Database ID or name.
	Database string `path:"database" json:"-"`
}

// DatabaseActionRequest identifies the database to act on.
type DatabaseActionRequest struct {
	WriteOptions
	// Database ID or name.
	Database string `path:"database" json:"-"`
}

// UpdateDatabase changes a database's limits or allowed apps. Changing the memory
// limit restarts a running database.
var UpdateDatabase = Endpoint[UpdateDatabaseRequest, OperationResponse]{
	Method: http.MethodPatch, Path: "/api/v1/databases/{database}", Scope: ScopeDeploy,
	AltStatuses: []int{http.StatusAccepted}, Errors: operationErrors,
}

// UpdateDatabaseRequest holds the settings to change. Omitted ones are retained.
type UpdateDatabaseRequest struct {
	DatabaseActionRequest
	StorageBytes *int64 `json:"storage_bytes,omitempty"`
	MemBytes     *int64 `json:"mem_bytes,omitempty"`
	// Replaces the list of apps that may link to the database. Requires the admin
	// scope.
	AllowedApps []string `json:"allowed_apps,omitzero"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r UpdateDatabaseRequest) Validate() (err error) {
	v := validator{err: &err}
	if r.StorageBytes == nil && r.MemBytes == nil && r.AllowedApps == nil {
		return Errorf(Invalid, "specify storage_bytes, mem_bytes or allowed_apps")
	}
	validateDatabaseLimits(v,
		*cmp.Or(r.StorageBytes, new(int64(DefaultDatabaseStorageBytes))),
		*cmp.Or(r.MemBytes, new(int64(DefaultDatabaseMemBytes))))
	return cmp.Or(err, validateAppNames("allowed_apps", r.AllowedApps))
}

// StartDatabase starts a stopped database, or retries creating a failed one.
var StartDatabase = Endpoint[DatabaseActionRequest, OperationResponse]{
	Method: http.MethodPost, Path: "/api/v1/databases/{database}/start", Scope: ScopeOperate,
	AltStatuses: []int{http.StatusAccepted}, Errors: operationErrors,
}

// StopDatabase stops a database and retains its data.
var StopDatabase = Endpoint[DatabaseActionRequest, OperationResponse]{
	Method: http.MethodPost, Path: "/api/v1/databases/{database}/stop", Scope: ScopeOperate,
	AltStatuses: []int{http.StatusAccepted}, Errors: operationErrors,
}

// DeleteDatabase takes a final backup and deletes a database. Its backups are
// deleted 7 days later. The request fails while an app links to the database,
// unless the database's state is `lost` (its node is no longer in the fleet).
var DeleteDatabase = Endpoint[DeleteDatabaseRequest, OperationResponse]{
	Method: http.MethodDelete, Path: "/api/v1/databases/{database}", Scope: ScopeAdmin,
	AltStatuses: []int{http.StatusAccepted}, Errors: operationErrors,
}

// DeleteDatabaseRequest identifies the database to delete.
type DeleteDatabaseRequest struct {
	DatabaseActionRequest
	// Do not take a final backup.
	SkipBackup bool `query:"skip_backup" json:"-"`
}

// RotateDatabasePassword changes the password and redeploys the linked apps.
var RotateDatabasePassword = Endpoint[RotatePasswordRequest, OperationResponse]{
	Method: http.MethodPost, Path: "/api/v1/databases/{database}/rotate-password", Scope: ScopeDeploy,
	AltStatuses: []int{http.StatusAccepted}, Errors: operationErrors,
}

// RotatePasswordRequest holds the parameters of [RotateDatabasePassword].
type RotatePasswordRequest struct {
	DatabaseActionRequest
	// Requires the admin scope. Default: a random password.
	Password string `json:"password,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r RotatePasswordRequest) Validate() (err error) {
	v := validator{err: &err}
	validateDatabasePassword(v, r.Password)
	return err
}

// GetDatabaseLogs returns the stored lines of a database's log, oldest first.
var GetDatabaseLogs = Endpoint[DatabaseLogsRequest, DatabaseLogs]{
	Method: http.MethodGet, Path: "/api/v1/databases/{database}/logs", Scope: ScopeRead, Errors: []Code{NotFound},
}

// DatabaseLogsRequest holds the parameters of [GetDatabaseLogs].
type DatabaseLogsRequest struct {
	DatabaseRequest
	// Number of most recent lines, at most 5000. Default: 200.
	Tail int `query:"tail" json:"-"`
	// Cursor from an earlier response. Returns the lines that follow it, oldest
	// first.
	After int64 `query:"after" json:"-"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r DatabaseLogsRequest) Validate() (err error) {
	v := validator{err: &err}
	v.inRange("tail", r.Tail, 0, MaxStoredDatabaseLogLines)
	return err
}

// DatabaseLogs is the response of [GetDatabaseLogs].
type DatabaseLogs struct {
	Lines []DatabaseLogLine `json:"lines"`
	// Value to pass as the after parameter to get newer lines.
	Cursor int64 `json:"cursor"`
}

// BackupDatabase backs up a running database on its node. The backup is then
// copied to the server's backup storage in the background.
var BackupDatabase = Endpoint[DatabaseActionRequest, OperationResponse]{
	Method: http.MethodPost, Path: "/api/v1/databases/{database}/backups", Scope: ScopeOperate,
	AltStatuses: []int{http.StatusAccepted}, Errors: operationErrors,
}

// RestoreDatabase atomically replaces the contents of a running database with a
// backup, which may be of another database. It first takes a safety backup of the
// current contents.
var RestoreDatabase = Endpoint[RestoreDatabaseRequest, OperationResponse]{
	Method: http.MethodPost, Path: "/api/v1/databases/{database}/restore", Scope: ScopeAdmin,
	AltStatuses: []int{http.StatusAccepted}, Errors: operationErrors,
}

// RestoreDatabaseRequest holds the parameters of [RestoreDatabase].
type RestoreDatabaseRequest struct {
	DatabaseActionRequest
	// Backup ID, or `latest` for the database's newest backup other than a safety
	// backup.
	Backup string `json:"backup"`
	// Do not take a safety backup.
	SkipBackup bool `json:"skip_backup,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r RestoreDatabaseRequest) Validate() (err error) {
	v := validator{err: &err}
	v.check(r.Backup != "", "backup", "is required")
	return err
}

// ImportDatabase atomically loads a dump in plain, custom or tar format, which
// may be compressed with gzip, into a running database.
var ImportDatabase = Endpoint[ImportDatabaseRequest, OperationResponse]{
	Method: http.MethodPost, Path: "/api/v1/databases/{database}/import", Scope: ScopeAdmin,
	AltStatuses: []int{http.StatusAccepted}, Errors: operationErrors,
}

// ImportDatabaseRequest names a dump by either transfer_id or url.
type ImportDatabaseRequest struct {
	DatabaseActionRequest
	// ID of a complete upload, which is deleted when the import ends.
	TransferID string `json:"transfer_id,omitempty"`
	// HTTP or HTTPS URL for the node to download. It is treated as a secret.
	URL string `json:"url,omitempty"`
	// What to do with existing data. Default: `empty`, which fails unless the
	// database is empty. The mode `replace` takes a safety backup first.
	Mode ImportMode `json:"mode,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r ImportDatabaseRequest) Validate() (err error) {
	v := validator{err: &err}
	if (r.TransferID == "") == (r.URL == "") {
		return Errorf(Invalid, "specify either transfer_id or url")
	}
	v.check(r.URL == "" || ValidImportURL(r.URL), "url", "must be an http or https URL of at most 8 KiB")
	v.oneOf("mode", string(r.Mode), string(ImportEmpty), string(ImportReplace))
	return err
}

// ValidImportURL reports whether text is an HTTP or HTTPS URL of at most 8 KiB.
func ValidImportURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && len(text) <= 8<<10 && (u.Scheme == "http" || u.Scheme == "https") && u.Hostname() != ""
}

// ExportDatabase makes a backup available for download for 24 hours.
var ExportDatabase = Endpoint[ExportDatabaseRequest, OperationResponse]{
	Method: http.MethodPost, Path: "/api/v1/databases/{database}/export", Scope: ScopeAdmin,
	AltStatuses: []int{http.StatusAccepted}, Errors: operationErrors,
}

// ExportDatabaseRequest holds the parameters of [ExportDatabase].
type ExportDatabaseRequest struct {
	DatabaseActionRequest
	// Backup ID or `latest`. Default: take a new manual backup.
	Backup string `json:"backup,omitempty"`
}
