-- Multi-service apps, with revisions and volumes.

-- Single-container apps cannot be converted, and upgraded agents would not
-- manage their instances. The name of this constraint is the error message.
CREATE TABLE upgrade_check (
  apps BIGINT NOT NULL,
  CONSTRAINT "remove all apps and orphans with the previous version first" CHECK (apps = 0)
);
INSERT INTO upgrade_check SELECT (SELECT COUNT(*) FROM apps) + (SELECT COUNT(*) FROM orphans);
DROP TABLE upgrade_check;

-- apps.spec is now redacted. The complete spec is in the vault. undeployed is
-- set if the spec has changed since the latest revision.
ALTER TABLE apps DROP COLUMN file_id;
ALTER TABLE apps ADD COLUMN host_access BOOLEAN NOT NULL DEFAULT FALSE;
ALTER TABLE apps ADD COLUMN undeployed BOOLEAN NOT NULL DEFAULT FALSE;

-- An immutable snapshot of an app. Its complete spec is in the vault.
CREATE TABLE revisions (
  id                TEXT PRIMARY KEY,
  app_id            TEXT NOT NULL REFERENCES apps (id),
  number            BIGINT NOT NULL,
  spec              TEXT NOT NULL,    -- JSON, redacted
  sha256            TEXT NOT NULL,    -- of the salted, complete spec
  host_access       BOOLEAN NOT NULL,
  digests           TEXT NOT NULL,    -- JSON, image digest by service
  secrets           TEXT NOT NULL,    -- JSON, version by secret set
  file_conflicts    TEXT NOT NULL,
  images_from       TEXT NOT NULL,    -- ID of the revision whose images each node reuses
  restored_revision BIGINT NOT NULL,
  succeeded         BOOLEAN NOT NULL, -- on at least one node
  created_by        TEXT NOT NULL,
  created_at        BIGINT NOT NULL,
  UNIQUE (app_id, number)
);

-- The uploads that each stored spec refers to. After a restore, an adopted spec
-- can refer to a file that no longer exists.
CREATE TABLE spec_files (
  owner_id TEXT NOT NULL, -- app or revision ID
  file_id  TEXT NOT NULL,
  app      TEXT NOT NULL, -- app name
  PRIMARY KEY (owner_id, file_id)
);

CREATE INDEX spec_files_file_id_idx ON spec_files (file_id);

-- Deployments outlive their revisions as history. deployment.Row describes the
-- new columns.
DROP INDEX deployments_active_idx;
DROP INDEX deployments_file_id_idx;
ALTER TABLE deployments DROP COLUMN spec;
ALTER TABLE deployments DROP COLUMN file_id;
ALTER TABLE deployments DROP COLUMN instance;
ALTER TABLE deployments ADD COLUMN revision_id TEXT NOT NULL DEFAULT '';
ALTER TABLE deployments ADD COLUMN seq BIGINT NOT NULL DEFAULT 0;
ALTER TABLE deployments ADD COLUMN host_access BOOLEAN NOT NULL DEFAULT FALSE;
ALTER TABLE deployments ADD COLUMN started BOOLEAN NOT NULL DEFAULT FALSE;
ALTER TABLE deployments ADD COLUMN ready BIGINT NOT NULL DEFAULT 0;
ALTER TABLE deployments ADD COLUMN desired BIGINT NOT NULL DEFAULT 0;
ALTER TABLE deployments ADD COLUMN services TEXT NOT NULL DEFAULT '';
ALTER TABLE deployments ADD COLUMN instances TEXT NOT NULL DEFAULT '';
ALTER TABLE deployments ADD COLUMN images TEXT NOT NULL DEFAULT '';
ALTER TABLE deployments ADD COLUMN warnings TEXT NOT NULL DEFAULT '';

CREATE INDEX deployments_active_idx ON deployments (app, node_id)
  WHERE state IN ('waiting', 'starting', 'running', 'degraded', 'stopped', 'unknown');
CREATE INDEX deployments_revision_id_idx ON deployments (revision_id, node_id);
-- A node runs at most one revision of an app.
CREATE UNIQUE INDEX deployments_live_idx ON deployments (node_id, app)
  WHERE state IN ('running', 'degraded', 'stopped');

-- An orphan is an app on a node that matches no known deployment. Only spec and
-- host_access are always trustworthy, because they come from recovery_data.
DROP TABLE orphans;
CREATE TABLE orphans (
  id            TEXT PRIMARY KEY,              -- deployment ID
  node_id       TEXT NOT NULL REFERENCES nodes (id),
  app_id        TEXT NOT NULL,
  app           TEXT NOT NULL,
  revision      BIGINT NOT NULL,
  spec          TEXT NOT NULL DEFAULT '',      -- JSON, redacted, '' if unknown
  host_access   BOOLEAN NOT NULL DEFAULT TRUE, -- assumed if the spec is unknown
  recovery_data TEXT NOT NULL DEFAULT '',      -- JSON string, encrypted by the server
  state         TEXT NOT NULL,
  message       TEXT NOT NULL DEFAULT '',
  instances     TEXT NOT NULL DEFAULT '',      -- JSON
  images        TEXT NOT NULL DEFAULT '',      -- JSON
  found_at      BIGINT NOT NULL
);

CREATE INDEX orphans_node_id_idx ON orphans (node_id);

-- Persistent app data, as reported by each node.
CREATE TABLE volumes (
  id          TEXT PRIMARY KEY,
  node_id     TEXT NOT NULL REFERENCES nodes (id),
  app         TEXT NOT NULL,    -- app name
  volume_key  TEXT NOT NULL,
  location    TEXT NOT NULL,
  size_bytes  BIGINT,
  in_use      BOOLEAN NOT NULL,
  host_access BOOLEAN NOT NULL, -- of the app when it last ran on the node
  reported_at BIGINT NOT NULL,
  UNIQUE (node_id, app, volume_key)
);

CREATE INDEX volumes_app_idx ON volumes (app);

DELETE FROM log_leases;
ALTER TABLE log_leases ADD COLUMN app TEXT NOT NULL DEFAULT '';
ALTER TABLE log_leases ADD COLUMN services TEXT NOT NULL DEFAULT '';
