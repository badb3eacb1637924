-- Moves the unsent rows of the hand-written table "my_outbox" into the outbox, or fails and changes nothing. Stop the loop that sends
-- them first. Triggers move the rows that old programs write later. Run the script in one transaction. You can run it again.
--
-- Adapt the three places that are marked ADAPT, and the columns id, created_at and published_at wherever else they appear.

-- No row may be written between the copy and the triggers.
LOCK TABLE "my_outbox" IN SHARE ROW EXCLUSIVE MODE;

DO $$
DECLARE
    -- ADAPT: list each column once you have mapped it below, or have decided that no message needs it.
    mapped text[] := '{id, topic, key, payload, created_at}';
    ignored text[] := '{}';
    sent text := 'published_at';
    -- ADAPT: the time zone in which your programs store times that have none, such as 'UTC'. A timestamptz needs no zone.
    zone text := NULL;
    tables regclass[] := '"my_outbox"'::regclass || ARRAY(SELECT relid FROM pg_partition_tree('"my_outbox"'));
    writers text[];
    names text;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE 'an older snapshot can hide rows of "my_outbox"; begin with SET TRANSACTION ISOLATION LEVEL READ COMMITTED';
    END IF;
    IF row_security_active('"my_outbox"') THEN
        RAISE 'row-level security can hide rows of "my_outbox"; run the script as a role with BYPASSRLS, or between % and %',
            'ALTER TABLE "my_outbox" NO FORCE ROW LEVEL SECURITY', 'the same with FORCE, in one transaction';
    END IF;

    SELECT string_agg(attname, ', ' ORDER BY attnum) INTO names FROM pg_attribute
    WHERE attrelid = tables[1] AND attnum > 0 AND NOT attisdropped AND attname <> ALL (mapped || ignored || sent);
    IF names IS NOT NULL THEN
        RAISE 'the script does not know these columns of "my_outbox": %; map each one and list it as mapped, or list it as ignored', names;
    END IF;

    SELECT string_agg(attname, ', ' ORDER BY attnum) INTO names FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid
    WHERE attrelid = tables[1] AND attname = ANY (mapped)
        AND (ARRAY[atttypid, typbasetype] && '{timestamp, date}'::regtype[]::oid[] OR attname = 'created_at' AND typcategory = 'S');
    IF zone IS NULL AND names IS NOT NULL THEN
        RAISE 'these columns of "my_outbox" have no time zone: %; set zone to the one in which your programs store them', names;
    END IF;
    -- Postgres would take an offset such as +09:00 for one west of Greenwich.
    IF zone IS NOT NULL AND NOT EXISTS (SELECT FROM pg_timezone_names WHERE lower(name) = lower(zone)) THEN
        RAISE '% is not the name of a time zone; set zone to a name such as UTC or Asia/Tokyo', zone;
    END IF;
    -- The script's last statement restores the session's zone, and so does a rollback.
    PERFORM set_config('outbox.session_zone', current_setting('TimeZone'), true);
    PERFORM set_config('TimeZone', coalesce(zone, 'UTC'), true);

    -- The trigger writes a fixed time into new rows.
    SELECT string_agg(DISTINCT rule, ', ') INTO names FROM (
        SELECT 'constraint ' || conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = ANY (tables)
        UNION ALL SELECT 'unique index ' || indexrelid::regclass, split_part(pg_get_indexdef(indexrelid), ' WHERE ', 1)
            FROM pg_index WHERE indrelid = ANY (tables) AND indisunique
        UNION ALL SELECT 'policy ' || polname, pg_get_expr(coalesce(polwithcheck, polqual), polrelid)
            FROM pg_policy WHERE polrelid = ANY (tables) AND polcmd IN ('a', '*')
        UNION ALL SELECT 'the partition key', pg_get_partkeydef(relation) FROM unnest(tables) AS relation
    ) AS rules (rule, definition) WHERE definition ~ ('\m' || sent || '\M');
    IF names IS NOT NULL THEN
        RAISE 'marking a new row as sent could fail its INSERT, because % is used by %; %', sent, names,
            'drop that rule, or add another column for the mark and set it in the sent rows';
    END IF;

    -- The trigger has the privileges of the role that writes the old table.
    SELECT array_agg(DISTINCT CASE grantee WHEN 0 THEN 'public' ELSE pg_get_userbyid(grantee) END) INTO writers
    FROM (SELECT coalesce(relacl, acldefault('r', relowner)) FROM pg_class WHERE oid = tables[1]
        UNION ALL SELECT attacl FROM pg_attribute WHERE attrelid = tables[1]) AS lists (acl), aclexplode(acl)
    WHERE privilege_type = 'INSERT';
    SELECT string_agg(quote_ident(writer), ', ') INTO names FROM unnest(writers) AS writer
    WHERE NOT (has_table_privilege(writer, '"public"."outbox"', 'INSERT')
        AND has_schema_privilege(writer, '"public"'::regnamespace, 'USAGE'));
    IF names IS NOT NULL THEN
        RAISE 'the writers of "my_outbox" cannot write to the outbox; revoke their INSERT on the old table, or run: %', format(
            'GRANT USAGE ON SCHEMA "public" TO %s; GRANT INSERT ON "public"."outbox" TO %s;', names, names);
    END IF;
    SELECT string_agg(quote_ident(writer), ', ') INTO names
    FROM unnest(writers) AS writer LEFT JOIN pg_roles AS account ON rolname = writer, pg_class AS target
    WHERE target.oid = '"public"."outbox"'::regclass AND relrowsecurity
        AND (rolsuper OR rolbypassrls OR NOT relforcerowsecurity AND pg_has_role(account.oid, relowner, 'USAGE')) IS NOT TRUE
        AND NOT EXISTS (SELECT FROM pg_policy, unnest(polroles) AS allowed
            WHERE polrelid = target.oid AND polpermissive AND polcmd IN ('a', '*')
                AND CASE allowed WHEN 0 THEN true ELSE pg_has_role(account.oid, allowed, 'USAGE') END);
    IF names IS NOT NULL THEN
        RAISE 'row-level security keeps the writers of "my_outbox" from the outbox; revoke their INSERT on the old table, or run: %',
            format('CREATE POLICY old_writers ON "public"."outbox" FOR INSERT TO %s WITH CHECK (true);', names);
    END IF;
END
$$;

-- ADAPT: the message for one of your rows. Write NULL for what your table does not have.
-- An id that is a UUID is kept. Rows are ordered by their id if it is a number, and otherwise by created_at.
-- The headers are a JSON object. A time without a time zone is read in the zone above, whatever the writer's session has.
-- The WHERE clause excludes the rows that your loop skips, for example with unsent.status <> 'cancelled'.
CREATE OR REPLACE FUNCTION "public"."my_outbox_row"(unsent anyelement)
RETURNS TABLE (id text, topic text, key text, payload json, created_at timestamptz, version integer, headers json, due_at timestamptz)
LANGUAGE sql SET TimeZone FROM CURRENT SET DateStyle = 'ISO, YMD' AS $$
    SELECT unsent.id::text,
        unsent.topic::text,
        unsent.key::text,
        unsent.payload::json,
        unsent.created_at::timestamptz,
        NULL::integer AS version,
        NULL::json AS headers,
        NULL::timestamptz AS due_at
    WHERE true
$$;

CREATE OR REPLACE FUNCTION "public"."my_outbox_uuid"(id text) RETURNS uuid LANGUAGE sql
    RETURN CASE WHEN id ~* '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$' THEN id::uuid ELSE gen_random_uuid() END;

-- Returns why a row cannot become a message, or NULL.
CREATE OR REPLACE FUNCTION "public"."my_outbox_fault"(unsent anyelement) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    RETURN (SELECT CASE
        WHEN ("topic" COLLATE "C" ~ '^[a-z0-9._-]{1,255}$') IS NOT TRUE
            THEN 'its topic must have only lowercase letters, digits, dots, hyphens and underscores'
        WHEN "payload" IS NULL THEN 'its payload is NULL'
        WHEN "version" < 1 THEN 'its version is below 1'
        WHEN json_typeof("headers") NOT IN ('object', 'null') THEN 'its headers are not a JSON object'
        WHEN "created_at" < '1970-01-01 +00' OR GREATEST("created_at", "due_at") > '9999-12-31 +00' THEN 'a time is out of range'
    END FROM "public"."my_outbox_row"(unsent));
EXCEPTION WHEN data_exception THEN
    RETURN SQLERRM;
END
$$;

-- Marks a new row as sent, unless it is skipped or cannot become a message.
CREATE OR REPLACE FUNCTION "public"."my_outbox_noted"(unsent anyelement) RETURNS anyelement LANGUAGE plpgsql AS $$
DECLARE
    noted record := unsent;
    fault text := "public"."my_outbox_fault"(unsent);
BEGIN
    noted.published_at := '2000-01-01 +00';
    IF fault IS NOT NULL THEN
        IF pg_trigger_depth() > 0 THEN
            RAISE WARNING 'a new row of "my_outbox" stays unsent: %', fault;
        END IF;
        RETURN unsent;
    END IF;
    IF EXISTS (SELECT FROM "public"."my_outbox_row"(unsent)) THEN
        RETURN noted;
    END IF;
    RETURN unsent;
END
$$;

-- Every writer of your table calls these functions, which only compute.
GRANT EXECUTE ON FUNCTION "public"."my_outbox_row", "public"."my_outbox_uuid", "public"."my_outbox_fault",
    "public"."my_outbox_noted" TO PUBLIC;

DO $$
DECLARE
    refused record;
BEGIN
    -- Postgres checks a function's body at its first call.
    PERFORM "public"."my_outbox_noted"(ROW(blank.*)::"my_outbox") FROM (SELECT) AS one LEFT JOIN "my_outbox" AS blank ON false;

    -- The newest row shows what the old programs write, even if all rows are sent. Some loops remove the payload of a sent row.
    SELECT * INTO refused FROM (
        SELECT unsent.id::text, "public"."my_outbox_fault"(unsent) AS fault FROM "my_outbox" AS unsent WHERE unsent.published_at IS NULL
        UNION ALL SELECT (newest.sent).id::text, nullif("public"."my_outbox_fault"(newest.sent), 'its payload is NULL')
        FROM (SELECT sent FROM "my_outbox" AS sent ORDER BY sent.created_at DESC NULLS LAST LIMIT 1) AS newest
    ) AS checked WHERE fault IS NOT NULL LIMIT 1;
    IF FOUND THEN
        RAISE 'row % of "my_outbox" cannot become a message: %; adapt the script, or correct or delete the row', refused.id, refused.fault;
    END IF;

    SELECT "public"."my_outbox_uuid"(m."id") AS id INTO refused
    FROM "my_outbox" AS unsent, "public"."my_outbox_row"(unsent) AS m WHERE unsent.published_at IS NULL GROUP BY 1 HAVING count(*) > 1;
    IF FOUND THEN
        RAISE 'several unsent rows of "my_outbox" have the id %; map the id to NULL, which gives each message a new one', refused.id;
    END IF;
END
$$;

CREATE OR REPLACE FUNCTION "public"."my_outbox_handed_over"() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    m record;
    message_id uuid;
BEGIN
    IF TG_WHEN = 'BEFORE' THEN
        RETURN "public"."my_outbox_noted"(NEW);
    END IF;
    -- Ordered topics rely on the transaction having its id before the clock is read.
    PERFORM pg_current_xact_id();
    SELECT * INTO m FROM "public"."my_outbox_row"(NEW);
    -- If another message has the row's id, the row gets a new one.
    FOREACH message_id IN ARRAY ARRAY["public"."my_outbox_uuid"(m."id"), gen_random_uuid()] LOOP
        INSERT INTO "public"."outbox" ("id", "topic", "key", "payload", "version", "headers", "created_at", "available_at")
        VALUES (message_id, m."topic", m."key", m."payload", coalesce(m."version", 1),
            CASE json_typeof(m."headers") WHEN 'object' THEN m."headers" END,
            coalesce(m."created_at", now()), GREATEST(m."due_at", clock_timestamp()))
        ON CONFLICT DO NOTHING;
        EXIT WHEN FOUND;
    END LOOP;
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
-- Of rows with the same time, those with a UUIDv7 or a ULID are ordered by it, because an UPDATE changes a row's place in the table.
INSERT INTO "public"."outbox" ("id", "topic", "key", "payload", "version", "headers", "created_at", "available_at")
SELECT "public"."my_outbox_uuid"(m."id"), m."topic", m."key", m."payload", coalesce(m."version", 1),
    CASE json_typeof(m."headers") WHEN 'object' THEN m."headers" END, coalesce(m."created_at", now()),
    CASE WHEN m."due_at" > now() THEN m."due_at" ELSE
        LEAST(min(m."created_at") OVER (), now()) - interval '1 microsecond' * row_number() OVER (
            ORDER BY substring(m."id" FROM '^[0-9]+$')::numeric DESC, m."created_at" DESC,
                substring(lower(m."id") FROM '^(.{8}-.{4}-7.{3}-.{4}-.{12}|[0-7][0-9a-z]{25})$') COLLATE "C" DESC, unsent.ctid DESC) END
FROM "my_outbox" AS unsent, "public"."my_outbox_row"(unsent) AS m
WHERE unsent.published_at IS NULL;

UPDATE "my_outbox" AS unsent SET published_at = clock_timestamp()
WHERE unsent.published_at IS NULL AND EXISTS (SELECT FROM "public"."my_outbox_row"(unsent));

-- When no old program is left, run the whole script again with the statements below. It fails before them if a row cannot be moved.
-- DROP TABLE "my_outbox";
-- DROP FUNCTION "public"."my_outbox_row", "public"."my_outbox_uuid", "public"."my_outbox_fault";
-- DROP FUNCTION "public"."my_outbox_noted", "public"."my_outbox_handed_over";

DO $$
BEGIN
    PERFORM set_config('TimeZone', current_setting('outbox.session_zone'), true);
END
$$;
