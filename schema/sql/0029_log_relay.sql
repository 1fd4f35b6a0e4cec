-- Live app logs between the servers that share a PostgreSQL database. A server
-- that uses SQLite leaves these tables and columns empty.

-- A server process that has log readers. Its leases end when this row expires.
CREATE TABLE log_owners (
  id         TEXT PRIMARY KEY, -- X25519 public key in hex; the private key is never stored
  expires_at BIGINT NOT NULL
);

ALTER TABLE log_leases ADD COLUMN owner TEXT NOT NULL DEFAULT '';
ALTER TABLE log_leases ADD COLUMN state TEXT NOT NULL DEFAULT ''; -- JSON, the lease as agents see it
CREATE INDEX log_leases_by_node ON log_leases (node_id);

-- Lines that an agent has posted and the lease's owner has yet to read.
CREATE TABLE log_batches (
  lease_id TEXT NOT NULL,
  seq      BIGINT NOT NULL,
  owner    TEXT NOT NULL,
  sealed   BYTEA NOT NULL, -- encrypted to the owner
  PRIMARY KEY (lease_id, seq)
);
