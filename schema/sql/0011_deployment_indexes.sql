-- Indexes that let a deploy check an app without reading all its deployments, and
-- clearer names for three columns.

CREATE INDEX deployments_in_use_idx ON deployments (revision_id, app)
  WHERE state IN ('waiting', 'starting', 'running', 'degraded', 'stopped', 'unknown');
CREATE INDEX deployments_host_access_idx ON deployments (app_id, state) WHERE host_access;
CREATE INDEX deployments_adopted_idx ON deployments (app_id, created_at) WHERE command_id = '';

ALTER TABLE rollouts RENAME COLUMN checked TO last_verified_batch;
ALTER TABLE rollouts RENAME COLUMN proven TO canary_passed;
ALTER TABLE apps RENAME COLUMN placement_gap TO placement_drift;
