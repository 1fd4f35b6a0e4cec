-- The node status that servers on PostgreSQL exchange. Each row is a batch that
-- one server process appended. Rows are deleted after about a minute.
CREATE TABLE node_status_log (
  writer     TEXT NOT NULL,   -- random ID of the process
  seq        BIGINT NOT NULL, -- increases with each of its batches
  created_at BIGINT NOT NULL,
  data       TEXT NOT NULL,   -- JSON
  PRIMARY KEY (writer, seq)
);

-- The recent writes to app_traffic on PostgreSQL, so that a write whose commit
-- response was lost is not added twice.
CREATE TABLE app_traffic_batches (
  id         TEXT PRIMARY KEY,
  created_at BIGINT NOT NULL
);
