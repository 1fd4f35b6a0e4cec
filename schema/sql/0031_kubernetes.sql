-- Older servers would schedule apps on clusters, so this migration is not compatible.
ALTER TABLE join_tokens ADD COLUMN kind TEXT NOT NULL DEFAULT 'machine';
ALTER TABLE nodes ADD COLUMN kind TEXT NOT NULL DEFAULT 'machine';
ALTER TABLE nodes ADD COLUMN kubernetes TEXT NOT NULL DEFAULT ''; -- JSON, from the last hello
