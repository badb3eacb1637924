-- Switches to the columns and tables of migration 7. From here on, relays of earlier formats can't claim, fan out or purge. Their
-- publishers keep working. Relays of this format start after migration 9.
--
-- On a large table, first run the statements marked with >, one at a time and outside a transaction, as `outbox::migrate` does.
-- Publishers continue meanwhile. Otherwise this script builds the indexes, and publishers wait for it. An interrupted build leaves
-- an invalid index, which you must drop before you try again.
--
--> CREATE INDEX CONCURRENTLY IF NOT EXISTS "outbox_waiting" ON "public"."outbox" ("public"."outbox_queue_hash"("topic", "subscriber"), "lane", "blocked_key", "version", "sealed", "share", "available_at", "seq", "id") WHERE "state" = 'pending' AND "unsettled" = 0 AND "fencing_token" IS NULL;
--> CREATE INDEX CONCURRENTLY IF NOT EXISTS "outbox_in_lanes" ON "public"."outbox" ("topic" COLLATE "C", "subscriber", "lane", "available_at", "seq", "id") WHERE "state" = 'pending' AND "fencing_token" IS NOT NULL;
--> CREATE INDEX CONCURRENTLY IF NOT EXISTS "outbox_leases" ON "public"."outbox" ("public"."outbox_queue_hash"("topic", "subscriber"), "lane", "blocked_key", "version", "sealed", "share", "leased_until") WHERE "unsettled" > 0;
--> CREATE INDEX CONCURRENTLY IF NOT EXISTS "outbox_dead_routes" ON "public"."outbox" ("topic" COLLATE "C", "subscriber", "lane", "blocked_key", "version", "sealed", "share", (coalesce("settled_at", "created_at")), "id") WHERE "state" = 'dead';
--> CREATE INDEX CONCURRENTLY IF NOT EXISTS "outbox_kept" ON "public"."outbox" ("topic" COLLATE "C", "subscriber", "lane", "blocked_key", "version", "sealed", "share", (coalesce("settled_at", "created_at")), "id") WHERE "state" = 'delivered';
--> CREATE UNIQUE INDEX CONCURRENTLY IF NOT EXISTS "outbox_dedup_keys" ON "public"."outbox" ("topic" COLLATE "C", "dedup_key" COLLATE "C", "subscriber") WHERE "dedup_key" IS NOT NULL;
--> CREATE INDEX CONCURRENTLY IF NOT EXISTS "outbox_copies" ON "public"."outbox" ("message_id") WHERE "message_id" IS NOT NULL;
--> CREATE INDEX CONCURRENTLY IF NOT EXISTS "outbox_remembered" ON "public"."outbox" ("remembered_until") WHERE "remembered_until" IS NOT NULL;

-- The rules for a message's row. A row that a relay could not read would stop its whole route, so the table rejects it.
--
-- CHECK constraints would do the same, but Postgres parses them again for every statement, which takes most of the time of a publish.
-- The function uses only built-in names, so it works with any search path.
CREATE OR REPLACE FUNCTION "public"."outbox_check"() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    broken text;
BEGIN
    broken := CASE
        -- A longer topic would not fit into the index of dead letters.
        WHEN octet_length(NEW.topic) > 2000 AND TG_OP = 'INSERT' THEN 'topic must not be longer than 255 bytes'
        WHEN NEW.version < 1 THEN 'version must be at least 1'
        WHEN json_typeof(NEW.headers) <> 'object' THEN 'headers must be a JSON object'
        WHEN NEW.state NOT IN ('pending', 'processing', 'delivered', 'dead')
            THEN 'state must be pending, processing, delivered or dead'
        WHEN NEW.attempts NOT BETWEEN 0 AND 2000000000 THEN 'attempts must be between 0 and 2000000000'
        WHEN NEW.unsettled NOT BETWEEN 0 AND 2000000000 THEN 'unsettled must be between 0 and 2000000000'
        WHEN NEW.redrives NOT BETWEEN 0 AND 2000000000 THEN 'redrives must be between 0 and 2000000000'
        WHEN jsonb_typeof(NEW.errors) <> 'array' THEN 'errors must be a JSON array'
        WHEN LEAST(NEW.available_at, NEW.created_at, NEW.leased_until, NEW.settled_at, NEW.retry_at, NEW.expires_from)
                < '1970-01-01 00:00:00+00'
            OR GREATEST(NEW.available_at, NEW.created_at, NEW.leased_until, NEW.settled_at, NEW.retry_at, NEW.expires_from)
                > '9999-12-31 00:00:00+00'
            THEN 'times must be between 1970-01-01 and 9999-12-31'
        WHEN NEW.unsettled > 0 AND NEW.leased_until IS NULL THEN 'leased_until must be set while unsettled is above 0'
        WHEN NEW.lane NOT BETWEEN 0 AND 16 THEN 'lane must be between 0 and 16'
        WHEN NEW.share NOT BETWEEN 0 AND 16 THEN 'share must be between 0 and 16'
        WHEN NEW.on_expiry NOT IN ('dead', 'delete', 'deliver') THEN 'on_expiry must be dead, delete or deliver'
    END;
    IF broken IS NOT NULL THEN
        RAISE check_violation USING MESSAGE = 'new row for relation "outbox" breaks a rule of the outbox: ' || broken;
    END IF;
    RETURN NULL;
END
$$;

-- Whether a subscriber still has a copy of this message. Publishers cache their plans, and without the setting a plan from a time when
-- the table was empty would scan it.
CREATE OR REPLACE FUNCTION "public"."outbox_has_copies"(message uuid) RETURNS boolean
LANGUAGE plpgsql STABLE SET enable_seqscan = off AS $$
BEGIN
    RETURN EXISTS (SELECT FROM "public"."outbox" WHERE "message_id" = message);
END
$$;

-- The function has the privileges of its caller. The grant is for databases where functions are private by default.
GRANT EXECUTE ON FUNCTION "public"."outbox_has_copies"(uuid) TO PUBLIC;

-- The same order in which the frequent statements of running relays take their locks.
LOCK TABLE "public"."outbox_duties", "public"."outbox", "public"."outbox_subscribers", "public"."outbox_paused";

DO $$
BEGIN
    IF EXISTS (SELECT FROM pg_index WHERE indrelid = '"public"."outbox"'::regclass AND NOT indisvalid AND indexrelid IN (
        to_regclass('"public"."outbox_waiting"'), to_regclass('"public"."outbox_in_lanes"'), to_regclass('"public"."outbox_leases"'),
        to_regclass('"public"."outbox_dead_routes"'), to_regclass('"public"."outbox_kept"'),
        to_regclass('"public"."outbox_dedup_keys"'), to_regclass('"public"."outbox_copies"'),
        to_regclass('"public"."outbox_remembered"')))
    THEN
        RAISE 'an index build on "public"."outbox" was interrupted: drop the invalid index, and run this script again';
    END IF;
END
$$;

-- Rows that a claim takes by an update, in claim order.
CREATE INDEX IF NOT EXISTS "outbox_waiting" ON "public"."outbox"
    ("public"."outbox_queue_hash"("topic", "subscriber"), "lane", "blocked_key", "version", "sealed", "share",
        "available_at", "seq", "id")
    WHERE "state" = 'pending' AND "unsettled" = 0 AND "fencing_token" IS NULL;

-- Rows of lanes that were not updated since their publish. A claim only reads them.
CREATE INDEX IF NOT EXISTS "outbox_in_lanes" ON "public"."outbox"
    ("topic" COLLATE "C", "subscriber", "lane", "available_at", "seq", "id")
    WHERE "state" = 'pending' AND "fencing_token" IS NOT NULL;

-- Rows that were claimed and not settled, by the end of their lease.
CREATE INDEX IF NOT EXISTS "outbox_leases" ON "public"."outbox"
    ("public"."outbox_queue_hash"("topic", "subscriber"), "lane", "blocked_key", "version", "sealed", "share", "leased_until")
    WHERE "unsettled" > 0;

CREATE INDEX IF NOT EXISTS "outbox_dead_routes" ON "public"."outbox"
    ("topic" COLLATE "C", "subscriber", "lane", "blocked_key", "version", "sealed", "share",
        (coalesce("settled_at", "created_at")), "id")
    WHERE "state" = 'dead';

CREATE INDEX IF NOT EXISTS "outbox_kept" ON "public"."outbox"
    ("topic" COLLATE "C", "subscriber", "lane", "blocked_key", "version", "sealed", "share",
        (coalesce("settled_at", "created_at")), "id")
    WHERE "state" = 'delivered';

CREATE UNIQUE INDEX IF NOT EXISTS "outbox_dedup_keys" ON "public"."outbox"
    ("topic" COLLATE "C", "dedup_key" COLLATE "C", "subscriber")
    WHERE "dedup_key" IS NOT NULL;

CREATE INDEX IF NOT EXISTS "outbox_copies" ON "public"."outbox"
    ("message_id")
    WHERE "message_id" IS NOT NULL;

CREATE INDEX IF NOT EXISTS "outbox_remembered" ON "public"."outbox"
    ("remembered_until")
    WHERE "remembered_until" IS NOT NULL;

DROP INDEX IF EXISTS "public"."outbox_claim", "public"."outbox_lease", "public"."outbox_dead_route", "public"."outbox_delivered",
    "public"."outbox_dedup", "public"."outbox_claim_c", "public"."outbox_lease_c", "public"."outbox_dead_route_c",
    "public"."outbox_delivered_c", "public"."outbox_dedup_c";

-- Existing rows keep 0, so they keep their order.
ALTER TABLE "public"."outbox" ALTER COLUMN "seq" DROP DEFAULT;
ALTER TABLE "public"."outbox" ALTER COLUMN "seq" ADD GENERATED BY DEFAULT AS IDENTITY;

-- Postgres named seven of the constraints itself, and shortened those names if the table's name is long.
DO $$
DECLARE
    rule name;
BEGIN
    FOR rule IN SELECT conname FROM pg_constraint WHERE conrelid = '"public"."outbox"'::regclass AND contype = 'c'
        AND substring(conname FROM '^(.*)_(?:version|headers|state|attempts|unsettled|errors|redrives)_check$') IN (
            SELECT left(relname, n) FROM pg_class, generate_series(1, 63) AS n WHERE oid = conrelid)
    LOOP
        EXECUTE format('ALTER TABLE "public"."outbox" DROP CONSTRAINT %I', rule);
    END LOOP;
END
$$;

ALTER TABLE "public"."outbox" DROP CONSTRAINT IF EXISTS "outbox_times", DROP CONSTRAINT IF EXISTS "outbox_leased";

-- The library's frequent statements write only valid values, and skip the check: a publish sets `seq` to 0, and every claim and settle
-- changes the fencing token.
CREATE TRIGGER "outbox_inserted" AFTER INSERT ON "public"."outbox"
    FOR EACH ROW WHEN (NEW."seq" <> 0) EXECUTE FUNCTION "public"."outbox_check"();
CREATE TRIGGER "outbox_updated" AFTER UPDATE OF "version", "headers", "state", "attempts", "unsettled", "errors", "redrives",
        "available_at", "created_at", "leased_until", "settled_at", "lane", "share", "retry_at", "expires_from", "on_expiry"
    ON "public"."outbox"
    FOR EACH ROW WHEN (NEW."fencing_token" IS NOT DISTINCT FROM OLD."fencing_token") EXECUTE FUNCTION "public"."outbox_check"();

-- Earlier formats don't set this column, so their discards fail.
ALTER TABLE "public"."outbox_discarded" ALTER COLUMN "subscriber" DROP DEFAULT;

-- Every fan-out of an earlier format reads `name`, so it fails.
ALTER TABLE "public"."outbox_subscribers" DROP CONSTRAINT IF EXISTS "ended by: outbox unsubscribe";
ALTER TABLE "public"."outbox_subscribers" RENAME COLUMN "name" TO "subscriber";
UPDATE "public"."outbox_subscribers" SET "subscriber" = '(unnamed)' WHERE "subscriber" = '';

INSERT INTO "public"."outbox_topics" ("topic", "has_unnamed_handler")
SELECT "topic", bool_or("subscriber" = '(unnamed)') FROM "public"."outbox_subscribers" GROUP BY "topic";

-- The two reasons mark rows that only kept older relays away. A name such as `orders.placed@mailer` is split into two columns.
INSERT INTO "public"."outbox_pauses" ("topic", "subscriber", "reason", "paused_at")
SELECT part[1], CASE part[2] WHEN '' THEN '(unnamed)' ELSE coalesce(part[2], '') END, "reason", "paused_at"
FROM "public"."outbox_paused", regexp_match("topic", '^([^@/]*)(?:@([^/]*))?$') AS part
WHERE part IS NOT NULL
    AND coalesce("reason", '') NOT IN ('delivered to subscribers', 'all topics are paused until `outbox resume --all`')
ON CONFLICT DO NOTHING;

INSERT INTO "public"."outbox_settings" ("name", "value")
SELECT 'environment', "reason" FROM "public"."outbox_paused" WHERE "topic" = '/environment' AND "reason" IS NOT NULL;

DO $$
DECLARE
    outage record;
BEGIN
    FOR outage IN SELECT part, "reason", "paused_at"
        FROM "public"."outbox_paused", regexp_match("topic", '^([^@/]*)(?:@([^/]*))?/until$') AS part
        WHERE part IS NOT NULL AND "paused_at" > clock_timestamp()
    LOOP
        BEGIN
            INSERT INTO "public"."outbox_outages" ("topic", "subscriber", "handler", "reason", "since", "until")
            VALUES (outage.part[1], CASE outage.part[2] WHEN '' THEN '(unnamed)' ELSE coalesce(outage.part[2], '') END,
                outage.reason::json->>'handler', outage.reason::json->>'why', to_timestamp((outage.reason::json->>'since')::bigint),
                outage.paused_at);
        EXCEPTION WHEN data_exception OR integrity_constraint_violation THEN
            -- The row is unreadable. The handler reports the outage again at its next call.
        END;
    END LOOP;
END
$$;

-- A lane keeps its holder, its in-flight messages and their lease, so the next holder waits for handlers that still run.
INSERT INTO "public"."outbox_lanes"
    ("topic", "subscriber", "lane", "holder", "held_until", "fencing_token", "in_flight", "leased_until")
SELECT part[1], CASE part[2] WHEN '' THEN '(unnamed)' ELSE coalesce(part[2], '') END, part[3]::int + 1,
    "holder", "held_until", "token", "in_hand", "leased_until"
FROM "public"."outbox_duties", regexp_match("name", '^([^@/]+)(?:@([^/]*))?/(0[0-9]|1[0-5])$') AS part
WHERE part IS NOT NULL;

INSERT INTO "public"."outbox_schedules" ("topic", "pattern_hash", "last_tick", "enabled_at")
SELECT part[2], part[1], duty."held_until",
    (SELECT "held_until" FROM "public"."outbox_duties" WHERE "name" = '/enabled/' || part[1] || '/' || part[2])
FROM "public"."outbox_duties" AS duty, regexp_match(duty."name", '^/schedule/([^/]*)/(.*)$') AS part
WHERE part IS NOT NULL;

INSERT INTO "public"."outbox_locks" ("name", "holder", "held_until")
SELECT "name", "holder", "held_until" FROM "public"."outbox_duties"
WHERE "name" !~ '^([^@/]+(@[^/]*)?/(0[0-9]|1[0-5])$|/schedule/|/enabled/)';

-- Roles keep their privileges. Each new table gets the grants and the row-level security of the table that it replaces, and belongs
-- to the owner of the message table.
DO $$
DECLARE
    paused CONSTANT regclass := '"public"."outbox_paused"';
    duties CONSTANT regclass := '"public"."outbox_duties"';
    relays CONSTANT regclass := '"public"."outbox_relays"';
    heir record;
    rule record;
BEGIN
    FOR heir IN SELECT listed.*, relacl, relowner, relrowsecurity, relforcerowsecurity FROM (VALUES
        ('"public"."outbox_pauses"'::regclass, paused, NULL, true),
        ('"public"."outbox_outages"', paused, NULL, true),
        ('"public"."outbox_settings"', paused, NULL, true),
        ('"public"."outbox_lanes"', duties, NULL, true),
        ('"public"."outbox_schedules"', duties, NULL, true),
        ('"public"."outbox_locks"', duties, NULL, true),
        -- Relays record their topics, and whoever could add a subscriber locks a topic's row.
        ('"public"."outbox_topics"', relays, ARRAY['SELECT', 'INSERT', 'UPDATE'], true),
        ('"public"."outbox_topics"', paused, NULL, false),
        -- These tables answer questions that the old table of pauses answered.
        ('"public"."outbox_lanes"', paused, ARRAY['SELECT'], false),
        ('"public"."outbox_subscribers"', paused, ARRAY['SELECT'], false)
    ) AS listed (new, old, privileges, is_first) JOIN pg_class ON oid = listed.old
    LOOP
        IF heir.is_first THEN
            BEGIN
                EXECUTE format('ALTER TABLE %s OWNER TO %s', heir.new,
                    (SELECT relowner::regrole FROM pg_class WHERE oid = '"public"."outbox"'::regclass));
            EXCEPTION WHEN insufficient_privilege THEN
                -- The owner may not create tables in this schema. It gets its privileges by the grants below.
            END;
        END IF;
        FOR rule IN SELECT * FROM aclexplode(coalesce(heir.relacl, acldefault('r', heir.relowner)))
            WHERE coalesce(privilege_type = ANY(heir.privileges), true)
                AND grantee <> (SELECT relowner FROM pg_class WHERE oid = heir.new)
        LOOP
            EXECUTE format('GRANT %s ON %s TO %s %s', rule.privilege_type, heir.new,
                CASE rule.grantee WHEN 0 THEN 'PUBLIC' ELSE rule.grantee::regrole::text END,
                CASE WHEN rule.is_grantable THEN 'WITH GRANT OPTION' END);
        END LOOP;
        CONTINUE WHEN NOT (heir.is_first AND heir.relrowsecurity);
        EXECUTE format('ALTER TABLE %s ENABLE ROW LEVEL SECURITY, %s FORCE ROW LEVEL SECURITY', heir.new,
            CASE WHEN NOT heir.relforcerowsecurity THEN 'NO' END);
        BEGIN
            FOR rule IN SELECT * FROM pg_policy WHERE polrelid = heir.old LOOP
                EXECUTE format('CREATE POLICY %I ON %s AS %s FOR %s TO %s %s %s', rule.polname, heir.new,
                    CASE WHEN rule.polpermissive THEN 'PERMISSIVE' ELSE 'RESTRICTIVE' END,
                    CASE rule.polcmd WHEN 'r' THEN 'SELECT' WHEN 'a' THEN 'INSERT' WHEN 'w' THEN 'UPDATE' WHEN 'd' THEN 'DELETE'
                        ELSE 'ALL' END,
                    (SELECT string_agg(CASE member WHEN 0 THEN 'PUBLIC' ELSE member::regrole::text END, ', ')
                        FROM unnest(rule.polroles) AS member),
                    'USING (' || pg_get_expr(rule.polqual, heir.old) || ')',
                    'WITH CHECK (' || pg_get_expr(rule.polwithcheck, heir.old) || ')');
            END LOOP;
        EXCEPTION WHEN undefined_column OR undefined_table THEN
            RAISE WARNING 'the policies of % do not fit %, so row-level security hides its rows until you create policies for it',
                heir.old, heir.new;
        END;
    END LOOP;
END
$$;

-- Every probe, lane claim and purge lock of an earlier format uses one of these tables, so it fails.
DROP TABLE "public"."outbox_paused", "public"."outbox_duties";
