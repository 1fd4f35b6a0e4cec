-- The initial schema. The same text runs on SQLite and PostgreSQL.
--
-- Conventions:
--   * Column types are TEXT, BIGINT, BOOLEAN and BYTEA. JSON is stored as TEXT.
--   * Times are Unix milliseconds. An unset time is 0 and an unset string is ''.
--   * The server generates all IDs and times. IDs sort by creation time.
--   * Enumerations have no CHECK constraint, because SQLite cannot alter one.
--     Package api defines their values.
--   * A table is created after the tables it references. Backup and restore
--     copy tables in that order.

-- A node is a machine that runs the agent. Its row is created together with its
-- join token.
CREATE TABLE nodes (
  id                     TEXT PRIMARY KEY,
  name                   TEXT NOT NULL,
  status                 TEXT NOT NULL,
  labels                 TEXT NOT NULL,              -- JSON object
  settings               TEXT NOT NULL DEFAULT '{}', -- JSON, overrides the fleet settings
  created_at             BIGINT NOT NULL,
  joined_at              BIGINT NOT NULL DEFAULT 0,
  revoked_at             BIGINT NOT NULL DEFAULT 0,  -- also set when the node leaves

  -- Reported by the agent.
  machine_id             TEXT NOT NULL DEFAULT '',
  hostname               TEXT NOT NULL DEFAULT '',
  os                     TEXT NOT NULL DEFAULT '',
  arch                   TEXT NOT NULL DEFAULT '',
  agent_version          TEXT NOT NULL DEFAULT '',
  tier                   BIGINT,
  cpu_cores              BIGINT NOT NULL DEFAULT 0,
  mem_bytes              BIGINT NOT NULL DEFAULT 0,
  disk_bytes             BIGINT NOT NULL DEFAULT 0,
  diagnosis              TEXT NOT NULL DEFAULT '', -- JSON, the latest network diagnostics

  -- Enrollment.
  machine_lock           TEXT NOT NULL DEFAULT '',       -- machine_id, or '' if reuse is allowed
  approval_hash          TEXT NOT NULL DEFAULT '',       -- base64 hash of the approval code
  approval_key           TEXT NOT NULL DEFAULT '',       -- base64 key that the hash is bound to
  approval_attempts      BIGINT NOT NULL DEFAULT 0,
  self_labeled           BOOLEAN NOT NULL DEFAULT FALSE, -- the agent chose some of its labels
  allow_signed           BOOLEAN NOT NULL DEFAULT FALSE, -- may use signed mode instead of mTLS
  certificate_expires_at BIGINT NOT NULL DEFAULT 0,
  ca_sha256              TEXT NOT NULL DEFAULT '',       -- issuer of the last certificate seen

  -- Presence. agent_session identifies the one agent process that may act for
  -- the node. duplicate_identity describes another process that tried to.
  online                 BOOLEAN NOT NULL DEFAULT FALSE,
  seen_at                BIGINT NOT NULL DEFAULT 0,
  agent_session          TEXT NOT NULL DEFAULT '',  -- <epoch>.<starts>.<random>
  agent_session_at       BIGINT NOT NULL DEFAULT 0, -- when that session became active
  duplicate_identity     TEXT NOT NULL DEFAULT '',  -- JSON
  duplicate_seen_at      BIGINT NOT NULL DEFAULT 0,
  state_reverted_at      BIGINT NOT NULL DEFAULT 0, -- when a journal rollback was last detected

  -- A cursor increases whenever the agent has something new to fetch.
  commands_cursor        BIGINT NOT NULL DEFAULT 0,
  secrets_cursor         BIGINT NOT NULL DEFAULT 0,
  access_cursor          BIGINT NOT NULL DEFAULT 0,
  command_seq            BIGINT NOT NULL DEFAULT 0 -- seq of the node's latest command
);

-- The name of a node that was revoked or has left can be reused.
CREATE UNIQUE INDEX nodes_name_idx ON nodes (name) WHERE status NOT IN ('revoked', 'left');
-- A machine has at most one active node, unless its join token allows reuse.
CREATE UNIQUE INDEX nodes_machine_lock_idx ON nodes (machine_lock)
  WHERE machine_lock <> '' AND status = 'active';
CREATE INDEX nodes_revoked_at_idx ON nodes (revoked_at) WHERE status IN ('revoked', 'left');

-- The public keys, in base64, for each node certificate that is still accepted.
CREATE TABLE node_keys (
  hash           TEXT PRIMARY KEY,         -- of identity_key, the keyid in signed requests
  node_id        TEXT NOT NULL REFERENCES nodes (id) ON DELETE CASCADE,
  identity_key   TEXT NOT NULL,
  encryption_key TEXT NOT NULL DEFAULT '', -- '' if the node cannot receive sealed data
  expires_at     BIGINT NOT NULL,
  ca_sha256      TEXT NOT NULL DEFAULT ''  -- the key is valid only while this CA is trusted
);

CREATE INDEX node_keys_node_id_idx ON node_keys (node_id);

-- Single-use tokens that let a machine join as node_id.
CREATE TABLE join_tokens (
  id            TEXT PRIMARY KEY,
  hash          TEXT NOT NULL UNIQUE,     -- hex SHA-256 of the token
  node_id       TEXT NOT NULL,
  replaces      TEXT NOT NULL DEFAULT '', -- ID of the node that the new one replaces
  machine_reuse BOOLEAN NOT NULL DEFAULT FALSE,
  auto_approve  BOOLEAN NOT NULL DEFAULT FALSE,
  ca_sha256     TEXT NOT NULL DEFAULT '', -- CA pin handed out with the token
  created_at    BIGINT NOT NULL,
  expires_at    BIGINT NOT NULL,
  used_at       BIGINT NOT NULL DEFAULT 0,
  used_key      TEXT NOT NULL DEFAULT '', -- hash of the key that joined, to recognize retries
  revoked_at    BIGINT NOT NULL DEFAULT 0
);

CREATE INDEX join_tokens_node_id_idx ON join_tokens (node_id);

-- Bearer tokens for the operator API.
CREATE TABLE operator_tokens (
  id         TEXT PRIMARY KEY,
  hash       TEXT NOT NULL UNIQUE,      -- hex SHA-256 of the token
  name       TEXT NOT NULL DEFAULT '',  -- '' for tokens created on the server host
  scope      TEXT NOT NULL DEFAULT 'admin',
  created_at BIGINT NOT NULL,
  expires_at BIGINT NOT NULL DEFAULT 0,
  used_at    BIGINT NOT NULL DEFAULT 0, -- last use, written once a minute
  revoked_at BIGINT NOT NULL DEFAULT 0
);

CREATE UNIQUE INDEX operator_tokens_name_idx ON operator_tokens (name)
  WHERE name <> '' AND revoked_at = 0;

-- Fleet-wide settings as JSON. The row named 'nodes' holds the agent settings.
CREATE TABLE settings (
  name  TEXT PRIMARY KEY,
  value TEXT NOT NULL
);

-- Each node's command queue and history. See PROTOCOL.md, "Command states".
CREATE TABLE commands (
  id           TEXT PRIMARY KEY,
  node_id      TEXT NOT NULL REFERENCES nodes (id),
  seq          BIGINT NOT NULL,
  kind         TEXT NOT NULL,
  payload      TEXT NOT NULL,             -- JSON
  app_id       TEXT NOT NULL DEFAULT '',
  batch_id     TEXT NOT NULL DEFAULT '',
  state        TEXT NOT NULL,
  reason       TEXT NOT NULL DEFAULT '',
  created_at   BIGINT NOT NULL,
  expires_at   BIGINT NOT NULL,           -- deadline for the ack
  start_by     BIGINT NOT NULL DEFAULT 0, -- deadline for starting execution
  delivered_at BIGINT NOT NULL DEFAULT 0,
  acked_at     BIGINT NOT NULL DEFAULT 0,
  acked_by     TEXT NOT NULL DEFAULT '',  -- agent session
  ended_at     BIGINT NOT NULL DEFAULT 0,
  result       TEXT NOT NULL DEFAULT '',  -- JSON
  late_result  TEXT NOT NULL DEFAULT '',  -- JSON, received after the state became final
  requested_by TEXT NOT NULL DEFAULT '',
  trace        TEXT NOT NULL DEFAULT '',  -- W3C traceparent of the command's span
  parent_trace TEXT NOT NULL DEFAULT '',  -- W3C traceparent of its parent span
  trace_state  TEXT NOT NULL DEFAULT '',  -- W3C tracestate
  UNIQUE (node_id, seq)
);

CREATE INDEX commands_pending_idx ON commands (node_id, seq)
  WHERE state IN ('queued', 'delivered', 'acked');
CREATE INDEX commands_expires_at_idx ON commands (expires_at)
  WHERE state IN ('queued', 'delivered');
-- For listing by state. The condition is always true: it stops SQLite from
-- preferring this index to the two above unless a query repeats the condition.
CREATE INDEX commands_state_idx ON commands (state, id) WHERE state <> '';
CREATE INDEX commands_app_id_idx ON commands (app_id);
CREATE INDEX commands_batch_id_idx ON commands (batch_id, id) WHERE batch_id <> '';
CREATE INDEX commands_ended_at_idx ON commands (ended_at) WHERE ended_at > 0;

-- A batch sends the same command to every node that matches labels.
CREATE TABLE batches (
  id               TEXT PRIMARY KEY,
  kind             TEXT NOT NULL,
  payload          TEXT NOT NULL,             -- JSON
  labels           TEXT NOT NULL,             -- JSON object
  ttl_ms           BIGINT NOT NULL,           -- time until each command expires
  max_parallel     BIGINT NOT NULL,
  max_failures     BIGINT NOT NULL,
  late_joiners     BOOLEAN NOT NULL,          -- include nodes that join while it runs
  state            TEXT NOT NULL,
  ignored_failures BIGINT NOT NULL DEFAULT 0, -- failures before it was last resumed
  created_at       BIGINT NOT NULL,
  ended_at         BIGINT NOT NULL DEFAULT 0,
  requested_by     TEXT NOT NULL DEFAULT '',
  parent_trace     TEXT NOT NULL DEFAULT '',
  trace_state      TEXT NOT NULL DEFAULT ''
);

CREATE INDEX batches_running_idx ON batches (id) WHERE state = 'running';

CREATE TABLE batch_nodes (
  batch_id TEXT NOT NULL REFERENCES batches (id) ON DELETE CASCADE,
  node_id  TEXT NOT NULL REFERENCES nodes (id),
  state    TEXT NOT NULL DEFAULT '', -- state of the node's command, '' until it is queued
  PRIMARY KEY (batch_id, node_id)
);

CREATE INDEX batch_nodes_node_id_idx ON batch_nodes (node_id);

-- Uploaded archives. The content is in the data directory, named by its hash.
CREATE TABLE files (
  id           TEXT PRIMARY KEY,
  sha256       TEXT NOT NULL UNIQUE,
  size_bytes   BIGINT NOT NULL,
  created_at   BIGINT NOT NULL,
  last_used_at BIGINT NOT NULL -- when the file was last uploaded or found to be referenced
);

CREATE TABLE apps (
  id         TEXT PRIMARY KEY,
  name       TEXT NOT NULL UNIQUE,
  spec       TEXT NOT NULL,            -- JSON
  file_id    TEXT NOT NULL DEFAULT '', -- the archive that spec references
  placement  TEXT NOT NULL,            -- JSON
  revision   BIGINT NOT NULL DEFAULT 0,
  removing   BOOLEAN NOT NULL DEFAULT FALSE,
  created_at BIGINT NOT NULL,
  updated_at BIGINT NOT NULL
);

-- A deployment is one revision of an app on one node.
CREATE TABLE deployments (
  id         TEXT PRIMARY KEY,
  app_id     TEXT NOT NULL,
  app        TEXT NOT NULL,                  -- app name
  node_id    TEXT NOT NULL REFERENCES nodes (id),
  revision   BIGINT NOT NULL,
  spec       TEXT NOT NULL,                  -- JSON
  file_id    TEXT NOT NULL DEFAULT '',
  state      TEXT NOT NULL,
  ran        BOOLEAN NOT NULL DEFAULT FALSE, -- whether it was ever running
  message    TEXT NOT NULL DEFAULT '',
  command_id TEXT NOT NULL,
  instance   TEXT NOT NULL DEFAULT '',       -- JSON
  created_at BIGINT NOT NULL,
  updated_at BIGINT NOT NULL,
  secrets    TEXT NOT NULL DEFAULT '{}'      -- JSON, the secret set versions it received
);

CREATE INDEX deployments_app_id_idx ON deployments (app_id, node_id);
CREATE INDEX deployments_active_idx ON deployments (node_id)
  WHERE state IN ('waiting', 'starting', 'running', 'stopped', 'unknown');
CREATE INDEX deployments_file_id_idx ON deployments (file_id) WHERE file_id <> '';
CREATE INDEX deployments_command_id_idx ON deployments (command_id);
CREATE INDEX deployments_node_id_idx ON deployments (node_id);

-- An orphan is an instance on a node that matches no known deployment. All
-- columns except node_id and found_at are as reported by the agent.
CREATE TABLE orphans (
  id       TEXT PRIMARY KEY, -- deployment ID
  node_id  TEXT NOT NULL REFERENCES nodes (id),
  app_id   TEXT NOT NULL,
  app      TEXT NOT NULL,
  revision BIGINT NOT NULL,
  spec     TEXT NOT NULL,    -- JSON, '' if unknown
  state    TEXT NOT NULL,
  message  TEXT NOT NULL,
  instance TEXT NOT NULL,    -- JSON, '' if unknown
  found_at BIGINT NOT NULL
);

CREATE INDEX orphans_node_id_idx ON orphans (node_id);

-- The logs that operators are following, stored so that agents continue to send
-- them across a server restart.
CREATE TABLE log_leases (
  id      TEXT PRIMARY KEY,
  node_id TEXT NOT NULL REFERENCES nodes (id),
  app_id  TEXT NOT NULL
);

-- Secret sets. nodes, labels and all_nodes select the nodes that receive a set.
CREATE TABLE secrets (
  id         TEXT PRIMARY KEY,
  name       TEXT NOT NULL UNIQUE,
  version    BIGINT NOT NULL,            -- increases when a value changes
  as_user    TEXT NOT NULL,              -- local user who may read the set on a node
  nodes      TEXT NOT NULL DEFAULT '[]', -- JSON array of node IDs
  labels     TEXT NOT NULL,              -- JSON object
  all_nodes  BOOLEAN NOT NULL DEFAULT FALSE,
  created_at BIGINT NOT NULL,
  updated_at BIGINT NOT NULL
);

CREATE TABLE secret_values (
  secret_id     TEXT NOT NULL REFERENCES secrets (id) ON DELETE CASCADE,
  name          TEXT NOT NULL,
  version       BIGINT NOT NULL, -- set version in which the value last changed
  size_bytes    BIGINT NOT NULL, -- plaintext size
  encoded_bytes BIGINT NOT NULL, -- size in a response to an agent
  key_id        TEXT NOT NULL,   -- encryption key, which is stored outside the database
  sealed        BYTEA NOT NULL,  -- ciphertext
  PRIMARY KEY (secret_id, name)
);

-- Attempts to read a secret set on a node, as reported by its agent.
CREATE TABLE secret_reads (
  node_id     TEXT NOT NULL REFERENCES nodes (id),
  id          TEXT NOT NULL, -- assigned by the agent
  secret      TEXT NOT NULL, -- set name
  version     BIGINT NOT NULL,
  local_user  TEXT NOT NULL,
  command     TEXT NOT NULL,
  at          BIGINT NOT NULL,
  denied      BOOLEAN NOT NULL,
  received_at BIGINT NOT NULL,
  PRIMARY KEY (node_id, id)
);

CREATE INDEX secret_reads_secret_idx ON secret_reads (secret, received_at);

-- A grant lets an SSH public key log in as local_user on the nodes selected by
-- nodes, labels and all_nodes.
CREATE TABLE grants (
  id          TEXT PRIMARY KEY,
  local_user  TEXT NOT NULL,
  public_key  TEXT NOT NULL,
  fingerprint TEXT NOT NULL,
  comment     TEXT NOT NULL,
  options     TEXT NOT NULL,              -- JSON, authorized_keys options
  nodes       TEXT NOT NULL DEFAULT '[]', -- JSON array of node IDs
  labels      TEXT NOT NULL,              -- JSON object
  all_nodes   BOOLEAN NOT NULL,
  created_at  BIGINT NOT NULL,
  expires_at  BIGINT NOT NULL,            -- the time of revocation, if revoked
  revoked     BOOLEAN NOT NULL DEFAULT FALSE
);

CREATE INDEX grants_expires_at_idx ON grants (expires_at);

-- Lookups of a granted key by a node's sshd.
CREATE TABLE grant_uses (
  id          TEXT PRIMARY KEY,
  node_id     TEXT NOT NULL REFERENCES nodes (id),
  entry_id    TEXT NOT NULL, -- assigned by the agent, to deduplicate retries
  grant_id    TEXT NOT NULL REFERENCES grants (id) ON DELETE CASCADE,
  at          BIGINT NOT NULL,
  received_at BIGINT NOT NULL,
  UNIQUE (node_id, entry_id)
);

CREATE INDEX grant_uses_grant_id_idx ON grant_uses (grant_id, at);

CREATE TABLE events (
  id      TEXT PRIMARY KEY,
  at      BIGINT NOT NULL,
  kind    TEXT NOT NULL,
  node_id TEXT NOT NULL DEFAULT '',
  app_id  TEXT NOT NULL DEFAULT '',
  subject TEXT NOT NULL DEFAULT '', -- ID of the command, deployment or other object
  message TEXT NOT NULL DEFAULT ''
);

CREATE INDEX events_node_id_idx ON events (node_id, id);

-- Each restore from a backup starts a timeline. The database has no record of
-- what happened between snapshot_at and started_at.
CREATE TABLE timelines (
  id          TEXT PRIMARY KEY,
  started_at  BIGINT NOT NULL,
  snapshot_at BIGINT NOT NULL
);

-- Responses to requests that carried an Idempotency-Key header.
CREATE TABLE idempotency_keys (
  scope           TEXT NOT NULL,             -- operator token ID, method and route
  idempotency_key TEXT NOT NULL,
  request_hash    TEXT NOT NULL,
  status          BIGINT NOT NULL DEFAULT 0, -- HTTP status, 0 until the response is stored
  response        TEXT NOT NULL DEFAULT '',
  created_at      BIGINT NOT NULL,
  PRIMARY KEY (scope, idempotency_key)
);

-- The append-only audit log of changes and rejected requests. hash covers the
-- row, including previous_hash, and is signed with a key that is stored outside
-- the database.
CREATE TABLE audit (
  seq           BIGINT PRIMARY KEY,
  at            BIGINT NOT NULL,
  actor_id      TEXT NOT NULL,
  actor         TEXT NOT NULL,
  address       TEXT NOT NULL,
  operation     TEXT NOT NULL,
  target        TEXT NOT NULL,
  outcome       TEXT NOT NULL,
  summary       TEXT NOT NULL,
  request_count BIGINT NOT NULL, -- 1, unless the row summarizes rate-limited rejections
  previous_hash TEXT NOT NULL,
  hash          TEXT NOT NULL,
  signature     TEXT NOT NULL,   -- base64
  key_id        TEXT NOT NULL
);

-- This table is always empty. On PostgreSQL, transactions that append to the
-- audit log lock it so that they run one at a time.
CREATE TABLE mutation_lock (
  id BIGINT PRIMARY KEY
);
