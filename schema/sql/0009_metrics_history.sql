-- A chunk holds all series of one node for one period: an hour of samples or a
-- day of hourly averages. node_id has no foreign key, so that buffered samples of
-- a deleted node cannot fail the write for other nodes.
CREATE TABLE metric_chunks (
  node_id      TEXT NOT NULL,
  resolution_s BIGINT NOT NULL,
  start_at     BIGINT NOT NULL,
  interval_s   BIGINT NOT NULL, -- the node's longest sampling interval in the period
  data         BYTEA NOT NULL,  -- see server/internal/history/chunk.go
  PRIMARY KEY (node_id, resolution_s, start_at)
);
CREATE INDEX metric_chunks_start_at_idx ON metric_chunks (resolution_s, start_at);

-- These indexes let lists read one page instead of the whole table.
CREATE INDEX nodes_list_idx ON nodes ((name || ' ' || id)) WHERE NOT deleted;
CREATE INDEX events_app_idx ON events (app, id) WHERE app <> '';
CREATE INDEX deployments_list_idx ON deployments (app, id) WHERE id <> '';
DROP INDEX volumes_app_idx;
CREATE INDEX volumes_app_idx ON volumes (app, id);
