-- Lets a batch handle a result without counting or sorting its nodes, and carry
-- out an operation on an app.

-- The name of the app for an app operation, and its order among those running.
ALTER TABLE batches ADD COLUMN app TEXT NOT NULL DEFAULT '';
ALTER TABLE batches ADD COLUMN seq BIGINT NOT NULL DEFAULT 0;
-- Commands that are queued, delivered or acked.
ALTER TABLE batches ADD COLUMN unfinished BIGINT NOT NULL DEFAULT 0;
-- Failures since the batch was created or last resumed.
ALTER TABLE batches ADD COLUMN failures BIGINT NOT NULL DEFAULT 0;
-- Whether the batch came from a backup and has not been resumed since.
ALTER TABLE batches ADD COLUMN restored BOOLEAN NOT NULL DEFAULT FALSE;

UPDATE batches SET
  unfinished = (SELECT COUNT(*) FROM batch_nodes
    WHERE batch_id = batches.id AND state IN ('queued', 'delivered', 'acked')),
  failures = (SELECT COUNT(*) FROM batch_nodes
    WHERE batch_id = batches.id
      AND state NOT IN ('', 'queued', 'delivered', 'acked', 'succeeded', 'superseded', 'canceled')
    ) - ignored_failures;
ALTER TABLE batches DROP COLUMN ignored_failures;
CREATE INDEX batches_canceled_idx ON batches (id) WHERE state = 'canceled' AND unfinished > 0;

-- Copies from the nodes table, which determine who gets a command next.
ALTER TABLE batch_nodes ADD COLUMN online BOOLEAN NOT NULL DEFAULT FALSE;
ALTER TABLE batch_nodes ADD COLUMN node_name TEXT NOT NULL DEFAULT '';
-- JSON, or '' if the node gets the payload of the batch.
ALTER TABLE batch_nodes ADD COLUMN payload TEXT NOT NULL DEFAULT '';
ALTER TABLE batch_nodes ADD COLUMN command_id TEXT NOT NULL DEFAULT '';

UPDATE batch_nodes SET
  online = (SELECT online FROM nodes WHERE id = batch_nodes.node_id),
  node_name = (SELECT name FROM nodes WHERE id = batch_nodes.node_id),
  command_id = COALESCE((SELECT id FROM commands
    WHERE node_id = batch_nodes.node_id AND batch_id = batch_nodes.batch_id), '')
WHERE state IN ('', 'queued', 'delivered', 'acked');
CREATE INDEX batch_nodes_state_idx ON batch_nodes (batch_id, state, online DESC, node_name);
