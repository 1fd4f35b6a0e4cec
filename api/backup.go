package api

import (
	"net/http"
	"time"
)

// Subject identifies the data that a backup, schedule or operation applies to.
type Subject struct {
	Type       SubjectType `json:"type"`
	DatabaseID string      `json:"database_id,omitempty"`
	// Database name.
	Database string `json:"database,omitempty"`
	// Name of the app that owns the volume.
	App string `json:"app,omitempty"`
	// Key that identifies the volume within the app. See [VolumeStatus].
	Volume string `json:"volume,omitempty"`
	NodeID string `json:"node_id,omitempty"`
	// Node name.
	Node string `json:"node,omitempty"`
}

// String returns a description such as "database orders" or "volume shop/data".
func (s Subject) String() string {
	switch s.Type {
	case SubjectDatabase:
		return "database " + s.Database
	case SubjectVolume:
		return "volume " + s.App + "/" + s.Volume
	default:
		return string(s.Type)
	}
}

// SubjectType is the kind of data that a [Subject] refers to.
type SubjectType string

// Subject types.
const (
	SubjectDatabase SubjectType = "database"
	SubjectVolume   SubjectType = "volume"
	// The Beckon server's own database, keys and uploads.
	SubjectServer SubjectType = "server"
)

// SubjectFilter holds the query parameters that select subjects.
type SubjectFilter struct {
	Type SubjectType `query:"type" json:"-"`
	// Filter by database ID or name. A name also matches removed databases.
	Database string `query:"database" json:"-"`
	// Filter volumes by app name.
	App string `query:"app" json:"-"`
	// Filter by volume key.
	Volume string `query:"volume" json:"-"`
	// Filter by node ID or name.
	Node string `query:"node" json:"-"`
}

// Validate returns an [Invalid] error for an unknown type.
func (f SubjectFilter) Validate() error {
	return oneOf("type", f.Type, SubjectDatabase, SubjectVolume, SubjectServer)
}

// LatestBackup can be used in place of a backup ID where a request allows it.
const LatestBackup = "latest"

// Backup is a backup of a database, a volume or the server.
type Backup struct {
	ID      string     `json:"id"`
	Subject Subject    `json:"subject"`
	Kind    BackupKind `json:"kind"`
	// Name of the schedule that created the backup and determines its retention.
	Schedule string `json:"schedule,omitempty"`
	// Outcome of creating the backup.
	State BackupState `json:"state"`
	Error string      `json:"error,omitempty"`
	// PostgreSQL major version of a database backup.
	Version    int    `json:"version,omitempty"`
	SizeBytes  int64  `json:"size_bytes,omitempty"`
	SHA256     string `json:"sha256,omitempty"`
	DurationMS int64  `json:"duration_ms,omitempty"`
	// Whether the backup file is stored on an active node.
	OnNode bool `json:"on_node"`
	// Progress of the encrypted copy in the server's backup storage. A failed copy
	// is retried. Omitted if no copy is planned.
	Copy *BackupStep `json:"copy,omitempty"`
	// The most recent test restore, if any.
	Verification *BackupStep `json:"verification,omitempty"`
	CreatedAt    time.Time   `json:"created_at"`
}

// BackupStep is the progress of copying or verifying a backup.
type BackupStep struct {
	State   BackupState `json:"state"`
	Error   string      `json:"error,omitempty"`
	EndedAt *time.Time  `json:"ended_at,omitempty"`
}

// BackupState is the progress of a [Backup] or a [BackupStep].
type BackupState string

// Backup states.
const (
	BackupPending   BackupState = "pending"
	BackupSucceeded BackupState = "succeeded"
	BackupFailed    BackupState = "failed"
)

// BackupKind is the reason why a backup exists.
type BackupKind string

// Backup kinds.
const (
	BackupManual    BackupKind = "manual"
	BackupScheduled BackupKind = "scheduled"
	// Taken before a restore or import.
	BackupSafety BackupKind = "safety"
	// Taken before a database was removed.
	BackupFinal BackupKind = "final"
	// Reported by a node to a restored server that had no record of it.
	BackupRecovered BackupKind = "recovered"
)

// BackupSummary describes how recently a subject was backed up.
type BackupSummary struct {
	// Creation time of the newest successful backup.
	LastBackupAt *time.Time `json:"last_backup_at,omitempty"`
	// Creation time of the newest backup that has an off-node copy.
	LastCopyAt *time.Time `json:"last_copy_at,omitempty"`
	// Time of the most recent successful verification.
	LastVerifiedAt *time.Time `json:"last_verified_at,omitempty"`
	// Set if the most recent backup, copy or verification failed.
	Error string `json:"error,omitempty"`
}

// ListBackups lists backups, newest first.
var ListBackups = Endpoint[ListBackupsRequest, Page[Backup]]{
	Method: http.MethodGet, Path: "/api/v1/backups", Scope: ScopeRead, Errors: []Code{NotFound},
}

// ListBackupsRequest holds the parameters of [ListBackups].
type ListBackupsRequest struct {
	PageRequest
	SubjectFilter
}

// GetBackup returns a backup.
var GetBackup = Endpoint[BackupRequest, Backup]{
	Method: http.MethodGet, Path: "/api/v1/backups/{id}", Scope: ScopeRead, Errors: []Code{NotFound},
}

// BackupRequest identifies a backup.
type BackupRequest struct {
	ID string `path:"id" json:"-"`
}

// BackupActionRequest identifies the backup to act on.
type BackupActionRequest struct {
	WriteOptions
	ID string `path:"id" json:"-"`
}

// DeleteBackup deletes a backup that no operation is using. Its files are deleted
// in the background.
var DeleteBackup = Endpoint[BackupActionRequest, Backup]{
	Method: http.MethodDelete, Path: "/api/v1/backups/{id}", Scope: ScopeAdmin,
	Errors: []Code{NotFound, InvalidState},
}

// VerifyBackup restores a database backup into a scratch database, or checks the
// integrity of a volume backup. It reads the off-node copy if there is one.
var VerifyBackup = Endpoint[BackupActionRequest, OperationResponse]{
	Method: http.MethodPost, Path: "/api/v1/backups/{id}/verify", Scope: ScopeOperate,
	AltStatuses: []int{http.StatusAccepted}, Errors: operationErrors,
}

// BackupVolume backs up a volume on its node. The backup is then copied to the
// server's backup storage in the background.
var BackupVolume = Endpoint[BackupVolumeRequest, OperationResponse]{
	Method: http.MethodPost, Path: "/api/v1/volumes/{id}/backups", Scope: ScopeOperate,
	AltStatuses: []int{http.StatusAccepted}, Errors: operationErrors,
}

// BackupVolumeRequest holds the parameters of [BackupVolume].
type BackupVolumeRequest struct {
	WriteOptions
	ID string `path:"id" json:"-"`
	// Do not stop the services that mount the volume. Files that change during the
	// backup may be inconsistent.
	Live bool `json:"live,omitempty"`
}

// RestoreVolume atomically replaces the contents of a volume with a backup, after
// taking a safety backup of the current contents. It creates the volume if necessary.
var RestoreVolume = Endpoint[RestoreVolumeRequest, OperationResponse]{
	Method: http.MethodPost, Path: "/api/v1/volumes/restore", Scope: ScopeAdmin,
	AltStatuses: []int{http.StatusAccepted}, Errors: append([]Code{WrongNodeKind}, operationErrors...),
}

// RestoreVolumeRequest holds the parameters of [RestoreVolume]. The node, app and
// volume default to those of the backup.
type RestoreVolumeRequest struct {
	WriteOptions
	// Backup ID.
	Backup string `json:"backup"`
	// Node ID or name.
	Node string `json:"node,omitempty"`
	// App name.
	App string `json:"app,omitempty"`
	// Volume key.
	Volume string `json:"volume,omitempty"`
	// Do not take a safety backup.
	SkipBackup bool `json:"skip_backup,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r RestoreVolumeRequest) Validate() (err error) {
	v := validator{err: &err}
	v.check(r.Backup != "", "backup", "is required")
	v.check(r.App == "" || ValidName(r.App), "app", "invalid app name")
	v.check(r.Volume == "" || isVolumeKey(r.Volume), "volume", "invalid volume key")
	return err
}
