-- Overrides of the built-in alert rules. NULL selects the default.
CREATE TABLE alert_rules (
  kind              TEXT PRIMARY KEY,
  enabled           BOOLEAN,
  delay_s           BIGINT,
  threshold_percent BIGINT
);

CREATE TABLE alerts (
  id          TEXT PRIMARY KEY,
  kind        TEXT NOT NULL,
  app         TEXT NOT NULL DEFAULT '',
  summary     TEXT NOT NULL DEFAULT '',
  remedy      TEXT NOT NULL DEFAULT '',
  node_count  BIGINT NOT NULL DEFAULT 0,
  nodes       TEXT NOT NULL DEFAULT '', -- JSON, the first few names
  started_at  BIGINT NOT NULL,
  fired_at    BIGINT NOT NULL,
  resolved_at BIGINT NOT NULL DEFAULT 0,
  resolution  TEXT NOT NULL DEFAULT '',
  members     TEXT NOT NULL DEFAULT ''  -- JSON, everything affected; cleared when resolved
);
CREATE INDEX alerts_resolved_at_idx ON alerts (resolved_at, id);

-- A channel's URL is in the vault.
CREATE TABLE alert_channels (
  name            TEXT PRIMARY KEY,
  service         TEXT NOT NULL,
  version         TEXT NOT NULL,             -- changes whenever the URL is set
  last_seq        BIGINT NOT NULL DEFAULT 0, -- of the newest notification
  dropped         BIGINT NOT NULL DEFAULT 0,
  failures        BIGINT NOT NULL DEFAULT 0, -- consecutive failed deliveries
  next_attempt_at BIGINT NOT NULL DEFAULT 0, -- end of the backoff, or of a sender's lease
  last_success_at BIGINT NOT NULL DEFAULT 0,
  last_error      TEXT NOT NULL DEFAULT '',
  last_error_at   BIGINT NOT NULL DEFAULT 0,
  updated_at      BIGINT NOT NULL
);

-- The outbox: notifications that have not been delivered yet.
CREATE TABLE notifications (
  channel    TEXT NOT NULL REFERENCES alert_channels (name),
  seq        BIGINT NOT NULL,
  message    TEXT NOT NULL, -- JSON
  created_at BIGINT NOT NULL,
  PRIMARY KEY (channel, seq)
);

CREATE INDEX deployments_degraded_idx ON deployments (node_id) WHERE state = 'degraded';
