-- Drops the trigger that has decoded the stored rows. Tables that version 0.1 has upgraded can have further objects, for the programs
-- of table formats 2 and 6. Those are dropped too.

DROP TRIGGER IF EXISTS "main"."outbox_rescheduled";
DROP TRIGGER IF EXISTS "main"."outbox_decode_new";
DROP TRIGGER IF EXISTS "main"."outbox_decode";
DROP VIEW IF EXISTS "main"."outbox_old_expiries";
DROP VIEW IF EXISTS "main"."outbox_old_headers";
DROP VIEW IF EXISTS "main"."outbox_old_topics";
DROP INDEX IF EXISTS "main"."outbox_dedup";

DELETE FROM "main"."outbox_settings" WHERE "name" = 'transition';
