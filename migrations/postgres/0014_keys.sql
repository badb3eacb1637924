-- Adds what `replace` needs in order to wait for the earlier call, frees dedup keys whose period has ended, keeps the order of messages
-- when the clock steps back, and records the services of each topic. No table is rewritten, no index changes, and the tables are locked only at
-- the end.

-- This fails if migration 9 was skipped, which would later replace the new function.
DO $$
BEGIN
    PERFORM CAST('"public"."outbox_publish"' AS regproc);
END
$$;

-- The newest time that an ordered message has got, in microseconds. A sequence belongs to no transaction, so publishers neither wait for
-- each other nor conflict.
CREATE SEQUENCE IF NOT EXISTS "public"."outbox_clock";

-- Returns the time of an ordered message. For several messages, it returns the first of as many consecutive microseconds. If the clock has
-- stepped back, the time continues from the newest one instead, so that no message overtakes an earlier one. That is limited to a minute,
-- or a clock that was once a year ahead would stop all ordered topics for a year.
CREATE OR REPLACE FUNCTION "public"."outbox_stamp"(messages integer) RETURNS timestamptz
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    newest bigint := pg_sequence_last_value('"public"."outbox_clock"');
    first bigint := date_part('epoch', clock_timestamp()) * 1000000;
BEGIN
    IF newest - first BETWEEN 0 AND 60000000 THEN
        first := (SELECT max(nextval('"public"."outbox_clock"')) - count(*) + 1 FROM generate_series(1, LEAST(messages, 1000)));
    ELSE
        newest := setval('"public"."outbox_clock"', first + LEAST(GREATEST(messages, 1), 1000) - 1);
    END IF;
    RETURN timestamptz 'epoch' + first * interval '1 microsecond';
END
$$;

-- Every role that publishes needs it, and needs no privilege on the sequence.
GRANT EXECUTE ON FUNCTION "public"."outbox_stamp"(integer) TO PUBLIC;

-- The rules for a message's row. A row that a relay could not read would stop its whole route, so the table rejects it.
--
-- CHECK constraints would do the same, but Postgres parses them again for every statement, which takes most of the time of a publish.
--
-- The function also stamps a new message that has a key and is due at once, because its topic may be ordered. A trigger of its own would
-- slow down every publish. The last condition covers a clock that steps back during the INSERT.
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
    IF TG_OP <> 'INSERT' OR NEW.key IS NULL THEN
        RETURN NEW;
    ELSIF NEW.message_id IS NULL AND NEW.state = 'pending'
        AND (NEW.available_at BETWEEN statement_timestamp() AND clock_timestamp()
            OR clock_timestamp() < statement_timestamp() AND NEW.available_at < statement_timestamp() + interval '1 second')
    THEN
        IF NEW.expires_from = NEW.available_at THEN
            NEW.expires_from := "public"."outbox_stamp"(1);
            NEW.available_at := NEW.expires_from;
        ELSE
            NEW.available_at := "public"."outbox_stamp"(1);
        END IF;
        -- Otherwise the message would look delayed.
        NEW.created_at := CASE WHEN NEW.created_at >= statement_timestamp() THEN clock_timestamp() ELSE NEW.created_at END;
    END IF;
    RETURN NEW;
END
$$;

-- Frees a dedup key whose period has ended, which a relay may not have done yet. Returns whether it is worth publishing again: no
-- delivered message has the key now. A denied statement would abort the caller's transaction, so the privileges are checked first.
CREATE OR REPLACE FUNCTION "public"."outbox_free_key"(of_topic text, taken text) RETURNS boolean
LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
    IF NOT (has_table_privilege('"public"."outbox"', 'SELECT') AND has_column_privilege('"public"."outbox"', 'dedup_key', 'UPDATE')) THEN
        RETURN false;
    END IF;
    UPDATE "public"."outbox" SET "dedup_key" = NULL
    WHERE "topic" = of_topic COLLATE "C" AND "dedup_key" = taken COLLATE "C" AND "state" || '' = 'delivered'
        AND CASE WHEN "dedup_window_ms" IS NULL THEN "remembered_until" IS NOT NULL
            ELSE coalesce("remembered_until", coalesce("settled_at", "created_at")
                + LEAST(GREATEST("dedup_window_ms", 0), 3155760000000) * interval '1 millisecond') <= clock_timestamp() END;
    RETURN NOT EXISTS (SELECT FROM "public"."outbox"
        WHERE "topic" = of_topic COLLATE "C" AND "dedup_key" = taken COLLATE "C" AND "state" || '' = 'delivered');
END
$$;

-- The function has the privileges of its caller.
GRANT EXECUTE ON FUNCTION "public"."outbox_free_key"(text, text) TO PUBLIC;

-- Validates a message, publishes it in the caller's transaction, and notifies listening relays. Returns the message's id, or NULL if a
-- message with this id or dedup key already exists. The caller needs INSERT on the table, and SELECT if it passes an id.
CREATE OR REPLACE FUNCTION "public"."outbox_publish"(
    topic text, payload json, key text DEFAULT NULL, version integer DEFAULT 1, id uuid DEFAULT NULL, headers json DEFAULT NULL,
    dedup_key text DEFAULT NULL, delay interval DEFAULT NULL, expires_after interval DEFAULT NULL, on_expiry text DEFAULT 'dead',
    wake boolean DEFAULT true, dedup_window interval DEFAULT NULL
) RETURNS uuid LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    broken text;
    due timestamptz;
    -- The setting names a table, so that it does not apply to the database's other outboxes.
    is_captured boolean := nullif(current_setting('outbox.captured', true), '')::regclass = '"public"."outbox"'::regclass;
BEGIN
    broken := CASE
        WHEN topic IS NULL OR topic COLLATE "C" !~ '^[a-z0-9._-]+$' OR octet_length(topic) > 255
            THEN 'topic must be 1 to 255 lowercase ASCII letters, digits, `-`, `_` or `.`'
        WHEN payload IS NULL THEN 'payload must not be NULL'
        WHEN version IS NULL OR version < 1 THEN 'version must be at least 1'
        WHEN octet_length(key) > 1024 THEN 'key must have at most 1024 bytes'
        WHEN octet_length(dedup_key) > 1024 THEN 'dedup_key must have at most 1024 bytes'
        WHEN json_typeof(headers) <> 'object' THEN 'headers must be a JSON object'
        WHEN delay < interval '0' THEN 'delay must not be negative'
        WHEN expires_after <= interval '0' THEN 'expires_after must be positive'
        WHEN dedup_window <= interval '0' THEN 'dedup_window must be positive'
        WHEN dedup_window IS NOT NULL AND id IS NULL AND dedup_key IS NULL THEN 'dedup_window needs an id or a dedup_key'
        WHEN on_expiry IS NULL OR on_expiry NOT IN ('dead', 'delete') THEN 'on_expiry must be dead or delete'
        WHEN is_captured AND (delay > interval '0' OR expires_after IS NOT NULL OR dedup_key IS NOT NULL AND dedup_window IS NULL)
            THEN 'change data capture reads it immediately, so it takes no delay or expires_after, and a dedup_key needs a dedup_window'
    END;
    IF broken IS NULL AND headers IS NOT NULL THEN
        SELECT CASE WHEN json_typeof(header.value) <> 'string' THEN 'the values of headers must be strings'
            ELSE 'the header ' || header.key || ' is reserved for the outbox' END INTO broken
        FROM json_each(headers) AS header
        WHERE json_typeof(header.value) <> 'string'
            OR header.key IN ('outbox-expires', 'outbox-replaces', 'outbox-message-id', 'outbox-position');
    END IF;
    IF broken IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the message cannot be published: ' || broken;
    END IF;

    IF id IS NULL THEN
        id := gen_random_uuid();
    -- If a fan-out commits just after this, the message is inserted again, and the next fan-out skips the copies that exist.
    ELSIF "public"."outbox_has_copies"(id) THEN
        RETURN NULL;
    END IF;

    -- Relays sort the rows of an ordered topic into lanes. They rely on the transaction having its id before the clock is read.
    PERFORM pg_current_xact_id();
    FOR try IN 1..2 LOOP
        due := clock_timestamp() + coalesce(delay, interval '0');
        INSERT INTO "public"."outbox" ("id", "topic", "version", "key", "payload", "headers", "dedup_key", "available_at",
            "expires_from", "expires_after_ms", "on_expiry", "dedup_window_ms", "state", "settled_at")
        VALUES (id, topic, version, key, payload, headers, dedup_key, due, CASE WHEN expires_after IS NOT NULL THEN due END,
            ceil(extract(epoch FROM expires_after) * 1000), CASE WHEN expires_after IS NOT NULL THEN on_expiry END,
            ceil(extract(epoch FROM dedup_window) * 1000), CASE WHEN is_captured THEN 'delivered' ELSE 'pending' END,
            CASE WHEN is_captured THEN due END)
        ON CONFLICT DO NOTHING;
        EXIT WHEN FOUND;
        IF try = 2 OR dedup_key IS NULL OR NOT "public"."outbox_free_key"(topic, dedup_key) THEN
            RETURN NULL;
        END IF;
    END LOOP;

    IF NOT wake OR is_captured THEN
        RETURN id;
    END IF;
    -- For another table, the library puts in that table's lock and channel.
    PERFORM CASE WHEN pg_try_advisory_xact_lock_shared(1869968482, 1823455867) THEN NULL ELSE pg_notify('outbox_6cafba7b', '') END;
    RETURN id;
END
$$;

-- The owner of the message table must be able to back up the sequence, and to run later migrations. `outbox_stamp` runs as that role.
DO $$
DECLARE
    messages pg_class;
BEGIN
    SELECT * INTO messages FROM pg_class WHERE oid = '"public"."outbox"'::regclass;
    IF has_schema_privilege(messages.relowner, messages.relnamespace, 'USAGE') THEN
        EXECUTE format('ALTER SEQUENCE "public"."outbox_clock" OWNER TO %s', messages.relowner::regrole);
        EXECUTE format('ALTER FUNCTION "public"."outbox_stamp"(integer) OWNER TO %s', messages.relowner::regrole);
        EXECUTE format('ALTER FUNCTION "public"."outbox_free_key"(text, text) OWNER TO %s', messages.relowner::regrole);
    END IF;
EXCEPTION WHEN insufficient_privilege THEN
    -- The owner may not create objects in this schema.
END
$$;

ALTER TABLE "public"."outbox" ADD COLUMN "follows" uuid;

DROP TRIGGER "outbox_inserted" ON "public"."outbox";
CREATE TRIGGER "outbox_inserted" BEFORE INSERT ON "public"."outbox"
    FOR EACH ROW WHEN (NEW."seq" <> 0) EXECUTE FUNCTION "public"."outbox_check"();

ALTER TABLE "public"."outbox_journal" ADD COLUMN "request" bigint;

ALTER TABLE "public"."outbox_topics" ADD COLUMN "services" jsonb;
