-- Nonces of the signed requests that were accepted in the last few minutes. Only
-- servers on PostgreSQL store them, so that each rejects what another accepted.
CREATE TABLE request_nonces (
  digest     BYTEA PRIMARY KEY, -- truncated SHA-256 of the node ID and the nonce
  expires_at BIGINT NOT NULL
);
