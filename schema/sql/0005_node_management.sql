ALTER TABLE nodes ADD COLUMN availability TEXT NOT NULL DEFAULT 'schedulable';

-- A deleted node is hidden from operators. Its row remains until it is purged,
-- so that its agent can still learn that it was revoked.
ALTER TABLE nodes ADD COLUMN deleted BOOLEAN NOT NULL DEFAULT FALSE;

-- Unlike nodes_name_idx, this also covers nodes that were revoked or have left.
CREATE INDEX nodes_name_lookup_idx ON nodes (name);
