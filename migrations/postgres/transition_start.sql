-- Starts the transition. Publishers of formats 2 and 6 keep writing their encodings, which a trigger decodes, while other triggers
-- stop the relays of those formats. `outbox migrate --end-transition` removes all of this.

-- Earlier formats did not record which topics have a handler without a name.
INSERT INTO "public"."outbox_settings" ("name", "value")
VALUES ('transition', 'publishers of formats 2 to 6 may be running'), ('unnamed handlers', 'unknown');

-- Publishers of format 2 look up a dedup key in the collation of its column, which the new index may not have. On a large table, build
-- this index beforehand too, unless the column `dedup_key` has the collation C.
--
--> CREATE INDEX CONCURRENTLY IF NOT EXISTS "outbox_old_dedup" ON "public"."outbox" ("topic", "dedup_key") WHERE "dedup_key" IS NOT NULL;
DO $$
BEGIN
    IF (SELECT collname <> 'C' FROM pg_attribute JOIN pg_collation ON pg_collation.oid = attcollation
        WHERE attrelid = '"public"."outbox"'::regclass AND attname = 'dedup_key')
    THEN
        CREATE INDEX IF NOT EXISTS "outbox_old_dedup" ON "public"."outbox" ("topic", "dedup_key") WHERE "dedup_key" IS NOT NULL;
    END IF;
END
$$;

-- Moves the facts that formats 2 and 6 encoded into their columns. Decoding a row twice changes nothing. Migration 9 decodes the
-- stored rows by updating them.
--
-- Headers are edited as text, because the JSON functions reject \u0000. The patterns write a single double quote as \u0022.
CREATE OR REPLACE FUNCTION "public"."outbox_decode"() RETURNS trigger LANGUAGE plpgsql AS $body$
DECLARE
    is_rescheduled boolean;
    part text[];
    value text[];
    header text;
    member text;
    headers text;
BEGIN
    -- The relays' own updates change the state or the fencing token, or move the row into a lane. The test kit moves all times.
    is_rescheduled := TG_OP = 'UPDATE' AND NEW.available_at <> OLD.available_at AND NEW.state = 'pending' AND OLD.state = 'pending'
        AND NEW.lane = OLD.lane AND NEW.fencing_token IS NOT DISTINCT FROM OLD.fencing_token AND NEW.created_at = OLD.created_at;

    IF strpos(NEW.topic, '/') > 0 OR strpos(NEW.topic, '@') > 0 THEN
        part := regexp_match(NEW.topic, '^([a-z0-9._-]{1,255})(?:@([a-z0-9._-]*))?(?:/(0[0-9]|1[0-5])(?:k([0-9a-f]{16}))?)?$');
    END IF;
    IF part IS NOT NULL THEN
        IF TG_OP = 'UPDATE' AND NEW.topic <> OLD.topic THEN
            RAISE object_not_in_prerequisite_state USING MESSAGE = 'the tables of the outbox have format 8 or later, '
                || 'in which a topic has no lane or subscriber as a suffix; update the `outbox` crate of this program';
        END IF;
        NEW.topic := part[1];
        IF part[2] IS NOT NULL THEN
            NEW.subscriber := CASE part[2] WHEN '' THEN '(unnamed)' ELSE part[2] END;
            NEW.message_id := NEW.id;
        END IF;
        IF part[3] IS NOT NULL THEN
            NEW.lane := part[3]::int + 1;
            NEW.sealed := starts_with(NEW.payload::text, '{"outbox-sealed":');
        END IF;
        IF part[4] IS NOT NULL THEN
            -- 0 means that the key is not blocked, so the library uses 16 in place of that hash.
            NEW.blocked_key := coalesce(nullif(('x' || part[4])::bit(64)::bigint, 0), 16);
            IF NEW.state = 'pending' AND NEW.unsettled = 0 THEN
                NEW.retry_at := NEW.leased_until;
                NEW.leased_until := NULL;
            END IF;
        END IF;
        -- A dedup key was only unique within its lane. If another row has it, the message stays, without the key.
        IF TG_OP = 'UPDATE' AND part[3] IS NOT NULL AND NEW.dedup_key IS NOT NULL THEN
            IF EXISTS (SELECT FROM "public"."outbox" AS o WHERE o.dedup_key = NEW.dedup_key COLLATE "C"
                AND (o.topic = NEW.topic COLLATE "C" AND o.subscriber = NEW.subscriber
                    OR o.topic = split_part(OLD.topic, '/', 1) COLLATE "C" AND o.subscriber = ''))
            THEN
                NEW.dedup_key := NULL;
            END IF;
        END IF;
    END IF;

    IF NEW.token = '00000000-0000-0000-0000-000000000000' AND NEW.state = 'processing' THEN
        -- The row waits in its lane, and `leased_until` is its position.
        NEW.state := 'pending';
        NEW.unsettled := 0;
        NEW.available_at := coalesce(NEW.leased_until, NEW.available_at);
        NEW.leased_until := NULL;
        NEW.fencing_token := CASE WHEN NEW.lane > 0 AND NEW.blocked_key = 0 THEN gen_random_uuid() END;
        NEW.token := NULL;
    ELSIF NEW.token IS NOT NULL THEN
        -- An old relay has claimed the row, and can't settle it any more. The row is reclaimed when its lease expires.
        NEW.fencing_token := coalesce(NEW.fencing_token, CASE WHEN NEW.state = 'processing' THEN NEW.token END);
        NEW.token := NULL;
    END IF;

    IF strpos(NEW.headers::text, 'outbox-') > 0 THEN
        headers := NEW.headers::text;
        FOREACH header IN ARRAY ARRAY['outbox-replaces', 'outbox-expires', 'outbox-message-id'] LOOP
            CONTINUE WHEN strpos(headers, header) = 0 OR header = 'outbox-message-id' AND part[2] IS NULL;
            member := format($$\s*"%s"\s*:\s*"((?:[^\u0022\\]|\\.)*)"$$, header);
            -- The last occurrence counts. A malformed value stays in the headers.
            value := regexp_match(coalesce(substring(headers FROM '^.*,' || member), substring(headers FROM '^[^{]*[{]' || member)),
                CASE header
                    WHEN 'outbox-replaces' THEN '^([0-9]{1,9})$'
                    WHEN 'outbox-expires' THEN '^(?:(@?)([0-9]{1,11}(?:[.][0-9]{1,30})?)[+])?'
                        || '(?:never|([0-9]{1,15}(?:[.][0-9]{1,30})?)( delete)?)$'
                    ELSE '^([0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12})$'
                END);
            CONTINUE WHEN value IS NULL;
            IF header = 'outbox-message-id' THEN
                NEW.message_id := value[1];
            ELSIF header = 'outbox-replaces' THEN
                -- An old publisher can't read the count from the column, so it writes 1 for every late replacement.
                NEW.late_replacements := CASE value[1]::int WHEN 0 THEN 0 ELSE GREATEST(value[1]::int, OLD.late_replacements + 1) END;
                -- An old `replace` always writes this header, and its version and headers describe the new payload completely.
                IF TG_OP = 'UPDATE' AND OLD.headers::text IS DISTINCT FROM headers THEN
                    IF OLD.subscriber <> '' OR OLD.lane <> 0 THEN
                        RAISE object_not_in_prerequisite_state USING MESSAGE = 'this program cannot replace a message that is in a '
                            || 'lane or belongs to a subscriber; update its `outbox` crate';
                    END IF;
                    NEW.sealed := false;
                    NEW.share := 0;
                    NEW.expires_from := NULL;
                    NEW.expires_after_ms := NULL;
                    NEW.on_expiry := NULL;
                    -- At the limit the message gives up its dedup key, so that it is not replaced forever.
                    IF NEW.late_replacements > 100 THEN
                        NEW.dedup_key := NULL;
                    END IF;
                END IF;
            ELSIF value[3] IS NULL THEN
                NEW.on_expiry := coalesce(NEW.on_expiry, 'deliver');
            ELSE
                -- A column that is set overrides its part of the header.
                NEW.expires_from := coalesce(NEW.expires_from, LEAST(NEW.available_at, GREATEST(NEW.created_at,
                    CASE value[1] WHEN '@' THEN timestamptz 'epoch' ELSE NEW.created_at END
                        + coalesce(value[2]::float8, 0) * interval '1 second')));
                NEW.expires_after_ms := coalesce(NEW.expires_after_ms, ceil(value[3]::numeric * 1000));
                NEW.on_expiry := coalesce(NEW.on_expiry, CASE WHEN value[4] IS NULL THEN 'dead' ELSE 'delete' END);
            END IF;
            headers := regexp_replace(headers, ',' || member, '', 'g');
            headers := regexp_replace(headers, '^([^{]*[{])' || member || '[[:space:]]*,?', $$\1$$);
            NEW.headers := CASE WHEN headers !~ '^[^{]*[{][[:space:]]*[}]' THEN headers::json END;
        END LOOP;
    END IF;

    -- The digits are 214, then 1 if the payload is sealed, two for the share, and four for the version.
    IF NEW.version BETWEEN 2140010000 AND 2141169999 THEN
        IF NEW.version % 1000000 / 10000 <= 16 AND NEW.version % 10000 > 0 THEN
            NEW.sealed := NEW.sealed OR NEW.version >= 2141000000;
            NEW.share := CASE WHEN NEW.lane = 0 THEN NEW.version % 1000000 / 10000 ELSE 0 END;
            NEW.version := NEW.version % 10000;
        END IF;
    END IF;

    -- A message for change data capture is inserted as delivered. Only relays use lanes and shares.
    IF TG_OP = 'INSERT' AND NEW.state = 'delivered' THEN
        NEW.lane := 0;
        NEW.share := 0;
    END IF;

    IF is_rescheduled THEN
        IF NEW.lane <> 0 THEN
            RAISE object_not_in_prerequisite_state USING MESSAGE = 'a message of an ordered topic cannot be rescheduled, '
                || 'because it has a position in the order of its key';
        END IF;
        IF NEW.expires_after_ms IS NOT NULL AND NEW.expires_from IS NOT DISTINCT FROM coalesce(OLD.expires_from, NEW.expires_from) THEN
            NEW.expires_from := NEW.available_at;
        END IF;
    END IF;
    RETURN NEW;
END
$body$;

CREATE TRIGGER "outbox_decode" BEFORE INSERT OR UPDATE OF "topic", "version", "headers", "available_at" ON "public"."outbox"
    FOR EACH ROW EXECUTE FUNCTION "public"."outbox_decode"();

-- Rejects the statements of earlier formats that would do harm.
CREATE OR REPLACE FUNCTION "public"."outbox_gate"() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF TG_LEVEL = 'ROW' THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'this program cannot cancel a message that is in a lane or belongs to '
            || 'a subscriber; update its `outbox` crate';
    END IF;
    -- A purge and a discard use no column that has gone, so only their text identifies them. An old purge would take the rows of all
    -- subscribers, and the dead letters that block a key.
    IF TG_OP = 'UPDATE'
        OR current_query() LIKE '%WHERE o.topic = $1 %AND o.version = $2 AND o.state = ''d%'
            || '<= timestamptz ''epoch'' + $3 * interval ''1 microsecond''%ORDER BY coalesce(o.settled_at, o.created_at), o.id%'
        OR current_query() LIKE '%WITH discarded AS (%AS noted%(id, topic, version, %attempts, redrives, errors, reason, '
            || 'created_at, died_at)%ON CONFLICT (id) DO UPDATE SET topic = excluded.topic, version = excluded.version, key%'
    THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'the tables of the outbox have format 8 or later, in which this '
            || 'program can only publish; update its `outbox` crate';
    END IF;
    RETURN NULL;
END
$$;

-- Every old claim, reclaim, settle and redrive that updates a row also sets `token`. The trigger fires even if no row matches.
CREATE TRIGGER "outbox_gate" BEFORE UPDATE OF "token" OR DELETE ON "public"."outbox"
    FOR EACH STATEMENT EXECUTE FUNCTION "public"."outbox_gate"();

-- An old `cancel` recognized the rows of lanes and subscribers by their topic. Now it would delete a message that is in flight, or
-- only one of its copies, and report success.
CREATE TRIGGER "outbox_cancel" AFTER DELETE ON "public"."outbox" FOR EACH ROW
    WHEN (OLD."state" = 'pending' AND (OLD."lane" <> 0 OR OLD."subscriber" <> '') AND (
        current_query() LIKE 'DELETE FROM "%"."%" WHERE id = $1 AND state = ''pending'''
        OR current_query() LIKE 'DELETE FROM "%"."%" WHERE id = ($1::text::json->>0)::uuid AND state = ''pending''%'))
    EXECUTE FUNCTION "public"."outbox_gate"();

-- Subscribers' copies had topics of their own, which a reader of the table's changes could ignore. Postgres 14 has no row filters.
DO $$
DECLARE
    reader name;
BEGIN
    FOR reader IN SELECT pubname FROM pg_publication JOIN pg_publication_tables AS listed USING (pubname)
        WHERE pubinsert AND format('%I.%I', schemaname, tablename) = (
                SELECT format('%s.%I', relnamespace::regnamespace, relname) FROM pg_class WHERE oid = '"public"."outbox"'::regclass)
            AND coalesce(to_jsonb(listed)->>'rowfilter', '') NOT LIKE '%subscriber%'
            AND EXISTS (SELECT FROM "public"."outbox_subscribers")
    LOOP
        RAISE WARNING 'the publication % will see the subscribers'' copies of a message under the topic of the message', reader
            USING HINT = 'Publish only inserts, with the row filter WHERE (subscriber = ''''), '
                || 'or make its reader skip the rows that have a subscriber.';
    END LOOP;
END
$$;
