-- Older servers would schedule apps on clusters, so this migration is not compatible.
ALTER TABLE join_tokens ADD COLUMN kind TEXT NOT NULL DEFAULT 'machine';
ALTER TABLE nodes ADD COLUMN kind TEXT NOT NULL DEFAULT 'machine';
ALTER TABLE nodes ADD COLUMN kubernetes TEXT NOT NULL DEFAULT ''; -- JSON, from the last hello
CREATE INDEX nodes_kubernetes_idx ON nodes (name) WHERE kind = 'kubernetes';

-- What a cluster's agent last reported about its collectors. Every transaction that
-- changes the cluster's snapshots or scope writes this row, which serializes them.
CREATE TABLE inventories (
  node_id     TEXT PRIMARY KEY REFERENCES nodes (id) ON DELETE CASCADE,
  collectors  TEXT NOT NULL DEFAULT '', -- JSON
  error       TEXT NOT NULL DEFAULT '', -- why the agent cannot synchronize
  reported_at BIGINT NOT NULL DEFAULT 0
);

-- A cluster has at most two snapshots: the visible one, and one that is being
-- uploaded or deleted.
CREATE TABLE inventory_snapshots (
  id           TEXT PRIMARY KEY,
  node_id      TEXT NOT NULL REFERENCES nodes (id) ON DELETE CASCADE,
  state        TEXT NOT NULL,   -- uploading, live, frozen or discarded
  seq          BIGINT NOT NULL, -- of the last chunk or, once committed, the last delta
  counts       TEXT NOT NULL,   -- JSON object: number of resources by kind
  size_bytes   BIGINT NOT NULL, -- of all resources
  committed_at BIGINT NOT NULL,
  updated_at   BIGINT NOT NULL
);
CREATE INDEX inventory_snapshots_node_id_idx ON inventory_snapshots (node_id);

CREATE TABLE inventory_resources (
  snapshot_id TEXT NOT NULL REFERENCES inventory_snapshots (id) ON DELETE CASCADE,
  sort_key    BYTEA NOT NULL,  -- "KIND NAMESPACE NAME"; bytes, so that no collation applies
  search_name TEXT NOT NULL,   -- the name in lowercase
  size_bytes  BIGINT NOT NULL, -- of resource
  resource    TEXT NOT NULL,   -- JSON
  PRIMARY KEY (snapshot_id, sort_key)
);
