-- The triggers of `testing::enforce`, for test databases only.
--
-- A trigger on the outbox notes the topic and key of each publish. A trigger on each announced table works out which messages would
-- announce a change, and a deferred trigger looks for one of them at the commit. The triggers run with their owner's privileges, so
-- the application's role needs no grant.

-- Parallel tests may share the database.
SELECT pg_advisory_xact_lock(hashtextextended('outbox::testing::enforce', 0));

-- Returns whether the transaction has published this topic and key, after noting a publish if asked to. The notes are local settings,
-- which a savepoint rolls back. Unlike the rows of a table, they cause no conflicts between serializable transactions. They are spread
-- over 256 settings, because both one long value and many short ones get slow.
CREATE OR REPLACE FUNCTION "public"."outbox_test_notes"(topic text, key text, is_publish boolean) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    hash text := to_hex(hashtextextended(jsonb_build_array('"public"."outbox"', topic, key)::text COLLATE "C", 0));
    setting text := 'outbox.published_' || right(hash, 2);
    notes text := coalesce(current_setting(setting, true), '');
BEGIN
    IF is_publish THEN
        PERFORM set_config(setting, notes || ' ' || hash, true);
    END IF;
    RETURN is_publish OR strpos(notes, hash) > 0;
END
$$;
GRANT EXECUTE ON FUNCTION "public"."outbox_test_notes" TO PUBLIC;

CREATE OR REPLACE FUNCTION "public"."outbox_test_publish"() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM "public"."outbox_test_notes"(NEW.topic, NEW.key, true);
    RETURN NEW;
END
$$;

-- Publishers call this function of the migrations to find a duplicate among the subscribers' copies, and then insert nothing. This
-- version gives the same answer, and also notes the publish.
CREATE OR REPLACE FUNCTION "public"."outbox_has_copies"(message uuid) RETURNS boolean
LANGUAGE plpgsql STABLE SET enable_seqscan = off AS $$
BEGIN
    PERFORM "public"."outbox_test_notes"(topic, key, true) FROM "public"."outbox" WHERE message_id = message LIMIT 1;
    RETURN FOUND;
END
$$;

-- Defers the checks for one changed row. An UPDATE needs a message for each changed column, and for both keys if the key changes.
CREATE OR REPLACE FUNCTION "public"."outbox_test_expect"(rules jsonb, operation text, old_row jsonb, new_row jsonb)
RETURNS void LANGUAGE plpgsql SET jit = off SET enable_seqscan = off AS $$
DECLARE
    inserted tid[];
BEGIN
    WITH changed (name) AS (
        SELECT NULL WHERE operation <> 'UPDATE'
        UNION ALL
        SELECT key FROM jsonb_each(new_row) WHERE operation = 'UPDATE' AND value <> old_row -> key
    ), expected AS (
        SELECT min(rule ->> 'table') AS table_name, changed.name,
            jsonb_agg(jsonb_build_array(rule -> 'topic', message.key) ORDER BY rule) AS messages
        FROM changed, jsonb_array_elements(rules) AS rule, (VALUES (1, old_row), (2, new_row)) AS side (number, row), LATERAL (
            SELECT CASE WHEN count(part) = count(*) THEN string_agg(part, '' ORDER BY n) END
            FROM jsonb_array_elements_text(rule -> 'key') WITH ORDINALITY AS template (word, n),
                LATERAL (SELECT CASE WHEN n % 2 = 0 THEN side.row ->> word ELSE word END) AS parts (part)
        ) AS message (key)
        WHERE message.key IS NOT NULL
            AND (rule -> 'operations' = '[]'
                OR rule -> 'operations' ? CASE operation WHEN 'TRUNCATE' THEN 'delete' ELSE lower(operation COLLATE "C") END)
            AND (changed.name IS NULL OR rule -> 'columns' = '[]' OR rule -> 'columns' ? changed.name)
        GROUP BY changed.name, side.number
    ), changes AS (
        INSERT INTO "public"."outbox_test_changes"
        SELECT operation || coalesce(' of `' || string_agg(DISTINCT name, '`, `') || '`', '') || ' on table `' || min(table_name) || '`',
            messages
        FROM expected GROUP BY messages
        RETURNING ctid
    )
    SELECT array_agg(ctid) INTO inserted FROM changes;
    -- The deferred trigger still fires for these rows.
    DELETE FROM "public"."outbox_test_changes" WHERE ctid = ANY(inserted);
END
$$;

CREATE OR REPLACE FUNCTION "public"."outbox_test_changed"() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET row_security = off AS $$
BEGIN
    IF lower(current_setting('outbox.enforce', true)) IN ('off', 'false') THEN
        RETURN NULL;
    ELSIF TG_OP = 'TRUNCATE' THEN
        -- A cleanup of all tables also truncates the one with the deferred checks, whose trigger could then not read its rows.
        PERFORM FROM pg_locks
        WHERE pid = pg_backend_pid() AND relation = '"public"."outbox_test_changes"'::regclass AND mode = 'AccessExclusiveLock';
        IF FOUND THEN
            RETURN NULL;
        END IF;
        EXECUTE format('SELECT "public"."outbox_test_expect"($1, $2, to_jsonb(truncated.*), NULL) FROM %s AS truncated', TG_RELID::regclass)
            USING TG_ARGV[0]::jsonb, TG_OP;
    ELSE
        PERFORM "public"."outbox_test_expect"(TG_ARGV[0]::jsonb, TG_OP, to_jsonb(OLD), to_jsonb(NEW));
    END IF;
    RETURN NULL;
END
$$;

CREATE OR REPLACE FUNCTION "public"."outbox_test_check"() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    PERFORM FROM jsonb_array_elements(NEW.messages) AS message WHERE "public"."outbox_test_notes"(message ->> 0, message ->> 1, false);
    IF NOT FOUND THEN
        RAISE EXCEPTION '% without its message: publish % in the same transaction; a fixture can run `SET LOCAL outbox.enforce = off`',
            NEW.change, (
                SELECT string_agg(DISTINCT format('`%s` with the key %s', message ->> 0, message -> 1), ' or ')
                FROM jsonb_array_elements(NEW.messages) AS message);
    END IF;
    RETURN NULL;
END
$$;

-- Checks a declaration against its table, and fills in the defaults.
CREATE OR REPLACE FUNCTION "public"."outbox_test_resolve"(INOUT rule jsonb, OUT relation oid) LANGUAGE plpgsql AS $$
DECLARE
    subject text := format('`%s` announces changes of the table %s', rule ->> 'topic', rule -> 'table');
    existing jsonb;
    used jsonb;
    missing jsonb;
    unseen jsonb;
BEGIN
    SELECT c.oid INTO relation FROM pg_class AS c JOIN pg_namespace AS s ON s.oid = c.relnamespace
    WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition
        AND (rule ->> 'table' = s.nspname || '.' || c.relname OR (rule ->> 'table' = c.relname AND pg_table_is_visible(c.oid)));
    IF NOT FOUND THEN
        RAISE EXCEPTION '%, which does not exist, or is a view or a partition; run your migrations first, and write `table` or '
            '`schema.table` in its exact case and without quotes', subject;
    END IF;
    IF rule -> 'key' = '[]' THEN
        SELECT jsonb_set(rule, '{key}', jsonb_build_array('', a.attname, '')) INTO rule
        FROM pg_constraint AS c JOIN pg_attribute AS a ON a.attrelid = c.conrelid AND c.conkey = ARRAY[a.attnum]
        WHERE c.conrelid = relation AND c.contype = 'p';
        IF NOT FOUND THEN
            RAISE EXCEPTION '%, which has no primary key of one column; say how a row gives the key of its message, as in '
                '`key = "order_id"` or `key = "{shop}/{id}"`', subject;
        END IF;
    END IF;
    SELECT (rule -> 'columns') || jsonb_agg(word) INTO used
    FROM jsonb_array_elements(rule -> 'key') WITH ORDINALITY AS template (word, n) WHERE n % 2 = 0;
    SELECT jsonb_agg(attname ORDER BY attnum) INTO existing FROM pg_attribute WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped;
    SELECT name INTO missing FROM jsonb_array_elements(used) AS name WHERE NOT existing @> name;
    IF FOUND THEN
        RAISE EXCEPTION '%, which has no column %; name one of %', subject, missing, existing;
    END IF;
    SELECT to_jsonb(attname) INTO unseen FROM pg_attribute WHERE attrelid = relation AND attgenerated = 'v' AND used ? attname;
    IF FOUND THEN
        RAISE EXCEPTION '%, whose column % is virtual, so no trigger sees its value; make it STORED, or name the columns that it is '
            'computed from', subject, unseen;
    END IF;
    IF rule -> 'columns' <> '[]' THEN
        rule := jsonb_set(rule, '{columns}', used);
    END IF;
END
$$;

-- Installs these rules in place of the earlier ones of their topics. A table's rules are the argument of its triggers, and a comment
-- holds a readable copy. A table whose rules stay the same is not locked.
CREATE OR REPLACE FUNCTION "public"."outbox_test_install"(declared jsonb) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    target record;
    part regclass;
BEGIN
    FOR target IN
        WITH installed AS (
            SELECT tgrelid AS relation, obj_description(oid, 'pg_trigger')::jsonb AS rules FROM pg_trigger
            WHERE tgfoid = '"public"."outbox_test_changed"'::regproc AND obj_description(oid, 'pg_trigger') IS NOT NULL
        ), wanted AS (
            SELECT relation, jsonb_agg(rule ORDER BY rule) AS rules FROM (
                SELECT relation, rule FROM installed, jsonb_array_elements(rules) AS rule
                WHERE NOT declared @> jsonb_build_array(jsonb_build_object('topic', rule -> 'topic'))
                UNION
                SELECT relation, rule FROM jsonb_array_elements(declared) AS given, "public"."outbox_test_resolve"(given)
            ) AS merged GROUP BY relation
        )
        SELECT relation::regclass AS name, coalesce(wanted.rules, '[]') AS rules FROM wanted FULL JOIN installed USING (relation)
        WHERE coalesce(wanted.rules, '[]') IS DISTINCT FROM installed.rules
    LOOP
        EXECUTE format('CREATE OR REPLACE TRIGGER "outbox_test_rows" AFTER INSERT OR UPDATE OR DELETE ON %s
            FOR EACH ROW EXECUTE FUNCTION "public"."outbox_test_changed"(%L)', target.name, target.rules);
        EXECUTE format('COMMENT ON TRIGGER "outbox_test_rows" ON %s IS %L', target.name, target.rules);
        -- Partitions inherit only row triggers.
        FOR part IN SELECT target.name UNION SELECT relid FROM pg_partition_tree(target.name) LOOP
            EXECUTE format('CREATE OR REPLACE TRIGGER "outbox_test_table" BEFORE TRUNCATE ON %s
                EXECUTE FUNCTION "public"."outbox_test_changed"(%L)', part, target.rules);
        END LOOP;
    END LOOP;
END
$$;

DO $$
BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger
        WHERE tgrelid = '"public"."outbox"'::regclass AND tgfoid = '"public"."outbox_test_publish"'::regproc)
    THEN
        -- A BEFORE trigger also sees a duplicate that ON CONFLICT then drops. The UPDATE is that of `replace`.
        CREATE TRIGGER "outbox_test_publish" BEFORE INSERT ON "public"."outbox"
            FOR EACH ROW EXECUTE FUNCTION "public"."outbox_test_publish"();
        CREATE TRIGGER "outbox_test_replace" BEFORE UPDATE OF payload ON "public"."outbox"
            FOR EACH ROW WHEN (NEW.state = 'pending') EXECUTE FUNCTION "public"."outbox_test_publish"();
    END IF;
    -- The deferred trigger is on a table of its own, because a TRUNCATE can't have one, and because a table with pending triggers
    -- can't be altered.
    IF to_regclass('"public"."outbox_test_changes"') IS NULL THEN
        CREATE UNLOGGED TABLE "public"."outbox_test_changes" (change text, messages jsonb);
        CREATE CONSTRAINT TRIGGER "outbox_test_check" AFTER INSERT ON "public"."outbox_test_changes" DEFERRABLE INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION "public"."outbox_test_check"();
    END IF;
END
$$;
