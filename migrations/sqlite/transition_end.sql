-- Ends the transition. Run this once no publisher of table format 2 or 6 is left: from here on, nothing decodes what they write.

-- Fails unless migration 9 has run, which needs the decoder.
SELECT 1 FROM "main"."outbox_status" LIMIT 0;

DROP TRIGGER IF EXISTS "main"."outbox_rescheduled";
DROP TRIGGER IF EXISTS "main"."outbox_decode_new";
DROP TRIGGER IF EXISTS "main"."outbox_decode";
DROP VIEW IF EXISTS "main"."outbox_old_expiries";
DROP VIEW IF EXISTS "main"."outbox_old_headers";
DROP VIEW IF EXISTS "main"."outbox_old_topics";
DROP INDEX IF EXISTS "main"."outbox_dedup";

DELETE FROM "main"."outbox_settings" WHERE "name" = 'transition';
