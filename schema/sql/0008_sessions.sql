-- Console sign-ins. A session copies the name and permissions of its operator
-- token, which never change, and expires no later than the token.
CREATE TABLE sessions (
  id         TEXT PRIMARY KEY,
  hash       TEXT NOT NULL UNIQUE, -- hex SHA-256 of the cookie value
  actor_id   TEXT NOT NULL,        -- operator token ID or OpenID Connect user ID
  name       TEXT NOT NULL,
  scope      TEXT NOT NULL,
  apps       TEXT NOT NULL,        -- JSON list, or '' for no limit
  method     TEXT NOT NULL,
  policy     TEXT NOT NULL,        -- digest of the OpenID Connect settings, or ''
  address    TEXT NOT NULL,
  user_agent TEXT NOT NULL,
  created_at BIGINT NOT NULL,
  expires_at BIGINT NOT NULL
);

CREATE INDEX sessions_actor_idx ON sessions (actor_id, id);

-- Unused sign-in links.
CREATE TABLE sign_in_links (
  id         TEXT PRIMARY KEY,
  hash       TEXT NOT NULL UNIQUE, -- hex SHA-256 of the code
  token_id   TEXT NOT NULL,
  expires_at BIGINT NOT NULL
);

CREATE INDEX sign_in_links_token_idx ON sign_in_links (token_id, id);
