-- Decodes the rows that earlier formats wrote, and adds a view and a function for people and programs that use plain SQL.
--
-- Publishers continue while this script runs, unless they change a row that it has decoded. `outbox::migrate` first runs the UPDATE in
-- chunks of the primary key, so that little is left for it here.

-- The update fires the trigger of the transition, which does the decoding. A new database has neither the trigger nor rows.
UPDATE "public"."outbox" SET "topic" = "topic"
WHERE "token" IS NOT NULL OR strpos("topic", '/') > 0 OR strpos("topic", '@') > 0 OR "version" BETWEEN 2140010000 AND 2141169999
    OR strpos("headers"::text, 'outbox-expires') > 0 OR strpos("headers"::text, 'outbox-replaces') > 0;

UPDATE "public"."outbox_discarded"
SET "topic" = split_part("topic", '@', 1), "subscriber" = coalesce(substring("topic" FROM '@([^/]+)'), '(unnamed)')
WHERE "topic" ~ '^[a-z0-9._-]+@[a-z0-9._-]*(/[0-9a-fk]+)?$';

UPDATE "public"."outbox_journal"
SET "topic" = split_part("topic", '@', 1), "subscriber" = coalesce(substring("topic" FROM '@([^/]+)'), '(unnamed)')
WHERE "topic" ~ '^[a-z0-9._-]+@[a-z0-9._-]*(/[0-9a-fk]+)?$';

UPDATE "public"."outbox_discarded"
SET "version" = "version" % 10000
WHERE "version" BETWEEN 2140010000 AND 2141169999 AND "version" % 1000000 / 10000 <= 16 AND "version" % 10000 > 0;

-- What each message is waiting for. The view is for people: relays don't use it, and its wording may change.
CREATE VIEW "public"."outbox_status" AS
SELECT o."id", o."topic", o."subscriber", o."key", o."version", o."state",
    CASE
        WHEN o."remembered_until" IS NOT NULL THEN 'delivered, and remembered until its dedup window ends'
        WHEN o."state" = 'delivered' THEN 'delivered, and kept until it is purged'
        WHEN o."state" = 'dead' AND o."blocked_key" <> 0 THEN 'dead letter that blocks its key: waiting for an operator'
        WHEN o."state" = 'dead' THEN 'dead letter: waiting for an operator'
        WHEN o."state" = 'processing' AND o."leased_until" > statement_timestamp() OR lane."leased_until" > statement_timestamp()
            THEN 'in flight: waiting for its handler'
        WHEN EXISTS (SELECT FROM "public"."outbox_pauses" AS pause
            WHERE pause."topic" IN (o."topic" COLLATE "C", '*') AND pause."subscriber" IN ('', o."subscriber"))
            THEN 'paused: waiting for an operator to resume it'
        WHEN o."state" = 'processing' OR lane."lane" IS NOT NULL THEN 'lease expired: waiting for a relay to take it over'
        WHEN o."retry_at" > statement_timestamp() THEN 'failed, and blocks its key: waiting for its next attempt'
        WHEN o."blocked_key" <> 0 AND o."retry_at" IS NULL THEN 'blocked: waiting for the earlier messages of its key'
        WHEN o."available_at" > statement_timestamp() AND o."attempts" > 0 THEN 'failed: waiting for its next attempt'
        WHEN o."available_at" > statement_timestamp() THEN 'scheduled: waiting for its due time'
        WHEN o."subscriber" = '' AND EXISTS (SELECT FROM "public"."outbox_subscribers" AS s WHERE s."topic" = o."topic" COLLATE "C")
            THEN 'due: waiting to be copied for its subscribers'
        WHEN EXISTS (SELECT FROM "public"."outbox_outages" AS outage
            WHERE outage."topic" = o."topic" COLLATE "C" AND outage."subscriber" = replace(o."subscriber", '(unnamed)', '')
                AND outage."until" > statement_timestamp())
            THEN 'handler unavailable: waiting for the outage to end'
        WHEN o."lane" <> 0 THEN 'due: waiting for its turn in its lane'
        ELSE 'due: waiting for a relay'
    END AS "status",
    coalesce(o."message_id", o."id") AS "message_id", o."attempts", o."created_at",
    coalesce(o."retry_at", o."available_at") AS "due_at", o."settled_at"
FROM "public"."outbox" AS o
-- A message that was claimed without an update is still pending. Its lane lists it, and has its lease.
LEFT JOIN "public"."outbox_lanes" AS lane
    ON (lane."topic", lane."subscriber", lane."lane") = (o."topic" COLLATE "C", o."subscriber", o."lane")
    AND o."state" = 'pending' AND o."fencing_token" IS NOT NULL AND o."id" = ANY(lane."in_flight");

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
    due := clock_timestamp() + coalesce(delay, interval '0');
    INSERT INTO "public"."outbox" ("id", "topic", "version", "key", "payload", "headers", "dedup_key", "available_at",
        "expires_from", "expires_after_ms", "on_expiry", "dedup_window_ms")
    VALUES (id, topic, version, key, payload, headers, dedup_key, due, CASE WHEN expires_after IS NOT NULL THEN due END,
        ceil(extract(epoch FROM expires_after) * 1000), CASE WHEN expires_after IS NOT NULL THEN on_expiry END,
        ceil(extract(epoch FROM dedup_window) * 1000))
    ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;

    IF NOT wake THEN
        RETURN id;
    END IF;
    -- For another table, the library puts in that table's lock and channel.
    PERFORM CASE WHEN pg_try_advisory_xact_lock_shared(1869968482, 1823455867) THEN NULL ELSE pg_notify('outbox_6cafba7b', '') END;
    RETURN id;
END
$$;

-- The function has the privileges of its caller.
GRANT EXECUTE ON FUNCTION "public"."outbox_publish"(
    text, json, text, integer, uuid, json, text, interval, interval, text, boolean, interval) TO PUBLIC;

-- Whoever can read the messages and the pauses can read the view. Before Postgres 15 a view always has the privileges of its owner,
-- and would bypass row-level security, so a table that uses it gets no grants.
DO $$
DECLARE
    messages CONSTANT pg_class := pg_class FROM pg_class WHERE oid = '"public"."outbox"'::regclass;
    reader oid;
    routine regprocedure;
BEGIN
    IF current_setting('server_version_num')::int >= 150000 THEN
        ALTER VIEW "public"."outbox_status" SET (security_invoker = true);
    END IF;
    BEGIN
        -- The owner of the table must be able to end the transition, and to run later migrations.
        EXECUTE format('ALTER VIEW "public"."outbox_status" OWNER TO %s', messages.relowner::regrole);
        FOR routine IN SELECT oid FROM pg_proc WHERE oid IN (
            to_regprocedure('"public"."outbox_publish"'
                || '(text, json, text, integer, uuid, json, text, interval, interval, text, boolean, interval)'),
            to_regprocedure('"public"."outbox_has_copies"(uuid)'), to_regprocedure('"public"."outbox_queue_hash"(text, text)'),
            to_regproc('"public"."outbox_check"'), to_regproc('"public"."outbox_decode"'), to_regproc('"public"."outbox_gate"'))
        LOOP
            EXECUTE format('ALTER FUNCTION %s OWNER TO %s', routine, messages.relowner::regrole);
        END LOOP;
    EXCEPTION WHEN insufficient_privilege THEN
        -- The owner may not create objects in this schema.
    END;
    FOR reader IN SELECT grantee FROM aclexplode(messages.relacl) WHERE privilege_type = 'SELECT'
            AND (current_setting('server_version_num')::int >= 150000 OR NOT messages.relrowsecurity)
        INTERSECT
        SELECT grantee FROM pg_class, aclexplode(relacl) WHERE oid = '"public"."outbox_pauses"'::regclass AND privilege_type = 'SELECT'
    LOOP
        EXECUTE format('GRANT SELECT ON "public"."outbox_status" TO %s',
            CASE reader WHEN 0 THEN 'PUBLIC' ELSE reader::regrole::text END);
    END LOOP;
END
$$;
