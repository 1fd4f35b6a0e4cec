package api

import (
	"cmp"
	"net/http"
	"time"
)

// DefaultBackupKeep is the default for [BackupPolicy.Keep].
const DefaultBackupKeep = 7

// A BackupSchedule periodically backs up one database, one volume or the server.
type BackupSchedule struct {
	Name    string  `json:"name"`
	Subject Subject `json:"subject"`
	BackupPolicy
	// Summary of the backups that this schedule created.
	Backups   BackupSummary `json:"backups"`
	NextRunAt time.Time     `json:"next_run_at"`
	// Whether a backup or its off-node copy is late.
	Overdue   bool      `json:"overdue,omitempty"`
	CreatedAt time.Time `json:"created_at"`
}

// BackupPolicy determines when and how a schedule takes backups.
type BackupPolicy struct {
	// A five-field cron expression, or a shorthand such as `@daily` or `@every 6h`.
	Cron string `json:"cron"`
	// IANA time zone of the expression. Default: UTC.
	TimeZone string `json:"time_zone,omitempty"`
	// Number of successful backups to retain, at most 1000. Default: 7.
	Keep int `json:"keep,omitempty"`
	// Verify each backup.
	Verify bool `json:"verify,omitempty"`
	// Do not copy backups off the node.
	LocalOnly bool `json:"local_only,omitempty"`
	// Do not stop services while backing up a volume.
	Live bool `json:"live,omitempty"`
}

// PutBackupSchedule creates or replaces a schedule.
var PutBackupSchedule = Endpoint[PutBackupScheduleRequest, BackupSchedule]{
	Method: http.MethodPut, Path: "/api/v1/backup-schedules/{name}", Scope: ScopeAdmin,
	Errors: []Code{NotFound, InvalidState, NameTaken},
}

// PutBackupScheduleRequest describes a schedule for exactly one of database,
// volume_id and server.
type PutBackupScheduleRequest struct {
	WriteOptions
	Name string `path:"name" json:"-"`
	// Database ID or name.
	Database string `json:"database,omitempty"`
	VolumeID string `json:"volume_id,omitempty"`
	// Back up the server itself.
	Server bool `json:"server,omitempty"`
	// Passphrase that encrypts backups of the server. It is required for a new
	// schedule that backs up the server, and is never returned.
	Passphrase string `json:"passphrase,omitempty"`
	BackupPolicy
}

// Validate returns an [Invalid] error for the first invalid field.
func (r PutBackupScheduleRequest) Validate() (err error) {
	v := validator{err: &err}
	onNode := r.Database != "" || r.VolumeID != ""
	if onNode == r.Server || r.Database != "" && r.VolumeID != "" {
		return Errorf(Invalid, "specify exactly one of database, volume_id and server")
	}
	v.check(ValidName(r.Name), "name", "must be 1 to 40 lowercase letters, digits or hyphens (example: nightly)")
	v.check(r.Cron != "" && len(r.Cron) <= 200, "cron", "must be a cron expression (example: 0 3 * * *)")
	v.inRange("keep", cmp.Or(r.Keep, DefaultBackupKeep), 1, 1000)
	v.check(r.Passphrase == "" || r.Server, "passphrase", "applies only to backups of the server")
	v.check(!r.LocalOnly || onNode, "local_only", "does not apply to backups of the server")
	v.check(!r.Live || r.VolumeID != "", "live", "applies only to volumes")
	return err
}

// ListBackupSchedules lists schedules by name.
var ListBackupSchedules = Endpoint[ListBackupsRequest, Page[BackupSchedule]]{
	Method: http.MethodGet, Path: "/api/v1/backup-schedules", Scope: ScopeRead, Errors: []Code{NotFound},
}

// RunBackupSchedule takes a backup now, which counts toward the schedule's
// retention.
var RunBackupSchedule = Endpoint[BackupScheduleRequest, OperationResponse]{
	Method: http.MethodPost, Path: "/api/v1/backup-schedules/{name}/run", Scope: ScopeAdmin,
	AltStatuses: []int{http.StatusAccepted}, Errors: operationErrors,
}

// DeleteBackupSchedule deletes a schedule and retains its backups.
var DeleteBackupSchedule = Endpoint[BackupScheduleRequest, BackupSchedule]{
	Method: http.MethodDelete, Path: "/api/v1/backup-schedules/{name}", Scope: ScopeAdmin, Errors: []Code{NotFound},
}

// BackupScheduleRequest identifies a schedule.
type BackupScheduleRequest struct {
	WriteOptions
	Name string `path:"name" json:"-"`
}
