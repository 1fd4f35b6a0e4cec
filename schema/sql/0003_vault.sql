-- Every encrypted value in the database. The keys are stored outside it.
CREATE TABLE vault (
  id     TEXT PRIMARY KEY, -- slash-separated path, chosen by the value's owner
  key_id TEXT NOT NULL,
  sealed BYTEA NOT NULL    -- ciphertext, bound to id
);

CREATE INDEX vault_key_id_idx ON vault (key_id);

INSERT INTO vault (id, key_id, sealed)
  SELECT secret_id || '/' || name || '/' || CAST(version AS TEXT), key_id, sealed
  FROM secret_values;

ALTER TABLE secret_values DROP COLUMN key_id;
ALTER TABLE secret_values DROP COLUMN sealed;

-- JSON array of the apps that may use the set. If it is empty, any app may.
ALTER TABLE secrets ADD COLUMN allowed_apps TEXT NOT NULL DEFAULT '';

-- A pin retains one version of a secret set for its owner, such as a revision.
CREATE TABLE secret_pins (
  owner     TEXT NOT NULL,
  secret_id TEXT NOT NULL REFERENCES secrets (id) ON DELETE CASCADE,
  version   BIGINT NOT NULL,
  PRIMARY KEY (owner, secret_id, version)
);

CREATE INDEX secret_pins_secret_id_idx ON secret_pins (secret_id, version);

-- Values that were changed or unset, but belong to a pinned version.
CREATE TABLE secret_retained_values (
  secret_id     TEXT NOT NULL REFERENCES secrets (id) ON DELETE CASCADE,
  name          TEXT NOT NULL,
  version       BIGINT NOT NULL, -- first set version that has the value
  last_version  BIGINT NOT NULL, -- last set version that has the value
  encoded_bytes BIGINT NOT NULL,
  PRIMARY KEY (secret_id, name, version)
);

-- The last version of each deleted set. A new set with the same name continues
-- from there, so that a name and version never refer to different values.
CREATE TABLE secret_tombstones (
  name    TEXT PRIMARY KEY,
  version BIGINT NOT NULL
);

-- The secret sets that were sent to nodes with deploy commands.
CREATE TABLE secret_deliveries (
  secret_id  TEXT NOT NULL REFERENCES secrets (id) ON DELETE CASCADE,
  node_id    TEXT NOT NULL REFERENCES nodes (id),
  command_id TEXT NOT NULL,
  version    BIGINT NOT NULL,
  app        TEXT NOT NULL, -- app name
  at         BIGINT NOT NULL,
  PRIMARY KEY (secret_id, command_id, version)
);

CREATE INDEX secret_deliveries_node_id_idx ON secret_deliveries (node_id);

-- The key of an encrypted file is in the vault. fingerprint is a keyed hash of
-- its plaintext, for deduplication. It is cleared if the file is found corrupt.
ALTER TABLE files ADD COLUMN encrypted BOOLEAN NOT NULL DEFAULT FALSE;
ALTER TABLE files ADD COLUMN fingerprint TEXT NOT NULL DEFAULT '';

CREATE UNIQUE INDEX files_fingerprint_idx ON files (fingerprint) WHERE fingerprint <> '';

-- The app-limited operator tokens that have uploaded each file.
CREATE TABLE file_uploaders (
  file_id  TEXT NOT NULL REFERENCES files (id) ON DELETE CASCADE,
  token_id TEXT NOT NULL,
  PRIMARY KEY (file_id, token_id)
);

-- Credentials for image registries. The passwords are in the vault.
CREATE TABLE registry_logins (
  host       TEXT PRIMARY KEY,
  username   TEXT NOT NULL,
  verified   BOOLEAN NOT NULL,
  updated_at BIGINT NOT NULL
);
