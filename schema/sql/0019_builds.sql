-- Builds, their tasks and logs, and builder settings.

-- A build prepares the images of one deploy. It names its app, which may not exist
-- yet. Until it ends, its request is in the vault.
CREATE TABLE builds (
  id           TEXT PRIMARY KEY,
  app          TEXT NOT NULL,
  state        TEXT NOT NULL,
  stage        TEXT NOT NULL,
  message      TEXT NOT NULL DEFAULT '',
  detail       TEXT NOT NULL DEFAULT '', -- a builder's error, as confidential as the log
  commits      TEXT NOT NULL DEFAULT '', -- JSON array
  warnings     TEXT NOT NULL DEFAULT '', -- JSON array
  image_access TEXT NOT NULL DEFAULT '', -- JSON object, the repositories that the build may read
  revision     BIGINT NOT NULL DEFAULT 0,
  rollout_id   TEXT NOT NULL DEFAULT '',
  log_lines    BIGINT NOT NULL DEFAULT 0, -- including lines that were dropped
  log_bytes    BIGINT NOT NULL DEFAULT 0, -- likewise
  created_by   TEXT NOT NULL,
  created_at   BIGINT NOT NULL,
  ended_at     BIGINT NOT NULL DEFAULT 0
);
CREATE INDEX builds_app_idx ON builds (app, id);
CREATE UNIQUE INDEX builds_unfinished_idx ON builds (app) WHERE ended_at = 0;

-- The uploads that unfinished builds need.
CREATE TABLE build_files (
  build_id TEXT NOT NULL REFERENCES builds (id) ON DELETE CASCADE,
  file_id  TEXT NOT NULL,
  PRIMARY KEY (build_id, file_id)
);

-- A task builds or mirrors one image. Until it ends, its input is in the vault.
CREATE TABLE build_tasks (
  id          TEXT PRIMARY KEY,
  build_id    TEXT NOT NULL REFERENCES builds (id) ON DELETE CASCADE,
  spec        TEXT NOT NULL,            -- JSON, without confidential values
  service     TEXT NOT NULL,
  input_key   TEXT NOT NULL,            -- keyed hash of the input, or '' to prevent reuse
  state       TEXT NOT NULL,
  message     TEXT NOT NULL DEFAULT '',
  detail      TEXT NOT NULL DEFAULT '', -- a builder's error, as confidential as the log
  strategy    TEXT NOT NULL DEFAULT '',
  node_id     TEXT NOT NULL DEFAULT '',
  on_builder  BOOLEAN NOT NULL DEFAULT FALSE, -- the node was enabled as a builder
  slot        BIGINT NOT NULL DEFAULT 0,
  command_id  TEXT NOT NULL DEFAULT '', -- cleared when the command ends
  base_images TEXT NOT NULL DEFAULT '', -- JSON object, digests by reference to the built-in registry
  digest      TEXT NOT NULL DEFAULT '', -- the manifest that the task pushed, copied or reused
  reused      BOOLEAN NOT NULL DEFAULT FALSE,
  log_offset  BIGINT NOT NULL DEFAULT 0, -- lines received from the node
  created_at  BIGINT NOT NULL,
  started_at  BIGINT NOT NULL DEFAULT 0,
  ended_at    BIGINT NOT NULL DEFAULT 0
);
CREATE INDEX build_tasks_build_idx ON build_tasks (build_id);
CREATE INDEX build_tasks_node_idx ON build_tasks (node_id);
CREATE INDEX build_tasks_active_idx ON build_tasks (id) WHERE ended_at = 0 OR command_id <> '';

CREATE TABLE build_logs (
  build_id   TEXT NOT NULL REFERENCES builds (id) ON DELETE CASCADE,
  number     BIGINT NOT NULL,
  end_offset BIGINT NOT NULL, -- builds.log_bytes after this line
  at         BIGINT NOT NULL,
  task_id    TEXT NOT NULL,
  line       TEXT NOT NULL,
  PRIMARY KEY (build_id, number)
);

-- The builder settings of a node. A node without a row has the defaults.
CREATE TABLE builders (
  node_id  TEXT PRIMARY KEY REFERENCES nodes (id),
  enabled  BOOLEAN NOT NULL,
  settings TEXT NOT NULL -- JSON
);
