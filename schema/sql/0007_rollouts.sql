-- Rollouts, and the state that keeps nodes converged on their result.

-- rollout.Rollout describes the columns.
CREATE TABLE rollouts (
  id          TEXT PRIMARY KEY,
  subject_id  TEXT NOT NULL,
  subject     TEXT NOT NULL,
  seq         BIGINT NOT NULL, -- order within the subject
  version_id  TEXT NOT NULL,
  version     BIGINT NOT NULL,
  policy      TEXT NOT NULL,   -- JSON
  params      TEXT NOT NULL,   -- JSON
  size        BIGINT NOT NULL,
  undoes      BIGINT NOT NULL,
  state       TEXT NOT NULL,
  message     TEXT NOT NULL DEFAULT '',
  batches     BIGINT NOT NULL DEFAULT 0,
  slots       BIGINT NOT NULL DEFAULT 0,
  checked     BIGINT NOT NULL DEFAULT 0,
  proven      BOOLEAN NOT NULL DEFAULT FALSE,
  restored    BOOLEAN NOT NULL DEFAULT FALSE,
  rollback_id TEXT NOT NULL DEFAULT '',
  created_at  BIGINT NOT NULL,
  ended_at    BIGINT NOT NULL DEFAULT 0,
  UNIQUE (subject_id, seq)
);

CREATE UNIQUE INDEX rollouts_open_idx ON rollouts (subject_id) WHERE ended_at = 0;
CREATE INDEX rollouts_version_id_idx ON rollouts (version_id);

CREATE TABLE rollout_nodes (
  rollout_id TEXT NOT NULL REFERENCES rollouts (id) ON DELETE CASCADE,
  node_id    TEXT NOT NULL REFERENCES nodes (id),
  priority   BIGINT NOT NULL,
  sort_name  TEXT NOT NULL,                  -- the node's name when it was added
  state      TEXT NOT NULL,
  batch      BIGINT NOT NULL DEFAULT 0,
  task_id    TEXT NOT NULL DEFAULT '',
  message    TEXT NOT NULL DEFAULT '',
  ignored    BOOLEAN NOT NULL DEFAULT FALSE, -- an operator accepted the failure
  updated_at BIGINT NOT NULL,
  PRIMARY KEY (rollout_id, node_id)
);

CREATE INDEX rollout_nodes_state_idx ON rollout_nodes (rollout_id, state, priority, sort_name);
CREATE INDEX rollout_nodes_batch_idx ON rollout_nodes (rollout_id, batch);
CREATE INDEX rollout_nodes_task_idx ON rollout_nodes (node_id, task_id);

ALTER TABLE apps ADD COLUMN rollout_policy TEXT NOT NULL DEFAULT '';
-- Rollouts up to this one no longer describe the desired state.
ALTER TABLE apps ADD COLUMN obsolete_rollout_seq BIGINT NOT NULL DEFAULT 0;
-- An operator stopped the app on all nodes.
ALTER TABLE apps ADD COLUMN stopped BOOLEAN NOT NULL DEFAULT FALSE;
-- Whether the removal includes volumes, and whether it came from a backup.
ALTER TABLE apps ADD COLUMN remove_volumes BOOLEAN NOT NULL DEFAULT FALSE;
ALTER TABLE apps ADD COLUMN removal_restored BOOLEAN NOT NULL DEFAULT FALSE;
-- How the nodes differ from the placement, for the app's status.
ALTER TABLE apps ADD COLUMN placement_gap TEXT NOT NULL DEFAULT '';

ALTER TABLE deployments ADD COLUMN node_values TEXT NOT NULL DEFAULT '';
CREATE INDEX deployments_in_progress_idx ON deployments (app, node_id)
  WHERE state IN ('waiting', 'starting');

-- The nodes that have not reported their apps since the server was restored.
CREATE TABLE unreported_nodes (
  node_id        TEXT PRIMARY KEY REFERENCES nodes (id) ON DELETE CASCADE,
  restored_at    BIGINT NOT NULL,
  reconnected_at BIGINT NOT NULL DEFAULT 0
);

-- For backing off after a removal that had no effect.
CREATE INDEX commands_removals_idx ON commands (app, ended_at) WHERE kind = 'remove';
