ALTER TABLE nodes ADD COLUMN mesh BOOLEAN NOT NULL DEFAULT FALSE;
ALTER TABLE nodes ADD COLUMN peers_cursor BIGINT NOT NULL DEFAULT 0;

-- The mesh settings of a node, and what its agent last reported.
CREATE TABLE node_mesh (
  node_id  TEXT PRIMARY KEY REFERENCES nodes (id) ON DELETE CASCADE,
  settings TEXT NOT NULL DEFAULT '',      -- JSON
  gateway  BOOLEAN NOT NULL DEFAULT FALSE -- copied from the settings
);

-- The nodes whose routes each gateway serves, derived from its settings and the
-- nodes' labels. Both are active, have the mesh enabled and are distinct.
CREATE TABLE gateway_nodes (
  gateway_id TEXT NOT NULL REFERENCES nodes (id) ON DELETE CASCADE,
  node_id    TEXT NOT NULL REFERENCES nodes (id) ON DELETE CASCADE,
  PRIMARY KEY (gateway_id, node_id)
);
CREATE INDEX gateway_nodes_node_idx ON gateway_nodes (node_id);
