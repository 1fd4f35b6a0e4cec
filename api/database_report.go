package api

import (
	"net/http"
	"time"
)

// Limits of database reports and logs. See PROTOCOL.md, "Managed databases".
const (
	DatabaseReportInterval    = 30 * time.Second
	MaxNodeDatabases          = 100
	MaxReportedBackups        = 500  // per report
	InitialDatabaseLogLines   = 200  // in an agent's first report of a database
	MaxReportedLogLines       = 500  // per report and database
	MaxDatabaseLogLineBytes   = 2000 // longer lines are truncated
	MaxStoredDatabaseLogLines = 5000 // per database
	DatabaseLogRetention      = 14 * 24 * time.Hour
)

// PostDatabaseReport reports the calling node's databases and local backups. It
// is idempotent. If it names another node's database, nothing is stored and it
// fails with not_owner. See PROTOCOL.md, "Managed databases".
var PostDatabaseReport = Endpoint[DatabaseReport, EmptyResult]{
	Method: http.MethodPost, Path: "/agent/v1/databases/report", Errors: []Code{NotOwner},
}

// DatabaseReport describes some or all of a node's databases and backups.
type DatabaseReport struct {
	Databases []DatabaseStatus `json:"databases,omitempty"`
	// Backups of databases and volumes that are on the node's disk.
	Backups []LocalBackup `json:"backups,omitempty"`
	Logs    []DatabaseLog `json:"logs,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r DatabaseReport) Validate() (err error) {
	v := validator{err: &err}
	v.check(len(r.Databases) <= MaxNodeDatabases, "databases", "at most %d are allowed", MaxNodeDatabases)
	v.check(len(r.Logs) <= MaxNodeDatabases, "logs", "at most %d are allowed", MaxNodeDatabases)
	v.check(len(r.Backups) <= MaxReportedBackups, "backups", "at most %d are allowed", MaxReportedBackups)
	for i, status := range r.Databases {
		status.validate(v.index("databases", i))
	}
	for i, backup := range r.Backups {
		backup.validate(v.index("backups", i))
	}
	for i, log := range r.Logs {
		v := v.index("logs", i)
		v.id("database_id", log.DatabaseID)
		v.check(len(log.Lines) <= MaxReportedLogLines, "lines", "at most %d are allowed", MaxReportedLogLines)
		for _, line := range log.Lines {
			v.check(len(line.Line) <= MaxDatabaseLogLineBytes, "lines",
				"each must be at most %d bytes", MaxDatabaseLogLineBytes)
		}
	}
	return err
}

// DatabaseStatus is a database as observed by its node.
type DatabaseStatus struct {
	DatabaseID string `json:"database_id"`
	// One of running, stopped or failed.
	State DatabaseState `json:"state"`
	// The applied configuration, from which a restored server can recover a
	// database that it has no record of.
	Spec *DatabaseSpec `json:"spec,omitempty"`
	// ID of the last db.provision command that was applied.
	ProvisionedBy string `json:"provisioned_by,omitempty"`
	DatabaseUsage
	// Why the database is down or read-only.
	Message string `json:"message,omitempty"`
}

// DatabaseUsage holds the measurements of a running database.
type DatabaseUsage struct {
	UsedBytes   *int64 `json:"used_bytes,omitempty"`
	Connections *int   `json:"connections,omitempty"`
	// Whether writes are disabled because the storage limit was reached.
	ReadOnly bool `json:"read_only,omitempty"`
}

func (s DatabaseStatus) validate(v validator) {
	v.id("database_id", s.DatabaseID)
	v.check(s.State == DatabaseRunning || s.State == DatabaseStopped || s.State == DatabaseFailed,
		"state", "must be running, stopped or failed")
	if s.Spec != nil {
		s.Spec.validate(v.at("spec"))
	}
	v.optionalID("provisioned_by", s.ProvisionedBy)
	v.check(s.UsedBytes == nil || *s.UsedBytes >= 0, "used_bytes", "must not be negative")
	v.check(s.Connections == nil || *s.Connections >= 0, "connections", "must not be negative")
	v.check(len(s.Message) <= MaxMessage, "message", "must be at most %d bytes", MaxMessage)
}

// DatabaseLog holds new lines of a database's log.
type DatabaseLog struct {
	DatabaseID string `json:"database_id"`
	// Oldest first.
	Lines []DatabaseLogLine `json:"lines"`
}

// DatabaseLogLine is a line of a PostgreSQL log.
type DatabaseLogLine struct {
	At   time.Time `json:"at"`
	Line string    `json:"line"`
}
