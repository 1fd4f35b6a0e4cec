-- Files on their way between operators and nodes, and off-node backup copies.
-- The content is in the data directory or in backup storage, and the key is in
-- the vault. A row outlives the node that uploaded it.
CREATE TABLE transfers (
  id                TEXT PRIMARY KEY,
  purpose           TEXT NOT NULL,
  uploader          TEXT NOT NULL,    -- node ID; empty for an operator
  content_id        TEXT NOT NULL,    -- id, or that of the copy that is exported
  file_name         TEXT NOT NULL,
  want_size_bytes   BIGINT NOT NULL,
  want_sha256       TEXT NOT NULL,
  expires_at        BIGINT NOT NULL,  -- 0 for a retained copy

  size_bytes        BIGINT NOT NULL,
  sha256            TEXT NOT NULL,    -- set once the upload is complete
  ciphertext_sha256 TEXT NOT NULL,
  hash_state        TEXT NOT NULL,    -- JSON; lets hashing continue with the next chunk

  metadata          TEXT NOT NULL,    -- base64, for the manifest of a retained copy
  in_storage        BOOLEAN NOT NULL,
  storage_error     TEXT NOT NULL,
  retry_at          BIGINT NOT NULL,
  downloaded_by     TEXT NOT NULL,    -- operator token of the last audited download
  deleted           BOOLEAN NOT NULL  -- the content has yet to be removed
);
CREATE INDEX transfers_content_id_idx ON transfers (content_id);

-- Nodes that may download a transfer.
CREATE TABLE transfer_grants (
  transfer_id TEXT NOT NULL REFERENCES transfers (id) ON DELETE CASCADE,
  node_id     TEXT NOT NULL,
  expires_at  BIGINT NOT NULL,
  PRIMARY KEY (transfer_id, node_id)
);
