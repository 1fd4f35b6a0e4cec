ALTER TABLE nodes ADD COLUMN ingress BOOLEAN NOT NULL DEFAULT FALSE;
ALTER TABLE nodes ADD COLUMN routes_cursor BIGINT NOT NULL DEFAULT 0;
-- Empty for a revision without routes.
ALTER TABLE revisions ADD COLUMN routes_digest TEXT NOT NULL DEFAULT '';

-- The settings of a node's proxy, and what its agent last reported.
CREATE TABLE node_ingress (
  node_id                TEXT PRIMARY KEY REFERENCES nodes (id) ON DELETE CASCADE,
  settings               TEXT NOT NULL DEFAULT '', -- JSON
  routes_digest          TEXT NOT NULL DEFAULT '', -- of the routes that routes_cursor stands for
  reported_settings      TEXT NOT NULL DEFAULT '', -- JSON; empty if the report is out of date
  report                 TEXT NOT NULL DEFAULT '', -- JSON, without the settings

  -- Derived from the report, for alerts.
  ready                  BOOLEAN NOT NULL DEFAULT FALSE,
  certificate_alert_at   BIGINT NOT NULL DEFAULT 0,
  certificate_alert_host TEXT NOT NULL DEFAULT ''
);

-- An index of the routes in revisions.spec.
CREATE TABLE revision_hosts (
  revision_id TEXT NOT NULL REFERENCES revisions (id) ON DELETE CASCADE,
  host        TEXT NOT NULL,
  certificate TEXT NOT NULL, -- name of an uploaded certificate, if any
  PRIMARY KEY (revision_id, host)
);
CREATE INDEX revision_hosts_host_idx ON revision_hosts (host);
CREATE INDEX revision_hosts_certificate_idx ON revision_hosts (certificate);

-- Uploaded TLS certificates. The chain and the private key are in the vault.
CREATE TABLE certificates (
  name       TEXT PRIMARY KEY,
  hosts      TEXT NOT NULL,   -- JSON array
  issuer     TEXT NOT NULL,
  size_bytes BIGINT NOT NULL, -- of the value in the vault
  expires_at BIGINT NOT NULL,
  updated_at BIGINT NOT NULL
);
