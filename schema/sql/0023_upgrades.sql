-- Agent upgrades.

ALTER TABLE rollouts ADD COLUMN kind TEXT NOT NULL DEFAULT 'app';
CREATE INDEX rollouts_kind_idx ON rollouts (kind, id);

-- 0 until an upgrade is requested.
ALTER TABLE nodes ADD COLUMN upgrade_cursor BIGINT NOT NULL DEFAULT 0;

-- The most recent request that a node run a version of the agent.
CREATE TABLE node_upgrades (
  node_id    TEXT PRIMARY KEY REFERENCES nodes (id),
  request_id TEXT NOT NULL,
  rollout_id TEXT NOT NULL REFERENCES rollouts (id),
  version    TEXT NOT NULL,
  state      TEXT NOT NULL,
  message    TEXT NOT NULL DEFAULT '',
  delivered  BOOLEAN NOT NULL DEFAULT FALSE, -- the agent has fetched the request
  updated_at BIGINT NOT NULL
);

CREATE INDEX node_upgrades_state_idx ON node_upgrades (state);
CREATE INDEX node_upgrades_rollout_id_idx ON node_upgrades (rollout_id);
