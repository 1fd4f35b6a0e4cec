ALTER TABLE nodes ADD COLUMN mesh BOOLEAN NOT NULL DEFAULT FALSE;
ALTER TABLE nodes ADD COLUMN peers_cursor BIGINT NOT NULL DEFAULT 0;

-- The mesh settings of a node, and what its agent last reported.
CREATE TABLE node_mesh (
  node_id         TEXT PRIMARY KEY REFERENCES nodes (id) ON DELETE CASCADE,
  settings        TEXT NOT NULL DEFAULT '',       -- JSON
  gateway         BOOLEAN NOT NULL DEFAULT FALSE, -- copied from the settings
  address         TEXT NOT NULL DEFAULT '',       -- empty unless the mesh is enabled

  -- From the agent's reports.
  public_key      TEXT NOT NULL DEFAULT '',
  detected_host   TEXT NOT NULL DEFAULT '',  -- IP address of a gateway's default endpoint
  limit_resets_at BIGINT NOT NULL DEFAULT 0, -- of the rate limit on changes to those two
  report          TEXT NOT NULL DEFAULT '',  -- JSON; empty if it is out of date
  peer_status     TEXT NOT NULL DEFAULT ''   -- JSON object, by node ID
);
CREATE UNIQUE INDEX node_mesh_address_idx ON node_mesh (address) WHERE address <> '';
CREATE UNIQUE INDEX node_mesh_public_key_idx ON node_mesh (public_key) WHERE public_key <> '';
CREATE INDEX node_mesh_gateway_idx ON node_mesh (node_id) WHERE gateway;

-- The nodes whose routes each gateway serves, derived from its settings and the
-- nodes' labels. Both are active, have the mesh enabled and are distinct.
CREATE TABLE gateway_nodes (
  gateway_id TEXT NOT NULL REFERENCES nodes (id) ON DELETE CASCADE,
  node_id    TEXT NOT NULL REFERENCES nodes (id) ON DELETE CASCADE,
  PRIMARY KEY (gateway_id, node_id)
);
CREATE INDEX gateway_nodes_node_idx ON gateway_nodes (node_id);

-- Digest of the node's routes as of the last time its gateways were notified.
ALTER TABLE nodes ADD COLUMN mesh_routes_digest TEXT NOT NULL DEFAULT '';
-- The deployment had ended, and the node had no other of the app, when the node
-- reported it again.
ALTER TABLE deployments ADD COLUMN revived BOOLEAN NOT NULL DEFAULT FALSE;
-- The revision in which the app's routes last changed, which may have been pruned.
-- Empty for a revision without routes.
ALTER TABLE revisions ADD COLUMN routes_revision_id TEXT NOT NULL DEFAULT '';
UPDATE revisions SET routes_revision_id = id WHERE routes_digest <> '';
