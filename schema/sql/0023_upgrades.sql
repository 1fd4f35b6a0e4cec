-- Agent upgrades.

ALTER TABLE rollouts ADD COLUMN kind TEXT NOT NULL DEFAULT 'app';
CREATE INDEX rollouts_kind_idx ON rollouts (kind, id);
