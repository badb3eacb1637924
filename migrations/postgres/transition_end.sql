-- Drops the trigger that has decoded the stored rows. Tables that version 0.1 has upgraded can have further objects, for the programs
-- of table formats 2 and 6. Those are dropped too.

DROP FUNCTION IF EXISTS "public"."outbox_decode", "public"."outbox_gate" CASCADE;
DROP INDEX IF EXISTS "public"."outbox_old_dedup";

ALTER TABLE "public"."outbox" DROP COLUMN IF EXISTS "token";

DELETE FROM "public"."outbox_settings" WHERE "name" = 'transition';
