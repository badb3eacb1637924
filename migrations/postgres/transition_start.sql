-- Creates the trigger that decodes the stored rows of table formats 2 and 6. Migration 9 only updates those rows to themselves, so
-- without this trigger they would stay encoded. `transition_end.sql` drops it again.

-- Earlier formats did not record which topics have a handler without a name.
INSERT INTO "public"."outbox_settings" ("name", "value")
VALUES ('transition', 'the stored rows are being decoded'), ('unnamed handlers', 'unknown');

-- Moves the facts that formats 2 and 6 encoded into their columns. Decoding a row twice changes nothing.
--
-- Headers are edited as text, because the JSON functions reject \u0000. The patterns write a single double quote as \u0022.
CREATE OR REPLACE FUNCTION "public"."outbox_decode"() RETURNS trigger LANGUAGE plpgsql AS $body$
DECLARE
    part text[];
    value text[];
    header text;
    member text;
    headers text;
BEGIN
    IF strpos(NEW.topic, '/') > 0 OR strpos(NEW.topic, '@') > 0 THEN
        part := regexp_match(NEW.topic, '^([a-z0-9._-]{1,255})(?:@([a-z0-9._-]*))?(?:/(0[0-9]|1[0-5])(?:k([0-9a-f]{16}))?)?$');
    END IF;
    IF part IS NOT NULL THEN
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
        IF part[3] IS NOT NULL AND NEW.dedup_key IS NOT NULL THEN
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
                NEW.late_replacements := value[1]::int;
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

    RETURN NEW;
END
$body$;

CREATE TRIGGER "outbox_decode" BEFORE UPDATE OF "topic" ON "public"."outbox"
    FOR EACH ROW EXECUTE FUNCTION "public"."outbox_decode"();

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
