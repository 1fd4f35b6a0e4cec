package api

import (
	"net"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Features that a node reports in [Health] while its network isolation check passes.
const (
	// FeatureNetworkIsolation means that one app network cannot reach another.
	FeatureNetworkIsolation = "network-isolation"
	// FeatureTenantIsolation means that a database network cannot reach the host,
	// external networks or unlinked apps.
	FeatureTenantIsolation = "tenant-isolation"
	// FeatureManagedDatabases means that the node accepts managed databases.
	FeatureManagedDatabases = "managed-databases"
)

// DatabaseLane is the queue in which an agent runs all db.* commands.
const DatabaseLane = "databases"

// dataTimeout is the timeout of commands whose duration depends on the amount of data.
const dataTimeout = 24 * time.Hour

func databaseLane[P any](P) string { return DatabaseLane }

func requireDatabases[P any](P) Requirements {
	return Requirements{Capabilities: []string{CapabilityDatabases}}
}

// DBProvision creates a database if necessary, applies its limits and password,
// and starts it. The password is in [CommandSecrets.Databases].
var DBProvision = Kind[DBProvisionPayload, DatabaseStatus]{
	name:       "db.provision",
	tier:       TierDeploy,
	timeout:    time.Hour,
	recovery:   RecoveryRerun,
	lane:       databaseLane[DBProvisionPayload],
	requires:   requireDatabases[DBProvisionPayload],
	serverOnly: true,
}

// DBProvisionPayload is the payload of a db.provision command.
type DBProvisionPayload struct {
	DatabaseID string `json:"database_id"`
	DatabaseSpec
	// Fail if the database's data is missing, instead of creating an empty database.
	RequireData bool `json:"require_data,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (p DBProvisionPayload) Validate() (err error) {
	v := validator{err: &err}
	v.id("database_id", p.DatabaseID)
	p.validate(v)
	return err
}

// DatabaseSpec is the configuration of a managed database.
type DatabaseSpec struct {
	Name string `json:"name"`
	// PostgreSQL major version. It cannot be changed.
	Version int `json:"version"`
	// Container image reference.
	Image string `json:"image"`
	// Size at which the database becomes read-only.
	StorageBytes int64 `json:"storage_bytes"`
	// Memory limit of the container.
	MemBytes int64 `json:"mem_bytes"`
}

func (s DatabaseSpec) validate(v validator) {
	v.check(ValidName(s.Name), "name", "must be 1 to 40 lowercase letters, digits or hyphens (example: orders)")
	v.inRange("version", s.Version, MinPostgresVersion, MaxPostgresVersion)
	v.check(s.Image != "" && len(s.Image) <= 255 && isSingleLine(s.Image), "image", "must be an image reference")
	validateDatabaseLimits(v, s.StorageBytes, s.MemBytes)
}

func validateDatabaseLimits(v validator, storageBytes, memBytes int64) {
	v.check(storageBytes >= 16<<20 && storageBytes <= 64<<40, "storage_bytes", "must be 16 MiB to 64 TiB")
	v.check(memBytes >= 128<<20 && memBytes <= 4<<40, "mem_bytes", "must be 128 MiB to 4 TiB")
}

// DBStop stops a database and retains its data.
var DBStop = Kind[DBPayload, DatabaseStatus]{
	name:       "db.stop",
	tier:       TierOperate,
	timeout:    time.Hour,
	recovery:   RecoveryRerun,
	lane:       databaseLane[DBPayload],
	requires:   requireDatabases[DBPayload],
	serverOnly: true,
}

// DBPurge deletes the local backups of a removed database. It fails if the
// database still exists.
var DBPurge = Kind[DBPayload, EmptyResult]{
	name:       "db.purge",
	tier:       TierDeploy,
	timeout:    time.Hour,
	recovery:   RecoveryRerun,
	lane:       databaseLane[DBPayload],
	requires:   requireDatabases[DBPayload],
	serverOnly: true,
}

// DBPayload is the payload of a db.stop or db.purge command.
type DBPayload struct {
	DatabaseID string `json:"database_id"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (p DBPayload) Validate() (err error) {
	v := validator{err: &err}
	v.id("database_id", p.DatabaseID)
	return err
}

// DBRemove deletes a database's container, network and data, but not its backups.
var DBRemove = Kind[DBRemovePayload, BackupResult]{
	name:       "db.remove",
	tier:       TierDeploy,
	timeout:    dataTimeout,
	recovery:   RecoveryRerun,
	lane:       databaseLane[DBRemovePayload],
	requires:   requireDatabases[DBRemovePayload],
	serverOnly: true,
}

// DBRemovePayload is the payload of a db.remove command.
type DBRemovePayload struct {
	DatabaseID string `json:"database_id"`
	// ID for a final backup, which is taken first. If that backup fails, nothing is
	// deleted.
	FinalBackupID string `json:"final_backup_id,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (p DBRemovePayload) Validate() (err error) {
	v := validator{err: &err}
	v.id("database_id", p.DatabaseID)
	v.optionalID("final_backup_id", p.FinalBackupID)
	return err
}

// DBBackup dumps a running database to a file on the node, in pg_dump's custom
// format.
var DBBackup = Kind[DBBackupPayload, BackupResult]{
	name:       "db.backup",
	tier:       TierOperate,
	timeout:    dataTimeout,
	recovery:   RecoveryRerun,
	lane:       databaseLane[DBBackupPayload],
	requires:   requireDatabases[DBBackupPayload],
	serverOnly: true,
}

// DBBackupPayload is the payload of a db.backup command.
type DBBackupPayload struct {
	DatabaseID string `json:"database_id"`
	BackupID   string `json:"backup_id"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (p DBBackupPayload) Validate() (err error) {
	v := validator{err: &err}
	v.id("database_id", p.DatabaseID)
	v.id("backup_id", p.BackupID)
	return err
}

// DBRestore atomically replaces the contents of a running database with a backup.
var DBRestore = Kind[DBRestorePayload, BackupResult]{
	name:       "db.restore",
	tier:       TierDeploy,
	timeout:    dataTimeout,
	recovery:   RecoveryRerun,
	lane:       databaseLane[DBRestorePayload],
	requires:   requireDatabases[DBRestorePayload],
	serverOnly: true,
}

// DBVerify restores a backup into a scratch database, which it then drops.
var DBVerify = Kind[DBRestorePayload, EmptyResult]{
	name:       "db.verify",
	tier:       TierOperate,
	timeout:    dataTimeout,
	recovery:   RecoveryRerun,
	lane:       databaseLane[DBRestorePayload],
	requires:   requireDatabases[DBRestorePayload],
	serverOnly: true,
}

// DBRestorePayload is the payload of a db.restore or db.verify command.
type DBRestorePayload struct {
	DatabaseID string       `json:"database_id"`
	Source     BackupSource `json:"source"`
	// ID for a backup of the current data, which is taken first. If that backup
	// fails, nothing is replaced.
	SafetyBackupID string `json:"safety_backup_id,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (p DBRestorePayload) Validate() (err error) {
	v := validator{err: &err}
	v.id("database_id", p.DatabaseID)
	p.Source.validate(v.at("source"))
	v.optionalID("safety_backup_id", p.SafetyBackupID)
	return err
}

// DBImport atomically loads an untrusted dump into a running database.
var DBImport = Kind[DBImportPayload, DBImportResult]{
	name:       "db.import",
	tier:       TierDeploy,
	timeout:    dataTimeout,
	recovery:   RecoveryRerun,
	lane:       databaseLane[DBImportPayload],
	requires:   requireDatabases[DBImportPayload],
	serverOnly: true,
}

// DBImportPayload is the payload of a db.import command.
type DBImportPayload struct {
	DatabaseID string `json:"database_id"`
	// The uploaded dump. If omitted, the agent fetches [CommandSecrets.ImportURL].
	Upload *Download `json:"upload,omitempty"`
	// What to do with existing data. Default: the mode `empty`.
	Mode ImportMode `json:"mode,omitempty"`
	// ID for a backup of the current data, which is taken first. If that backup
	// fails, nothing is replaced.
	SafetyBackupID string `json:"safety_backup_id,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (p DBImportPayload) Validate() (err error) {
	v := validator{err: &err}
	v.id("database_id", p.DatabaseID)
	p.Upload.validate(v.at("upload"))
	v.oneOf("mode", string(p.Mode), string(ImportEmpty), string(ImportReplace))
	v.optionalID("safety_backup_id", p.SafetyBackupID)
	return err
}

// ImportMode determines what an import does with existing data.
type ImportMode string

// Import modes.
const (
	// Fail unless the database is empty.
	ImportEmpty ImportMode = "empty"
	// Replace all existing data.
	ImportReplace ImportMode = "replace"
)

// DBImportResult is the output of a db.import command, even one that failed.
type DBImportResult struct {
	BackupResult
	ImportSummary
}

// ImportSummary describes the dump that an import read.
type ImportSummary struct {
	// One of plain, custom or tar, followed by +gzip if it was compressed.
	Format string `json:"format,omitempty"`
	// Bytes read, after decompression.
	ReadBytes int64 `json:"read_bytes,omitempty"`
	// PostgreSQL version that the dump came from, such as 15.4.
	SourceVersion string `json:"source_version,omitempty"`
	// Number of statements that were left out, such as grants and owner changes.
	SkippedStatements int `json:"skipped_statements,omitempty"`
	// Line of a plain SQL dump at which the import failed.
	ErrorLine int `json:"error_line,omitempty"`
}

// DBExport sends a local backup to the server for an operator to download.
var DBExport = Kind[UploadBackupPayload, EmptyResult]{
	name:       "db.export",
	tier:       TierOperate,
	timeout:    dataTimeout,
	recovery:   RecoveryRerun,
	lane:       databaseLane[UploadBackupPayload],
	requires:   requireDatabases[UploadBackupPayload],
	serverOnly: true,
}

// DatabaseCredential gives access to a managed database.
type DatabaseCredential struct {
	DatabaseID string `json:"database_id"`
	// Name of the managed database.
	Name     string `json:"name"`
	Password string `json:"password"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (c DatabaseCredential) Validate() (err error) {
	v := validator{err: &err}
	v.id("database_id", c.DatabaseID)
	v.check(ValidName(c.Name), "name", "invalid database name")
	v.check(c.Password != "", "password", "is required")
	validateDatabasePassword(v, c.Password)
	return err
}

// URL returns the connection URL for linked apps.
func (c DatabaseCredential) URL() string {
	password := strings.ReplaceAll(url.QueryEscape(c.Password), "+", "%20")
	address := net.JoinHostPort(DatabaseHost(c.Name), strconv.Itoa(PostgresPort))
	return "postgres://" + PostgresUser + ":" + password + "@" + address + "/" + PostgresDatabase + "?sslmode=disable"
}

var databasePasswordPattern = regexp.MustCompile(`^([ -~]{8,256})?$`)

// validateDatabasePassword checks an optional password. It is limited to ASCII
// because client libraries normalize other characters inconsistently.
func validateDatabasePassword(v validator, password string) {
	v.check(databasePasswordPattern.MatchString(password), "password", "must be 8 to 256 printable ASCII characters")
}
