package api

import "time"

// backupLane returns the name of the agent's queue for the backup.* and volume.verify
// commands. It is separate from [DatabaseLane] so that a slow upload does not delay
// database commands.
func backupLane[P any](P) string { return "backups" }

func requireBackups[P any](P) Requirements {
	return Requirements{Capabilities: []string{CapabilityBackups}}
}

// EmptyResult is an empty JSON object.
type EmptyResult struct{}

// LocalBackup describes a complete backup file on a node.
type LocalBackup struct {
	BackupID string `json:"backup_id"`
	// What was backed up. Its node_id and node fields are omitted.
	Subject Subject `json:"subject"`
	// PostgreSQL major version of a database backup.
	Version   int   `json:"version,omitempty"`
	SizeBytes int64 `json:"size_bytes"`
	// SHA-256 of the file, in lowercase hex.
	SHA256     string    `json:"sha256"`
	CreatedAt  time.Time `json:"created_at"`
	DurationMS int64     `json:"duration_ms"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (b LocalBackup) Validate() (err error) {
	v := validator{err: &err}
	b.validate(v)
	return err
}

func (b LocalBackup) validate(v validator) {
	v.id("backup_id", b.BackupID)
	if s := b.Subject; s.Type == SubjectDatabase {
		v.id("subject.database_id", s.DatabaseID)
		v.check(ValidName(s.Database), "subject.database", "invalid database name")
		v.inRange("version", b.Version, MinPostgresVersion, MaxPostgresVersion)
	} else {
		v.check(s.Type == SubjectVolume, "subject.type", "must be database or volume")
		validateVolume(v.at("subject"), s.App, s.Volume)
	}
	v.check(b.SizeBytes > 0, "size_bytes", "must be positive")
	v.check(sha256Pattern.MatchString(b.SHA256), "sha256", "must be 64 lowercase hex digits")
}

func validateVolume(v validator, app, key string) {
	v.check(ValidName(app), "app", "invalid app name")
	v.check(isVolumeKey(key), "volume", "must be 1 to 2048 bytes without control characters")
}

// BackupResult is the output of a command that can take a backup. A command that
// fails after taking the backup has this output too.
type BackupResult struct {
	// The backup that was requested, or that was taken automatically before a
	// restore or before a database was removed. Omitted if none was taken.
	Backup   *LocalBackup `json:"backup,omitempty"`
	Warnings []string     `json:"warnings,omitempty"`
}

// BackupSource identifies a backup to read.
type BackupSource struct {
	BackupID string `json:"backup_id"`
	// SHA-256 of the unencrypted backup, in lowercase hex.
	SHA256 string `json:"sha256"`
	// The off-node copy, if there is one. A restore uses it if the local file is
	// missing or corrupt. A verification always uses it.
	Copy *Download `json:"copy,omitempty"`
}

func (s BackupSource) validate(v validator) {
	v.id("backup_id", s.BackupID)
	v.check(sha256Pattern.MatchString(s.SHA256), "sha256", "must be 64 lowercase hex digits")
	s.Copy.validate(v.at("copy"))
}

// UploadBackup sends an encrypted copy of a local backup to the server. It fails
// with reason not_found if the file is missing or corrupt.
var UploadBackup = Kind[UploadBackupPayload, EmptyResult]{
	name:       "backup.upload",
	tier:       TierOperate,
	timeout:    dataTimeout,
	recovery:   RecoveryRerun,
	lane:       backupLane[UploadBackupPayload],
	requires:   requireBackups[UploadBackupPayload],
	serverOnly: true,
}

// UploadBackupPayload is the payload of a backup.upload or db.export command.
type UploadBackupPayload struct {
	BackupID string `json:"backup_id"`
	Upload
}

// Validate returns an [Invalid] error for the first invalid field.
func (p UploadBackupPayload) Validate() (err error) {
	v := validator{err: &err}
	v.id("backup_id", p.BackupID)
	p.validate(v)
	return err
}

// PruneBackups deletes local backups, ignoring those that do not exist.
var PruneBackups = Kind[PruneBackupsPayload, EmptyResult]{
	name:       "backup.prune",
	tier:       TierOperate,
	timeout:    time.Hour,
	recovery:   RecoveryRerun,
	lane:       backupLane[PruneBackupsPayload],
	requires:   requireBackups[PruneBackupsPayload],
	serverOnly: true,
}

// PruneBackupsPayload is the payload of a backup.prune command.
type PruneBackupsPayload struct {
	BackupIDs []string `json:"backup_ids"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (p PruneBackupsPayload) Validate() (err error) {
	v := validator{err: &err}
	v.check(len(p.BackupIDs) > 0, "backup_ids", "is required")
	for _, id := range p.BackupIDs {
		v.id("backup_ids", id)
	}
	return err
}

// VolumeBackup archives a volume to a tar.gz file on the node.
var VolumeBackup = Kind[VolumeBackupPayload, BackupResult]{
	name:       "volume.backup",
	tier:       TierOperate,
	timeout:    dataTimeout,
	recovery:   RecoveryRerun,
	lane:       func(p VolumeBackupPayload) string { return appLane(p.App) },
	requires:   requireBackups[VolumeBackupPayload],
	serverOnly: true,
}

// VolumeBackupPayload is the payload of a volume.backup command.
type VolumeBackupPayload struct {
	// App name.
	App string `json:"app"`
	// Key that identifies the volume within the app. See [VolumeStatus].
	Volume   string `json:"volume"`
	BackupID string `json:"backup_id"`
	// Do not stop the services that mount the volume.
	Live bool `json:"live,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (p VolumeBackupPayload) Validate() (err error) {
	v := validator{err: &err}
	validateVolume(v, p.App, p.Volume)
	v.id("backup_id", p.BackupID)
	return err
}

// VolumeRestore atomically replaces the contents of a volume with a backup, while
// the services that mount it are stopped. It creates a missing volume.
var VolumeRestore = Kind[VolumeRestorePayload, BackupResult]{
	name:       "volume.restore",
	tier:       TierDeploy,
	timeout:    dataTimeout,
	recovery:   RecoveryRerun,
	lane:       func(p VolumeRestorePayload) string { return appLane(p.App) },
	requires:   requireBackups[VolumeRestorePayload],
	serverOnly: true,
}

// VolumeVerify reads a whole volume backup and checks its integrity.
var VolumeVerify = Kind[VolumeRestorePayload, EmptyResult]{
	name:       "volume.verify",
	tier:       TierOperate,
	timeout:    dataTimeout,
	recovery:   RecoveryRerun,
	lane:       backupLane[VolumeRestorePayload],
	requires:   requireBackups[VolumeRestorePayload],
	serverOnly: true,
}

// VolumeRestorePayload is the payload of a volume.restore or volume.verify command.
type VolumeRestorePayload struct {
	// App name.
	App string `json:"app"`
	// Key that identifies the volume within the app. See [VolumeStatus].
	Volume string       `json:"volume"`
	Source BackupSource `json:"source"`
	// ID for a backup of the current contents, which is taken first if the volume
	// exists. If that backup fails, nothing is replaced.
	SafetyBackupID string `json:"safety_backup_id,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (p VolumeRestorePayload) Validate() (err error) {
	v := validator{err: &err}
	validateVolume(v, p.App, p.Volume)
	p.Source.validate(v.at("source"))
	v.optionalID("safety_backup_id", p.SafetyBackupID)
	return err
}
