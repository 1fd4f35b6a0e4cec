-- Git credentials and webhooks.

-- The password or private key is in the vault under git/URL.
CREATE TABLE git_credentials (
  url        TEXT PRIMARY KEY, -- normalized; a prefix of repository URLs
  username   TEXT NOT NULL,
  public_key TEXT NOT NULL,    -- SSH only
  host_keys  TEXT NOT NULL,    -- SSH only; authorized_keys format
  apps       TEXT NOT NULL,    -- JSON array of app names; null means all
  updated_at BIGINT NOT NULL
);

-- The secret is in the vault under webhook/APP_ID.
CREATE TABLE webhooks (
  id              TEXT PRIMARY KEY,
  app_id          TEXT NOT NULL UNIQUE REFERENCES apps (id) ON DELETE CASCADE,
  approved_source TEXT NOT NULL,               -- keyed hash of the source that may have host access
  created_by      TEXT NOT NULL,
  updated_at      BIGINT NOT NULL,
  last_delivery   TEXT NOT NULL DEFAULT 'null' -- JSON
);

-- The latest pushes that started a build, to recognize replays.
CREATE TABLE webhook_deliveries (
  webhook_id  TEXT NOT NULL REFERENCES webhooks (id) ON DELETE CASCADE,
  sha256      TEXT NOT NULL, -- of the authenticated parts of the request
  received_at BIGINT NOT NULL,
  PRIMARY KEY (webhook_id, sha256)
);
