-- The W3C Trace Context of the request that started an operation, as JSON. Commands
-- that are queued for the operation later continue that trace.
ALTER TABLE operations ADD COLUMN trace TEXT NOT NULL DEFAULT '';

CREATE INDEX operations_backup_id_idx ON operations (backup_id);
