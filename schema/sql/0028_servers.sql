-- The server processes that share a PostgreSQL database. The table stays empty on
-- SQLite. Unlike elsewhere, times come from the database's clock, so that they can
-- be compared between servers.
CREATE TABLE servers (
  id                      TEXT PRIMARY KEY,
  name                    TEXT NOT NULL,
  version                 TEXT NOT NULL,
  schema_version          BIGINT NOT NULL, -- number of migrations in the binary
  settings                TEXT NOT NULL,   -- JSON object of the values that should match
  state                   TEXT NOT NULL,
  notifications_connected BOOLEAN NOT NULL,
  clock_offset_ms         BIGINT NOT NULL, -- the server's clock minus the database's
  application_name        TEXT NOT NULL,   -- of the server's PostgreSQL sessions
  session_pid             BIGINT NOT NULL, -- of the session that may hold the leader lock
  latest_leader           BOOLEAN NOT NULL DEFAULT FALSE, -- for detecting a change of leader
  started_at              BIGINT NOT NULL,
  seen_at                 BIGINT NOT NULL
);
