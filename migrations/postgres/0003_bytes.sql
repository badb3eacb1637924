-- Topics and dedup keys are compared by their bytes, whatever the database's collation is. That of a C library may
-- change with an update: an index made before it then hides rows, and lets keys in twice.
--
-- On a table with many rows, run the statements marked by > first, each by itself and outside of a transaction.
-- `outbox::migrate` does so. Publishers go on meanwhile, and this script finds the indexes. Without them it makes them
-- itself, for as long as publishers wait. An index whose making was cut off stays as invalid: drop it, and make it again.
--
--> UPDATE "public"."outbox" SET "dedup_key" = NULL WHERE "id" IN (SELECT "id" FROM (SELECT "id", row_number() OVER (PARTITION BY "topic" COLLATE "C", "dedup_key" COLLATE "C" ORDER BY "created_at", "id") AS "n" FROM "public"."outbox" WHERE "dedup_key" IS NOT NULL) AS "keyed" WHERE "n" > 1);
--> CREATE UNIQUE INDEX CONCURRENTLY IF NOT EXISTS "outbox_dedup_c" ON "public"."outbox" ("topic" COLLATE "C", "dedup_key" COLLATE "C") WHERE "dedup_key" IS NOT NULL;
--> CREATE INDEX CONCURRENTLY IF NOT EXISTS "outbox_claim_c" ON "public"."outbox" ("topic" COLLATE "C", "version", "available_at", "id") WHERE "state" = 'pending' AND "unsettled" = 0;
--> CREATE INDEX CONCURRENTLY IF NOT EXISTS "outbox_lease_c" ON "public"."outbox" ("topic" COLLATE "C", "version", "leased_until") WHERE "unsettled" > 0;
--> CREATE INDEX CONCURRENTLY IF NOT EXISTS "outbox_dead_route_c" ON "public"."outbox" ("topic" COLLATE "C", "version", (coalesce("settled_at", "created_at")), "id") WHERE "state" = 'dead';
--> CREATE INDEX CONCURRENTLY IF NOT EXISTS "outbox_delivered_c" ON "public"."outbox" ("topic" COLLATE "C", "version", (coalesce("settled_at", "created_at")), "id") WHERE "state" = 'delivered';
--
-- The indexes from before serve builds that know less than version 3. Once none of them runs, those marked by < may go;
-- a later `outbox::migrate` drops them. Where an index has no second one that ends in _c, it is the only one: leave it.
--
--< DROP INDEX CONCURRENTLY IF EXISTS "public"."outbox_claim";
--< DROP INDEX CONCURRENTLY IF EXISTS "public"."outbox_lease";
--< DROP INDEX CONCURRENTLY IF EXISTS "public"."outbox_dead_route";
--< DROP INDEX CONCURRENTLY IF EXISTS "public"."outbox_delivered";
--< DROP INDEX CONCURRENTLY IF EXISTS "public"."outbox_dedup";

-- The newest version of the tables that a relay knows. Builds that know less than version 3 leave it out.
ALTER TABLE "public"."outbox_relays" ADD COLUMN "knows" integer;

DO $$
DECLARE
    made CONSTANT regclass[] := ARRAY[to_regclass('"public"."outbox_dedup_c"'), to_regclass('"public"."outbox_claim_c"'),
        to_regclass('"public"."outbox_lease_c"'), to_regclass('"public"."outbox_dead_route_c"'),
        to_regclass('"public"."outbox_delivered_c"')];
BEGIN
    IF EXISTS (SELECT FROM pg_index WHERE indexrelid = ANY(made) AND NOT indisvalid) THEN
        RAISE 'the making of an index of "public"."outbox" was cut off: drop the one that is invalid, and run this again';
    END IF;
    IF array_position(made, NULL) IS NULL THEN
        RETURN;
    END IF;

    -- Tables that nobody has used yet: no program has a plan whose columns would change.
    IF pg_relation_size('"public"."outbox"') = 0 AND pg_relation_size('"public"."outbox_relays"') = 0 THEN
        BEGIN
            ALTER TABLE "public"."outbox"
                ALTER COLUMN "topic" TYPE text COLLATE "C",
                ALTER COLUMN "dedup_key" TYPE text COLLATE "C";
            ALTER TABLE "public"."outbox_paused" ALTER COLUMN "topic" TYPE text COLLATE "C";
            RETURN;
        EXCEPTION WHEN feature_not_supported THEN
            -- Somebody's view has these columns.
        END;
    END IF;

    -- A message whose key was let in twice stays, without the key.
    UPDATE "public"."outbox" SET "dedup_key" = NULL WHERE "id" IN (
        SELECT "id" FROM (
            SELECT "id", row_number() OVER (
                PARTITION BY "topic" COLLATE "C", "dedup_key" COLLATE "C" ORDER BY "created_at", "id") AS "n"
            FROM "public"."outbox" WHERE "dedup_key" IS NOT NULL) AS "keyed"
        WHERE "n" > 1);
    CREATE UNIQUE INDEX IF NOT EXISTS "outbox_dedup_c" ON "public"."outbox" ("topic" COLLATE "C", "dedup_key" COLLATE "C")
        WHERE "dedup_key" IS NOT NULL;
    CREATE INDEX IF NOT EXISTS "outbox_claim_c" ON "public"."outbox"
        ("topic" COLLATE "C", "version", "available_at", "id")
        WHERE "state" = 'pending' AND "unsettled" = 0;
    CREATE INDEX IF NOT EXISTS "outbox_lease_c" ON "public"."outbox" ("topic" COLLATE "C", "version", "leased_until")
        WHERE "unsettled" > 0;
    CREATE INDEX IF NOT EXISTS "outbox_dead_route_c" ON "public"."outbox"
        ("topic" COLLATE "C", "version", (coalesce("settled_at", "created_at")), "id")
        WHERE "state" = 'dead';
    CREATE INDEX IF NOT EXISTS "outbox_delivered_c" ON "public"."outbox"
        ("topic" COLLATE "C", "version", (coalesce("settled_at", "created_at")), "id")
        WHERE "state" = 'delivered';
END
$$;
