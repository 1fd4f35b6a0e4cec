-- The HTTP traffic of an app in one minute or hour, summed across its hosts and
-- nodes. A sample is divided among the minutes that it covers, so values are
-- stored in thousandths.
CREATE TABLE app_traffic (
  app           TEXT NOT NULL, -- name
  resolution_s  BIGINT NOT NULL,
  start_at      BIGINT NOT NULL,
  requests      BIGINT NOT NULL,
  client_errors BIGINT NOT NULL,
  server_errors BIGINT NOT NULL,
  slow_requests BIGINT NOT NULL,
  duration_ms   BIGINT NOT NULL,
  PRIMARY KEY (app, resolution_s, start_at)
);
CREATE INDEX app_traffic_start_at_idx ON app_traffic (resolution_s, start_at);
