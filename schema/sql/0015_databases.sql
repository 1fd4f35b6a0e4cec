-- Managed PostgreSQL databases. A row outlives its node, because the database's
-- off-node backups do. Passwords are in the vault.
CREATE TABLE databases (
  id               TEXT PRIMARY KEY,
  name             TEXT NOT NULL,
  node_id          TEXT NOT NULL,
  node             TEXT NOT NULL,    -- name, for use once the node is purged
  version          BIGINT NOT NULL,
  image            TEXT NOT NULL,
  storage_bytes    BIGINT NOT NULL,
  mem_bytes        BIGINT NOT NULL,
  allowed_apps     TEXT NOT NULL,    -- JSON array of names
  want_stopped     BOOLEAN NOT NULL,
  awaiting_restore BOOLEAN NOT NULL,
  created_at       BIGINT NOT NULL,
  removed_at       BIGINT NOT NULL,

  running          BOOLEAN NOT NULL,
  has_run          BOOLEAN NOT NULL,
  message          TEXT NOT NULL,
  usage            TEXT NOT NULL,    -- JSON
  reported_at      BIGINT NOT NULL,

  provisioned_by   TEXT NOT NULL,    -- command ID
  password_stale   BOOLEAN NOT NULL,
  password_since   TEXT NOT NULL,    -- sorts after the IDs of deployments with an older password
  redeploying      BOOLEAN NOT NULL,
  duplicate_node   TEXT NOT NULL,    -- name
  command_id       TEXT NOT NULL,
  command_ended_at BIGINT NOT NULL,
  retry_at         BIGINT NOT NULL
);
CREATE UNIQUE INDEX databases_name_idx ON databases (name) WHERE removed_at = 0;
CREATE INDEX databases_node_id_idx ON databases (node_id);

CREATE TABLE database_logs (
  database_id TEXT NOT NULL REFERENCES databases (id) ON DELETE CASCADE,
  seq         BIGINT NOT NULL,
  at_ns       BIGINT NOT NULL, -- by the node's clock
  received_at BIGINT NOT NULL,
  line        TEXT NOT NULL,
  PRIMARY KEY (database_id, seq)
);

-- Requests that act on a database, a volume or a backup. Like events, they
-- outlive their subject and its node.
CREATE TABLE operations (
  id               TEXT PRIMARY KEY,
  kind             TEXT NOT NULL,
  state            TEXT NOT NULL,
  subject_type     TEXT NOT NULL,
  database_id      TEXT NOT NULL,
  database_name    TEXT NOT NULL,
  app              TEXT NOT NULL,
  volume           TEXT NOT NULL,
  node_id          TEXT NOT NULL,
  node             TEXT NOT NULL,
  command_id       TEXT NOT NULL,
  backup_id        TEXT NOT NULL,
  safety_backup_id TEXT NOT NULL,
  transfer_id      TEXT NOT NULL,
  import_summary   TEXT NOT NULL, -- JSON
  waiting_on       TEXT NOT NULL,
  error            TEXT NOT NULL,
  warnings         TEXT NOT NULL, -- JSON array
  requested_by     TEXT NOT NULL,
  created_at       BIGINT NOT NULL,
  ended_at         BIGINT NOT NULL
);
CREATE INDEX operations_database_id_idx ON operations (database_id, ended_at);
CREATE INDEX operations_ended_at_idx ON operations (ended_at);

CREATE TABLE operation_commands (
  command_id   TEXT PRIMARY KEY,
  operation_id TEXT NOT NULL REFERENCES operations (id) ON DELETE CASCADE,
  succeeded    BOOLEAN NOT NULL
);
CREATE INDEX operation_commands_operation_id_idx ON operation_commands (operation_id);
