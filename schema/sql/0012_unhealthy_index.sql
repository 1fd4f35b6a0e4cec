-- The app_unhealthy alert also covers deployments whose state is unknown.
DROP INDEX deployments_degraded_idx;
CREATE INDEX deployments_unhealthy_idx ON deployments (node_id) WHERE state IN ('degraded', 'unknown');
