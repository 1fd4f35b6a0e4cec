-- Images in the built-in registry that garbage collection must keep. The images
-- and their tags are stored in the data directory.
CREATE TABLE registry_references (
  owner      TEXT NOT NULL, -- identifies a revision or build
  repository TEXT NOT NULL,
  digest     TEXT NOT NULL,
  app        TEXT NOT NULL, -- name of the owner's app
  label      TEXT NOT NULL, -- describes the owner to operators
  PRIMARY KEY (owner, repository, digest)
);
