-- Ends the transition. Run it once no program of format 2 or 6 publishes any more: nothing decodes their rows afterwards.

DO $$
BEGIN
    IF NOT EXISTS (SELECT FROM "public"."outbox_settings" WHERE "name" = 'transition') THEN
        RETURN;
    END IF;
    IF NOT EXISTS (SELECT FROM "public"."outbox_history" WHERE "version" = 9) THEN
        RAISE 'the transition cannot end before migration 9 has decoded the stored rows';
    END IF;
    IF EXISTS (SELECT FROM "public"."outbox_relays"
        WHERE coalesce("knows", 0) < 8 AND "seen_at" > clock_timestamp() - interval '30 seconds')
    THEN
        RAISE 'the transition cannot end while a relay of an older table format is running';
    END IF;
END
$$;

DROP FUNCTION IF EXISTS "public"."outbox_decode", "public"."outbox_gate" CASCADE;
DROP INDEX IF EXISTS "public"."outbox_old_dedup";

-- Every claim of an earlier format uses this column, so it keeps failing.
ALTER TABLE "public"."outbox" DROP COLUMN IF EXISTS "token";

DELETE FROM "public"."outbox_settings" WHERE "name" = 'transition';
