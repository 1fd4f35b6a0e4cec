-- The images that were built or mirrored for a revision.

-- JSON by service: the image in the built-in registry, and its platforms.
ALTER TABLE revisions ADD COLUMN images TEXT NOT NULL DEFAULT 'null';
ALTER TABLE revisions ADD COLUMN platforms TEXT NOT NULL DEFAULT 'null';
ALTER TABLE revisions ADD COLUMN build_id TEXT NOT NULL DEFAULT '';
ALTER TABLE revisions ADD COLUMN commits TEXT NOT NULL DEFAULT 'null'; -- JSON

-- ID of the only node that may run the images, because it built them without
-- being enabled as a builder.
ALTER TABLE revisions ADD COLUMN built_on TEXT NOT NULL DEFAULT '';

-- Whether an admin chose the repository that the app's spec is loaded from.
ALTER TABLE apps ADD COLUMN source_by_admin BOOLEAN NOT NULL DEFAULT FALSE;
