-- A release is a version of the agent. It has at least one binary.
CREATE TABLE releases (
  id         TEXT PRIMARY KEY,
  version    TEXT NOT NULL UNIQUE,
  created_at BIGINT NOT NULL
);

-- The content of a binary is in blob storage.
CREATE TABLE release_binaries (
  release_id TEXT NOT NULL REFERENCES releases (id) ON DELETE CASCADE,
  os         TEXT NOT NULL,
  arch       TEXT NOT NULL,
  sha256     TEXT NOT NULL,
  size_bytes BIGINT NOT NULL,
  bundled    BOOLEAN NOT NULL, -- installed with a server and never uploaded
  PRIMARY KEY (release_id, os, arch)
);

-- The scripts that install commands download. A script keeps its binaries in blob
-- storage until it expires, even if their release is deleted.
CREATE TABLE install_scripts (
  sha256     TEXT PRIMARY KEY,
  content    TEXT NOT NULL,
  binaries   TEXT NOT NULL,  -- JSON array
  expires_at BIGINT NOT NULL -- when the last join token that uses it expires
);
