-- Backups of databases, volumes and the server. A row outlives its subject and
-- its node, because the off-node copy does. A deleted backup remains as a
-- tombstone until its files are gone, so that a node's report cannot revive it.
CREATE TABLE backups (
  id               TEXT PRIMARY KEY,
  subject_key      TEXT NOT NULL,   -- see backuprecord.SubjectKey
  subject_type     TEXT NOT NULL,
  database_id      TEXT NOT NULL,
  database_name    TEXT NOT NULL,
  app              TEXT NOT NULL,
  volume           TEXT NOT NULL,
  node_id          TEXT NOT NULL,
  node             TEXT NOT NULL,   -- name, for use once the node is purged
  kind             TEXT NOT NULL,
  schedule         TEXT NOT NULL,   -- name
  state            TEXT NOT NULL,
  error            TEXT NOT NULL,
  version          BIGINT NOT NULL,
  size_bytes       BIGINT NOT NULL,
  sha256           TEXT NOT NULL,
  duration_ms      BIGINT NOT NULL,
  created_at       BIGINT NOT NULL,
  deleted_at       BIGINT NOT NULL,
  on_node          BOOLEAN NOT NULL,

  copy_state       TEXT NOT NULL,   -- '' if no copy is planned
  copy_error       TEXT NOT NULL,
  copy_ended_at    BIGINT NOT NULL,
  copy_id          TEXT NOT NULL,   -- transfer that holds the copy
  copy_missing     BOOLEAN NOT NULL,
  upload_id        TEXT NOT NULL,   -- transfer that the node is uploading
  verify_state     TEXT NOT NULL,   -- '' if never requested
  verify_error     TEXT NOT NULL,
  verify_ended_at  BIGINT NOT NULL,
  verified_at      BIGINT NOT NULL, -- last successful verification
  auto_verify      BOOLEAN NOT NULL,

  command_id       TEXT NOT NULL,   -- unfinished upload or prune command
  failures         BIGINT NOT NULL, -- consecutive failed uploads or deletions
  retry_at         BIGINT NOT NULL
);
CREATE INDEX backups_subject_key_idx ON backups (subject_key, id);
CREATE INDEX backups_node_id_idx ON backups (node_id);

-- The passphrase of a schedule that backs up the server is in the vault.
CREATE TABLE backup_schedules (
  name         TEXT PRIMARY KEY,
  subject      TEXT NOT NULL,   -- JSON
  subject_key  TEXT NOT NULL,
  database_id  TEXT NOT NULL,
  node_id      TEXT NOT NULL,
  policy       TEXT NOT NULL,   -- JSON
  keep         BIGINT NOT NULL, -- from the policy
  created_at   BIGINT NOT NULL,
  active_since BIGINT NOT NULL, -- when the timing or destination last changed
  next_run_at  BIGINT NOT NULL
);
