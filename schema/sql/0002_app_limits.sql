-- JSON list of the app names that a token is limited to, or '' for no limit.
ALTER TABLE operator_tokens ADD COLUMN apps TEXT NOT NULL DEFAULT '';

-- JSON list of the capabilities that a command needs. It is stored because the
-- signed document must not change between deliveries, even across an upgrade.
ALTER TABLE commands ADD COLUMN requires TEXT NOT NULL DEFAULT '';

-- Commands and events record the name of their app, because they outlive it.
ALTER TABLE commands ADD COLUMN app TEXT NOT NULL DEFAULT '';
ALTER TABLE events ADD COLUMN app TEXT NOT NULL DEFAULT '';

UPDATE commands SET app = (SELECT name FROM apps WHERE apps.id = commands.app_id)
WHERE app_id IN (SELECT id FROM apps);
UPDATE events SET app = (SELECT name FROM apps WHERE apps.id = events.app_id)
WHERE app_id IN (SELECT id FROM apps);
