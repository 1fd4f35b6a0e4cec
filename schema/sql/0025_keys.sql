-- The keys that encrypt the vault. There are several only during a rekey.
CREATE TABLE vault_keys (
  id            TEXT PRIMARY KEY, -- matches vault.key_id
  secret_key_id TEXT NOT NULL,    -- the key in the secret key file that encrypts this one
  sealed        BYTEA NOT NULL
);

-- The version of the CA and signing keys, which are in the vault. It has one row.
CREATE TABLE cluster_keys (
  id         BIGINT PRIMARY KEY,
  generation BIGINT NOT NULL
);
