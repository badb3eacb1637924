-- Moves the unsent rows of the hand-written table "my_outbox" into the outbox. Stop the loop that sends them first. You can run this
-- script again. A trigger moves the rows that old programs write later.
--
-- Adapt the function "my_outbox_message" to your table, and `published_at` wherever it appears. If your rows have no key, write NULL for it.
-- An id that is a UUID is kept. Rows are ordered by their id if it is a number, and otherwise by created_at.
-- Run the script in one transaction.

-- No row may be written between the copy and the triggers.
LOCK TABLE "my_outbox" IN SHARE ROW EXCLUSIVE MODE;

-- The trigger has the privileges of the role that writes the old table, so that role's INSERT would fail without these grants.
DO $$
DECLARE
    writers text;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE 'an older snapshot can hide rows of "my_outbox"; begin with SET TRANSACTION ISOLATION LEVEL READ COMMITTED';
    END IF;
    SELECT string_agg(DISTINCT quote_ident(writer), ', ') INTO writers
    FROM (SELECT coalesce(relacl, acldefault('r', relowner)) FROM pg_class WHERE oid = '"my_outbox"'::regclass
            UNION ALL SELECT attacl FROM pg_attribute WHERE attrelid = '"my_outbox"'::regclass) AS lists (acl),
        aclexplode(acl), LATERAL (SELECT CASE grantee WHEN 0 THEN 'public' ELSE pg_get_userbyid(grantee) END AS writer) AS named
    WHERE privilege_type = 'INSERT' AND NOT (has_table_privilege(writer, '"public"."outbox"', 'INSERT')
        AND has_schema_privilege(writer, '"public"'::regnamespace, 'USAGE'));
    IF writers IS NOT NULL THEN
        RAISE 'the writers of "my_outbox" cannot write to the outbox; revoke their INSERT on the old table, or run: %', format(
            'GRANT USAGE ON SCHEMA "public" TO %s; GRANT INSERT ON "public"."outbox" TO %s;', writers, writers);
    END IF;
END
$$;

-- The message for one of your rows.
CREATE OR REPLACE FUNCTION "public"."my_outbox_message"(unsent anyelement)
RETURNS TABLE (id uuid, topic text, key text, payload json, created_at timestamptz, number numeric) LANGUAGE sql AS $$
    SELECT coalesce(substring(unsent.id::text FROM '^[0-9a-fA-F-]{36}$')::uuid, gen_random_uuid()),
        unsent.topic, unsent.key, unsent.payload::json, unsent.created_at,
        substring(unsent.id::text FROM '^[0-9]+$')::numeric
$$;

CREATE OR REPLACE FUNCTION "public"."my_outbox_noted"(unsent anyelement) RETURNS anyelement LANGUAGE plpgsql AS $$
DECLARE
    noted record := unsent;
BEGIN
    noted.published_at := '2000-01-01 +00';
    RETURN noted;
END
$$;

-- Every writer of your table calls these functions, which only compute. Postgres checks their bodies at the first call, so make that here.
GRANT EXECUTE ON FUNCTION "public"."my_outbox_message", "public"."my_outbox_noted" TO PUBLIC;
DO $$
BEGIN
    PERFORM "public"."my_outbox_message"("public"."my_outbox_noted"(ROW(blank.*)::"my_outbox"))
    FROM (SELECT) AS one LEFT JOIN "my_outbox" AS blank ON false;
END
$$;

CREATE OR REPLACE FUNCTION "public"."my_outbox_handed_over"() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF TG_WHEN = 'BEFORE' THEN
        RETURN "public"."my_outbox_noted"(NEW);
    END IF;
    -- Ordered topics rely on the transaction having its id before the clock is read.
    PERFORM pg_current_xact_id();
    INSERT INTO "public"."outbox" ("id", "topic", "key", "payload", "created_at")
    SELECT "id", "topic", "key", "payload", "created_at" FROM "public"."my_outbox_message"(NEW);
    RETURN NEW;
END
$$;

-- The first trigger marks a row with a fixed time. The second copies it, unless ON CONFLICT has skipped it.
CREATE OR REPLACE TRIGGER "my_outbox_noted" BEFORE INSERT ON "my_outbox"
    FOR EACH ROW WHEN (NEW.published_at IS NULL)
    EXECUTE FUNCTION "public"."my_outbox_handed_over"();
CREATE OR REPLACE TRIGGER "my_outbox_handed_over" AFTER INSERT ON "my_outbox"
    FOR EACH ROW WHEN (NEW.published_at = '2000-01-01 +00')
    EXECUTE FUNCTION "public"."my_outbox_handed_over"();

-- Messages are delivered in the order of their due times. Those are counted back from the oldest row, so newer messages come later.
INSERT INTO "public"."outbox" ("id", "topic", "key", "payload", "created_at", "available_at")
SELECT m."id", m."topic", m."key", m."payload", m."created_at",
    LEAST(min(m."created_at") OVER (), now()) - interval '1 microsecond' * row_number() OVER (
        ORDER BY m."number" DESC, m."created_at" DESC, unsent.ctid DESC)
FROM "my_outbox" AS unsent, "public"."my_outbox_message"(unsent) AS m
WHERE unsent.published_at IS NULL
ON CONFLICT DO NOTHING;

UPDATE "my_outbox" SET published_at = clock_timestamp() WHERE published_at IS NULL;
