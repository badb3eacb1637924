--
-- PostgreSQL database dump
--


-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: outbox_check(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_check() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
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


--
-- Name: outbox_decode(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_decode() RETURNS trigger
    LANGUAGE plpgsql
    AS $_$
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
$_$;


--
-- Name: outbox_gate(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_gate() RETURNS trigger
    LANGUAGE plpgsql
    AS $_$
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
$_$;


--
-- Name: outbox_has_copies(uuid); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_has_copies(message uuid) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    AS $$
BEGIN
    RETURN EXISTS (SELECT FROM "public"."outbox" WHERE "message_id" = message);
END
$$;


--
-- Name: outbox_publish(text, json, text, integer, uuid, json, text, interval, interval, text, boolean, interval); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_publish(topic text, payload json, key text DEFAULT NULL::text, version integer DEFAULT 1, id uuid DEFAULT NULL::uuid, headers json DEFAULT NULL::json, dedup_key text DEFAULT NULL::text, delay interval DEFAULT NULL::interval, expires_after interval DEFAULT NULL::interval, on_expiry text DEFAULT 'dead'::text, wake boolean DEFAULT true, dedup_window interval DEFAULT NULL::interval) RETURNS uuid
    LANGUAGE plpgsql
    AS $_$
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
$_$;


--
-- Name: outbox_queue_hash(text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_queue_hash(topic text, subscriber text) RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN hashtextextended((topic COLLATE "C"), hashtextextended((subscriber COLLATE "C"), (0)::bigint));


SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: outbox; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox (
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    topic text NOT NULL COLLATE pg_catalog."C",
    version integer DEFAULT 1 NOT NULL,
    key text,
    payload json NOT NULL,
    headers json,
    state text DEFAULT 'pending'::text NOT NULL,
    attempts integer DEFAULT 0 NOT NULL,
    unsettled integer DEFAULT 0 NOT NULL,
    token uuid,
    available_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    leased_until timestamp with time zone,
    dedup_key text COLLATE pg_catalog."C",
    errors jsonb DEFAULT '[]'::jsonb NOT NULL,
    redrives integer DEFAULT 0 NOT NULL,
    created_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    settled_at timestamp with time zone,
    subscriber text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    lane smallint DEFAULT 0 NOT NULL,
    blocked_key bigint DEFAULT 0 NOT NULL,
    sealed boolean DEFAULT false NOT NULL,
    share smallint DEFAULT 0 NOT NULL,
    seq bigint NOT NULL,
    fencing_token uuid,
    claimed_by uuid,
    retry_at timestamp with time zone,
    message_id uuid,
    copies integer,
    subscribers_as_of timestamp with time zone,
    expires_from timestamp with time zone,
    expires_after_ms bigint,
    on_expiry text,
    late_replacements integer,
    dedup_window_ms bigint,
    remembered_until timestamp with time zone,
    erased_at timestamp with time zone,
    source text COLLATE pg_catalog."C",
    source_id text COLLATE pg_catalog."C",
    reconvert boolean
)
WITH (autovacuum_vacuum_scale_factor='0.01', autovacuum_vacuum_threshold='1000', autovacuum_vacuum_insert_scale_factor='0.05', autovacuum_analyze_scale_factor='0.05', autovacuum_vacuum_cost_delay='0');


--
-- Name: outbox_discarded; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_discarded (
    id uuid NOT NULL,
    topic text NOT NULL,
    version integer NOT NULL,
    key text,
    attempts integer NOT NULL,
    redrives integer NOT NULL,
    errors jsonb NOT NULL,
    reason text NOT NULL,
    created_at timestamp with time zone NOT NULL,
    died_at timestamp with time zone NOT NULL,
    discarded_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    subscriber text NOT NULL COLLATE pg_catalog."C",
    message_id uuid
);


--
-- Name: outbox_history; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_history (
    version integer NOT NULL,
    min_reader integer NOT NULL,
    applied_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL
);


--
-- Name: outbox_inbox; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_inbox (
    consumer text NOT NULL COLLATE pg_catalog."C",
    message text NOT NULL COLLATE pg_catalog."C",
    fingerprint text,
    result text,
    "position" text COLLATE pg_catalog."C",
    handled_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL
);


--
-- Name: outbox_journal; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_journal (
    id uuid NOT NULL,
    part integer DEFAULT 0 NOT NULL,
    at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    operator text,
    role text DEFAULT CURRENT_USER,
    action text NOT NULL,
    topic text COLLATE pg_catalog."C",
    message uuid,
    key text,
    filter text,
    count bigint NOT NULL,
    reason text,
    replaced text,
    subscriber text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C"
);


--
-- Name: outbox_lanes; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_lanes (
    topic text NOT NULL COLLATE pg_catalog."C",
    subscriber text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    lane smallint NOT NULL,
    holder uuid NOT NULL,
    held_until timestamp with time zone NOT NULL,
    fencing_token uuid,
    in_flight uuid[],
    leased_until timestamp with time zone
);
ALTER TABLE ONLY public.outbox_lanes ALTER COLUMN in_flight SET STORAGE EXTERNAL;


--
-- Name: outbox_locks; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_locks (
    name text NOT NULL COLLATE pg_catalog."C",
    holder uuid NOT NULL,
    held_until timestamp with time zone NOT NULL
);


--
-- Name: outbox_outages; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_outages (
    topic text NOT NULL COLLATE pg_catalog."C",
    subscriber text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    handler text,
    reason text NOT NULL,
    since timestamp with time zone NOT NULL,
    until timestamp with time zone NOT NULL
);


--
-- Name: outbox_pauses; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_pauses (
    topic text NOT NULL COLLATE pg_catalog."C",
    subscriber text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    reason text,
    paused_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL
);


--
-- Name: outbox_received; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_received (
    source text NOT NULL COLLATE pg_catalog."C",
    source_id text NOT NULL COLLATE pg_catalog."C",
    received_at timestamp with time zone DEFAULT statement_timestamp() NOT NULL,
    topic_hash bigint,
    channel_hash bigint,
    digest text,
    key_hash bigint,
    written_at_ms bigint,
    reuses bigint
);


--
-- Name: outbox_relays; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_relays (
    id uuid NOT NULL,
    routes jsonb NOT NULL,
    started_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    seen_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    knows integer,
    name text,
    unavailable jsonb,
    service_file text,
    host text,
    build text,
    endpoints jsonb,
    activity jsonb
);


--
-- Name: outbox_schedules; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_schedules (
    topic text NOT NULL COLLATE pg_catalog."C",
    pattern_hash text NOT NULL COLLATE pg_catalog."C",
    last_tick timestamp with time zone NOT NULL,
    enabled_at timestamp with time zone
);


--
-- Name: outbox_seq_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.outbox ALTER COLUMN seq ADD GENERATED BY DEFAULT AS IDENTITY (
    SEQUENCE NAME public.outbox_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: outbox_settings; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_settings (
    name text NOT NULL COLLATE pg_catalog."C",
    value text NOT NULL
);


--
-- Name: outbox_sources; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_sources (
    name text NOT NULL COLLATE pg_catalog."C",
    holder uuid,
    held_until timestamp with time zone,
    "position" text,
    records bigint DEFAULT 0 NOT NULL,
    unrouted bigint DEFAULT 0 NOT NULL,
    routing bigint,
    routing_since bigint DEFAULT 0 NOT NULL,
    gaps bigint DEFAULT 0 NOT NULL,
    lost bigint DEFAULT 0 NOT NULL,
    last_gap text,
    last_gap_at timestamp with time zone,
    caught_up_at timestamp with time zone
);


--
-- Name: outbox_subscribers; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_subscribers (
    topic text NOT NULL COLLATE pg_catalog."C",
    subscriber text NOT NULL COLLATE pg_catalog."C",
    since timestamp with time zone DEFAULT clock_timestamp() NOT NULL
);


--
-- Name: outbox_status; Type: VIEW; Schema: public; Owner: -
--

CREATE VIEW public.outbox_status WITH (security_invoker='true') AS
 SELECT o.id,
    o.topic,
    o.subscriber,
    o.key,
    o.version,
    o.state,
        CASE
            WHEN (o.remembered_until IS NOT NULL) THEN 'delivered, and remembered until its dedup window ends'::text
            WHEN (o.state = 'delivered'::text) THEN 'delivered, and kept until it is purged'::text
            WHEN ((o.state = 'dead'::text) AND (o.blocked_key <> 0)) THEN 'dead letter that blocks its key: waiting for an operator'::text
            WHEN (o.state = 'dead'::text) THEN 'dead letter: waiting for an operator'::text
            WHEN (((o.state = 'processing'::text) AND (o.leased_until > statement_timestamp())) OR (lane.leased_until > statement_timestamp())) THEN 'in flight: waiting for its handler'::text
            WHEN (EXISTS ( SELECT
               FROM public.outbox_pauses pause
              WHERE ((pause.topic = ANY (ARRAY[(o.topic COLLATE "C"), '*'::text])) AND (pause.subscriber = ANY (ARRAY[''::text, o.subscriber]))))) THEN 'paused: waiting for an operator to resume it'::text
            WHEN ((o.state = 'processing'::text) OR (lane.lane IS NOT NULL)) THEN 'lease expired: waiting for a relay to take it over'::text
            WHEN (o.retry_at > statement_timestamp()) THEN 'failed, and blocks its key: waiting for its next attempt'::text
            WHEN ((o.blocked_key <> 0) AND (o.retry_at IS NULL)) THEN 'blocked: waiting for the earlier messages of its key'::text
            WHEN ((o.available_at > statement_timestamp()) AND (o.attempts > 0)) THEN 'failed: waiting for its next attempt'::text
            WHEN (o.available_at > statement_timestamp()) THEN 'scheduled: waiting for its due time'::text
            WHEN ((o.subscriber = ''::text) AND (EXISTS ( SELECT
               FROM public.outbox_subscribers s
              WHERE (s.topic = (o.topic COLLATE "C"))))) THEN 'due: waiting to be copied for its subscribers'::text
            WHEN (EXISTS ( SELECT
               FROM public.outbox_outages outage
              WHERE ((outage.topic = (o.topic COLLATE "C")) AND (outage.subscriber = replace(o.subscriber, '(unnamed)'::text, ''::text)) AND (outage.until > statement_timestamp())))) THEN 'handler unavailable: waiting for the outage to end'::text
            WHEN (o.lane <> 0) THEN 'due: waiting for its turn in its lane'::text
            ELSE 'due: waiting for a relay'::text
        END AS status,
    COALESCE(o.message_id, o.id) AS message_id,
    o.attempts,
    o.created_at,
    COALESCE(o.retry_at, o.available_at) AS due_at,
    o.settled_at
   FROM (public.outbox o
     LEFT JOIN public.outbox_lanes lane ON ((((lane.topic = (o.topic COLLATE "C")) AND (lane.subscriber = o.subscriber) AND (lane.lane = o.lane)) AND (o.state = 'pending'::text) AND (o.fencing_token IS NOT NULL) AND (o.id = ANY (lane.in_flight)))));


--
-- Name: outbox_topics; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_topics (
    topic text NOT NULL COLLATE pg_catalog."C",
    ordered boolean DEFAULT false NOT NULL,
    has_unnamed_handler boolean DEFAULT false NOT NULL,
    order_group text COLLATE pg_catalog."C",
    received boolean DEFAULT false NOT NULL
);


--
-- Name: outbox_traffic; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox_traffic (
    minute timestamp with time zone NOT NULL,
    topic text NOT NULL COLLATE pg_catalog."C",
    subscriber text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    delivered bigint DEFAULT 0 NOT NULL,
    failed bigint DEFAULT 0 NOT NULL,
    delay_ms bigint DEFAULT 0 NOT NULL,
    backlog bigint DEFAULT 0 NOT NULL,
    backlog_capped boolean DEFAULT false NOT NULL,
    counted_at timestamp with time zone
)
WITH (fillfactor='70');


--
-- Data for Name: outbox; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox (id, topic, version, key, payload, headers, state, attempts, unsettled, token, available_at, leased_until, dedup_key, errors, redrives, created_at, settled_at, subscriber, lane, blocked_key, sealed, share, seq, fencing_token, claimed_by, retry_at, message_id, copies, subscribers_as_of, expires_from, expires_after_ms, on_expiry, late_replacements, dedup_window_ms, remembered_until, erased_at, source, source_id, reconvert) FROM stdin;
01a2b12f-0464-73a4-8d3b-b777650e21dc	orders.placed	1	ann	{"who":"ann","n":1}	{"shop":"a"}	delivered	1	0	\N	2026-12-26 07:09:38.278254+00	\N	k-ann	[]	0	2026-12-26 07:09:38.278255+00	2026-12-26 07:09:38.526062+00		0	0	f	0	0	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-046f-7619-9021-99d0808c54ce	orders.placed	1	fails	{"who":"fails","n":1}	{"shop":"a"}	dead	1	0	\N	2026-12-26 07:09:38.287855+00	\N	k-fails	[{"at": 1798268978538, "text": "declined ✓", "attempt": 1}]	0	2026-12-26 07:09:38.287855+00	2026-12-26 07:09:38.537925+00		0	0	f	0	0	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0976-7788-bac8-b66865929f34	users.joined	1	cy	{"who":"cy","n":1}	\N	pending	0	0	\N	2026-12-26 07:09:39.575102+00	\N	\N	[]	0	2026-12-26 07:09:39.575102+00	\N		0	0	f	0	0	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-097a-71ee-b0ab-694b3a401d6b	orders.placed	1	waits	{"who":"waits","n":9223372036854775807}	\N	pending	0	0	\N	2026-12-26 07:09:39.578841+00	\N	\N	[]	0	2026-12-26 07:09:39.578841+00	\N		0	0	f	0	0	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-097c-74ee-bb37-cddca0023c03	orders.placed	1	later	{"who":"later","n":1}	\N	pending	0	0	\N	2046-12-21 07:09:39.582948+00	\N	\N	[]	0	2026-12-26 07:09:39.582949+00	\N		0	0	f	0	0	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0467-7372-9899-000b73e46d07	users.joined	1	ann	{"who":"ann","n":1}	\N	delivered	1	0	\N	2026-12-26 07:09:38.283172+00	\N	\N	[]	0	2026-12-26 07:09:38.283172+00	2026-12-26 07:09:38.533456+00	mailer	0	0	f	0	0	\N	\N	\N	01a2b12f-0467-7372-9899-000b73e46d07	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0467-7372-a551-3bc404e1d36d	users.joined	1	ann	{"who":"ann","n":1}	\N	delivered	1	0	\N	2026-12-26 07:09:38.283172+00	\N	\N	[]	0	2026-12-26 07:09:38.283172+00	2026-12-26 07:09:38.533456+00	search	0	0	f	0	0	\N	\N	\N	01a2b12f-0467-7372-9899-000b73e46d07	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-046b-7088-8209-b6ce6d2eb9a1	accounts.changed	1	ann	{"who":"ann","n":1}	\N	delivered	1	0	\N	2026-12-26 07:09:38.284136+00	\N	\N	[]	0	2026-12-26 07:09:38.284138+00	2026-12-26 07:09:38.449864+00		2	0	f	0	0	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-046c-73fe-893d-a63bff8e15e8	ledger.posted	1	ann	{"who":"ann","n":1}	\N	delivered	1	0	\N	2026-12-26 07:09:38.284961+00	\N	\N	[]	0	2026-12-26 07:09:38.284962+00	2026-12-26 07:09:38.541442+00	audit	2	0	f	0	0	\N	\N	\N	01a2b12f-046c-73fe-893d-a63bff8e15e8	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-046c-73fe-b011-fc17be758389	ledger.posted	1	ann	{"who":"ann","n":1}	\N	delivered	1	0	\N	2026-12-26 07:09:38.284961+00	\N	\N	[]	0	2026-12-26 07:09:38.284962+00	2026-12-26 07:09:38.56054+00	books	2	0	f	0	0	\N	\N	\N	01a2b12f-046c-73fe-893d-a63bff8e15e8	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-046d-73d8-95f1-06e06faabda9	ledger.posted	1	ann	{"who":"ann","n":2}	\N	delivered	1	0	\N	2026-12-26 07:09:38.285852+00	\N	\N	[]	0	2026-12-26 07:09:38.285853+00	2026-12-26 07:09:38.56054+00	books	2	0	f	0	0	\N	\N	\N	01a2b12f-046d-73d8-9b34-7e39e463ec49	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-046d-73d8-9b34-7e387f4e36b4	accounts.changed	1	ann	{"who":"ann","n":2}	\N	delivered	1	0	\N	2026-12-26 07:09:38.285417+00	\N	\N	[]	0	2026-12-26 07:09:38.285418+00	2026-12-26 07:09:38.449864+00		2	0	f	0	0	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-046d-73d8-9b34-7e39e463ec49	ledger.posted	1	ann	{"who":"ann","n":2}	\N	delivered	1	0	\N	2026-12-26 07:09:38.285852+00	\N	\N	[]	0	2026-12-26 07:09:38.285853+00	2026-12-26 07:09:38.541442+00	audit	2	0	f	0	0	\N	\N	\N	01a2b12f-046d-73d8-9b34-7e39e463ec49	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-046e-72f9-af7e-d61346c2ac0a	accounts.changed	1	ann	{"who":"ann","n":3}	\N	delivered	1	0	\N	2026-12-26 07:09:38.2863+00	\N	\N	[]	0	2026-12-26 07:09:38.286301+00	2026-12-26 07:09:38.449864+00		2	0	f	0	0	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-046f-7619-9021-99cf8331ede6	ledger.posted	1	ann	{"who":"ann","n":3}	\N	delivered	1	0	\N	2026-12-26 07:09:38.287385+00	\N	\N	[]	0	2026-12-26 07:09:38.287388+00	2026-12-26 07:09:38.541442+00	audit	2	0	f	0	0	\N	\N	\N	01a2b12f-046f-7619-9021-99cf8331ede6	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-046f-7619-b0b7-20a4c7e62d8a	ledger.posted	1	ann	{"who":"ann","n":3}	\N	delivered	1	0	\N	2026-12-26 07:09:38.287385+00	\N	\N	[]	0	2026-12-26 07:09:38.287388+00	2026-12-26 07:09:38.56054+00	books	2	0	f	0	0	\N	\N	\N	01a2b12f-046f-7619-9021-99cf8331ede6	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0470-729e-919f-fe4ff670fec1	users.joined	1	fails	{"who":"fails","n":1}	\N	dead	1	0	\N	2026-12-26 07:09:38.288811+00	\N	\N	[{"at": 1798268978538, "text": "declined ✓", "attempt": 1}]	0	2026-12-26 07:09:38.288811+00	2026-12-26 07:09:38.537925+00	search	0	0	f	0	0	\N	\N	\N	01a2b12f-0470-729e-ad7a-1f292c84ca24	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0470-729e-ad7a-1f292c84ca24	users.joined	1	fails	{"who":"fails","n":1}	\N	delivered	1	0	\N	2026-12-26 07:09:38.288811+00	\N	\N	[]	0	2026-12-26 07:09:38.288811+00	2026-12-26 07:09:38.533456+00	mailer	0	0	f	0	0	\N	\N	\N	01a2b12f-0470-729e-ad7a-1f292c84ca24	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0471-7389-b7f0-606bfde4f463	accounts.changed	1	fails	{"who":"fails","n":1}	\N	dead	1	0	\N	2026-12-26 07:09:38.289206+00	\N	\N	[{"at": 1798268978465, "text": "declined ✓", "attempt": 1}]	0	2026-12-26 07:09:38.289209+00	2026-12-26 07:09:38.464921+00		12	-7396461169294001478	f	0	0	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0474-70ca-8856-94ff31e85db6	ledger.posted	1	fails	{"who":"fails","n":1}	\N	delivered	1	0	\N	2026-12-26 07:09:38.292776+00	\N	\N	[]	0	2026-12-26 07:09:38.292778+00	2026-12-26 07:09:38.548508+00	audit	12	0	f	0	0	\N	\N	\N	01a2b12f-0474-70ca-8856-94ff31e85db6	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0474-70ca-8b67-1d0c433583bb	ledger.posted	1	fails	{"who":"fails","n":1}	\N	dead	1	0	\N	2026-12-26 07:09:38.292776+00	\N	\N	[{"at": 1798268978565, "text": "declined ✓", "attempt": 1}]	0	2026-12-26 07:09:38.292778+00	2026-12-26 07:09:38.56454+00	books	12	-7396461169294001478	f	0	0	\N	\N	\N	01a2b12f-0474-70ca-8856-94ff31e85db6	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0475-7500-9118-bf963b55c40e	ledger.posted	1	fails	{"who":"fails","n":2}	\N	pending	0	0	\N	2026-12-26 07:09:38.293517+00	\N	\N	[]	0	2026-12-26 07:09:38.293519+00	\N	books	12	-7396461169294001478	f	0	0	\N	\N	\N	01a2b12f-0475-7500-9bae-93bd18f66df6	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0475-7500-9bae-93bc0595bba1	accounts.changed	1	fails	{"who":"fails","n":2}	\N	pending	0	0	\N	2026-12-26 07:09:38.293151+00	\N	\N	[]	0	2026-12-26 07:09:38.293153+00	\N		12	-7396461169294001478	f	0	0	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0475-7500-9bae-93bd18f66df6	ledger.posted	1	fails	{"who":"fails","n":2}	\N	delivered	1	0	\N	2026-12-26 07:09:38.293517+00	\N	\N	[]	0	2026-12-26 07:09:38.293519+00	2026-12-26 07:09:38.548508+00	audit	12	0	f	0	0	\N	\N	\N	01a2b12f-0475-7500-9bae-93bd18f66df6	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0475-7500-9bae-93be517aba10	accounts.changed	1	fails	{"who":"fails","n":3}	\N	pending	0	0	\N	2026-12-26 07:09:38.293833+00	\N	\N	[]	0	2026-12-26 07:09:38.293835+00	\N		12	-7396461169294001478	f	0	0	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0476-7076-82ad-a0c1ee46fbb3	ledger.posted	1	fails	{"who":"fails","n":3}	\N	pending	0	0	\N	2026-12-26 07:09:38.294169+00	\N	\N	[]	0	2026-12-26 07:09:38.294171+00	\N	books	12	-7396461169294001478	f	0	0	\N	\N	\N	01a2b12f-0476-7076-b59f-3c3d60d35b12	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0476-7076-b59f-3c3d60d35b12	ledger.posted	1	fails	{"who":"fails","n":3}	\N	delivered	1	0	\N	2026-12-26 07:09:38.294169+00	\N	\N	[]	0	2026-12-26 07:09:38.294171+00	2026-12-26 07:09:38.548508+00	audit	12	0	f	0	0	\N	\N	\N	01a2b12f-0476-7076-b59f-3c3d60d35b12	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-06ba-75f1-8284-4fa69bf737c4	users.joined	1	bob	{"who":"bob","n":1}	\N	delivered	1	0	\N	2026-12-26 07:09:38.875685+00	\N	\N	[]	0	2026-12-26 07:09:38.875686+00	2026-12-26 07:09:39.048479+00	mailer	0	0	f	0	0	\N	\N	\N	01a2b12f-06ba-75f1-8284-4fa69bf737c4	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-06ba-75f1-bd0c-7cbfe9f1d474	users.joined	1	bob	{"who":"bob","n":1}	\N	pending	0	0	\N	2026-12-26 07:09:38.875685+00	\N	\N	[]	0	2026-12-26 07:09:38.875686+00	\N	search	0	0	f	0	0	\N	\N	\N	01a2b12f-06ba-75f1-8284-4fa69bf737c4	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0980-704a-aabd-f4041f330dc6	orders.placed	1	sealed	{"outbox-sealed":"2026","base64":"hN2Il5Ddxd2Mmp6Tmpvd092R3cXOgg=="}	\N	pending	0	0	\N	2026-12-26 07:09:39.584903+00	\N	\N	[]	0	2026-12-26 07:09:39.584903+00	\N		0	0	t	0	0	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0984-7206-9c74-9564a9d97b2a	accounts.changed	1	ann	{"who":"ann","n":4}	\N	pending	0	0	\N	2026-12-26 07:09:39.592839+00	\N	\N	[]	0	2026-12-26 07:09:39.592841+00	\N		2	0	f	0	0	31631aee-97bc-4bbc-bf2f-2a5f7ae8b854	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0989-766d-8059-5af8fe332eb0	ledger.posted	1	ann	{"who":"ann","n":4}	\N	pending	0	0	\N	2026-12-26 07:09:39.593591+00	\N	\N	[]	0	2026-12-26 07:09:39.593593+00	\N		2	0	f	0	0	d84e39b4-404c-4e66-9102-69b07e5d7e61	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-0989-766d-8059-5af9e8deb0dc	accounts.changed	1	fails	{"who":"fails","n":4}	\N	pending	0	0	\N	2026-12-26 07:09:39.594011+00	\N	\N	[]	0	2026-12-26 07:09:39.594012+00	\N		12	0	f	0	0	14072e56-7f03-4bd9-9677-42c7daa0c6f4	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-098c-7334-a4cc-601e74aad03a	ledger.posted	1	fails	{"who":"fails","n":4}	\N	pending	0	0	\N	2026-12-26 07:09:39.596831+00	\N	\N	[]	0	2026-12-26 07:09:39.596832+00	\N		12	0	f	0	0	19885f81-ce53-4290-9b57-98312f0449c0	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-098d-7498-81fe-03d87c7b87f0	accounts.changed	1	ann	{"who":"ann","n":5}	\N	pending	0	0	\N	2026-12-26 07:09:39.597136+00	\N	\N	[]	0	2026-12-26 07:09:39.597137+00	\N		2	0	f	0	0	db482290-2e7f-4912-b0a9-8a56819b8ebc	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-098d-7498-81fe-03d9afdb6067	ledger.posted	1	ann	{"who":"ann","n":5}	\N	pending	0	0	\N	2026-12-26 07:09:39.597366+00	\N	\N	[]	0	2026-12-26 07:09:39.597367+00	\N		2	0	f	0	0	7160e8b3-8526-46d2-bffe-8ee83677c403	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-098d-7498-81fe-03da14e77ab7	accounts.changed	1	fails	{"who":"fails","n":5}	\N	pending	0	0	\N	2026-12-26 07:09:39.597547+00	\N	\N	[]	0	2026-12-26 07:09:39.597548+00	\N		12	0	f	0	0	2c5bc77b-5927-4b06-b188-eabbe4654cd6	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-098e-7490-ae3b-4157fb1e2bed	mails.requested	1	\N	{"who":"ann","n":1}	\N	pending	0	0	\N	2026-12-26 07:09:39.598716+00	\N	\N	[]	0	2026-12-26 07:09:39.598716+00	\N		0	0	f	2	0	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-098d-7498-81fe-03db3a3b0bb2	ledger.posted	1	fails	{"who":"fails","n":5}	\N	pending	0	0	\N	2026-12-26 07:09:39.597694+00	\N	\N	[]	0	2026-12-26 07:09:39.597695+00	\N		12	0	f	0	0	73e9e0cc-08f0-4cdf-859f-5b4657b06b10	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-098d-7498-81fe-03dc4f704018	stock.moved	1	ann	{"who":"ann","n":1}	\N	pending	0	0	\N	2026-12-26 07:09:39.597836+00	\N	\N	[]	0	2026-12-26 07:09:39.597837+00	\N		2	0	f	0	0	5242faed-16fc-4d13-a52e-dda1f3939072	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-098d-7498-81fe-03dd5c04cf15	cards.charged	1	ann	{"outbox-sealed":"2026","base64":"hN2Il5Ddxd2ekZHd092R3cXOgg=="}	\N	pending	0	0	\N	2026-12-26 07:09:39.597998+00	\N	\N	[]	0	2026-12-26 07:09:39.597999+00	\N		2	0	t	0	0	bcda6cdc-5e11-4183-b012-028914548a52	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-098e-7490-ae3b-4153532eb016	stock.moved	1	ann	{"who":"ann","n":2}	\N	pending	0	0	\N	2026-12-26 07:09:39.598137+00	\N	\N	[]	0	2026-12-26 07:09:39.598137+00	\N		2	0	f	0	0	217d6fbc-c8e8-4c83-9ce8-73fd57e3d3b4	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-098e-7490-ae3b-415466b2a340	cards.charged	1	ann	{"outbox-sealed":"2026","base64":"hN2Il5Ddxd2ekZHd092R3cXNgg=="}	\N	pending	0	0	\N	2026-12-26 07:09:39.59828+00	\N	\N	[]	0	2026-12-26 07:09:39.59828+00	\N		2	0	t	0	0	f544e31d-4699-4449-991c-237fd70e2190	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-098e-7490-ae3b-41552926807c	stock.moved	1	ann	{"who":"ann","n":3}	\N	pending	0	0	\N	2026-12-26 07:09:39.598415+00	\N	\N	[]	0	2026-12-26 07:09:39.598416+00	\N		2	0	f	0	0	5179197d-5bd6-4f83-a8bb-af9c4853e2ad	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-098e-7490-ae3b-41563b0b06d2	cards.charged	1	ann	{"outbox-sealed":"2026","base64":"hN2Il5Ddxd2ekZHd092R3cXMgg=="}	\N	pending	0	0	\N	2026-12-26 07:09:39.598554+00	\N	\N	[]	0	2026-12-26 07:09:39.598554+00	\N		2	0	t	0	0	22c0a031-0438-40dc-9deb-0386fe254112	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-098e-7490-ae3b-41583f846c4c	mails.requested	1	\N	{"outbox-sealed":"2026","base64":"hN2Il5Ddxd2dkJ3d092R3cXOgg=="}	\N	pending	0	0	\N	2026-12-26 07:09:39.598883+00	\N	\N	[]	0	2026-12-26 07:09:39.598883+00	\N		0	0	t	14	0	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2b12f-098e-7490-ae3b-4159cb5df8a1	codes.requested	1	late	{"who":"late","n":1}	\N	pending	0	0	\N	2026-12-26 07:09:39.599067+00	\N	\N	[]	0	2026-12-26 07:09:39.599067+00	\N		0	0	f	0	0	\N	\N	\N	\N	\N	\N	2026-12-26 07:09:39.599067+00	1000	dead	\N	\N	\N	\N	\N	\N	\N
01a2b12f-098f-77b4-b7ea-e0bf9472c876	codes.requested	1	good	{"who":"good","n":1}	\N	pending	0	0	\N	2026-12-26 07:09:39.599214+00	\N	\N	[]	0	2026-12-26 07:09:39.599214+00	\N		0	0	f	0	0	\N	\N	\N	\N	\N	\N	2026-12-26 07:09:39.599214+00	630720000000	dead	\N	\N	\N	\N	\N	\N	\N
01a2b12f-098f-77b4-b7ea-e0c0cddcc42b	carts.changed	1	ann	{"who":"ann","n":2}	\N	pending	0	0	\N	2026-12-26 07:09:39.599718+00	\N	cart	[]	0	2026-12-26 07:09:39.599718+00	\N		0	0	f	0	0	\N	\N	\N	\N	\N	\N	\N	\N	\N	0	\N	\N	\N	\N	\N	\N
\.


--
-- Data for Name: outbox_discarded; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_discarded (id, topic, version, key, attempts, redrives, errors, reason, created_at, died_at, discarded_at, subscriber, message_id) FROM stdin;
\.


--
-- Data for Name: outbox_history; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_history (version, min_reader, applied_at) FROM stdin;
1	1	2026-12-26 07:09:37.430208+00
2	1	2026-12-26 07:09:37.435893+00
3	1	2026-12-26 07:09:37.449481+00
4	1	2026-12-26 07:09:37.453953+00
5	1	2026-12-26 07:09:37.455368+00
6	1	2026-12-26 07:09:37.460852+00
7	1	2027-01-05 16:25:54.481885+00
8	8	2027-01-05 16:25:54.565807+00
9	8	2027-01-05 16:25:54.610556+00
10	8	2027-01-05 16:25:54.617498+00
11	8	2027-01-05 16:25:54.620233+00
12	8	2027-01-05 16:25:54.628071+00
13	8	2027-01-05 16:25:54.632212+00
\.


--
-- Data for Name: outbox_inbox; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_inbox (consumer, message, fingerprint, result, "position", handled_at) FROM stdin;
billing	m-1	\N	\N	\N	2026-12-26 07:09:39.60696+00
balances/keys	ann	\N	\N	5	2026-12-26 07:09:39.608873+00
\.


--
-- Data for Name: outbox_journal; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_journal (id, part, at, operator, role, action, topic, message, key, filter, count, reason, replaced, subscriber) FROM stdin;
01a2b12f-01c5-752c-b2e8-7cdcae4f9ac1	0	2026-12-26 07:09:37.607234+00	\N	postgres	adopt	\N	\N	\N	{"environment":"prod"}	1	\N	\N	
01a2b12f-06b8-7312-b8b4-181a01c5cbe3	0	2026-12-26 07:09:38.87419+00	\N	postgres	pause	users.joined	\N	\N	\N	1	index is rebuilt	\N	search
\.


--
-- Data for Name: outbox_lanes; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_lanes (topic, subscriber, lane, holder, held_until, fencing_token, in_flight, leased_until) FROM stdin;
accounts.changed		1	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	68f4e467-64dd-82c3-90dc-a03aedd30f72	\N	\N
cards.charged		1	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	480eeecf-e1cd-8eed-832b-4495edd30f72	\N	\N
cards.charged		2	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	480eeecf-e1cd-8eed-832b-4495edd30f72	\N	\N
cards.charged		3	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	480eeecf-e1cd-8eed-832b-4495edd30f72	\N	\N
cards.charged		4	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	480eeecf-e1cd-8eed-832b-4495edd30f72	\N	\N
cards.charged		5	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	480eeecf-e1cd-8eed-832b-4495edd30f72	\N	\N
cards.charged		6	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	480eeecf-e1cd-8eed-832b-4495edd30f72	\N	\N
accounts.changed		2	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	68f4e467-64dd-82c3-90dc-a03aedd30f72	\N	\N
accounts.changed		3	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	68f4e467-64dd-82c3-90dc-a03aedd30f72	\N	\N
accounts.changed		4	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	68f4e467-64dd-82c3-90dc-a03aedd30f72	\N	\N
accounts.changed		5	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	68f4e467-64dd-82c3-90dc-a03aedd30f72	\N	\N
accounts.changed		6	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	68f4e467-64dd-82c3-90dc-a03aedd30f72	\N	\N
accounts.changed		7	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	68f4e467-64dd-82c3-90dc-a03aedd30f72	\N	\N
accounts.changed		8	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	68f4e467-64dd-82c3-90dc-a03aedd30f72	\N	\N
accounts.changed		9	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	68f4e467-64dd-82c3-90dc-a03aedd30f72	\N	\N
accounts.changed		10	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	68f4e467-64dd-82c3-90dc-a03aedd30f72	\N	\N
accounts.changed		11	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	68f4e467-64dd-82c3-90dc-a03aedd30f72	\N	\N
accounts.changed		12	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	68f4e467-64dd-82c3-90dc-a03aedd30f72	\N	\N
accounts.changed		13	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	68f4e467-64dd-82c3-90dc-a03aedd30f72	\N	\N
accounts.changed		14	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	68f4e467-64dd-82c3-90dc-a03aedd30f72	\N	\N
accounts.changed		15	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	68f4e467-64dd-82c3-90dc-a03aedd30f72	\N	\N
accounts.changed		16	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	68f4e467-64dd-82c3-90dc-a03aedd30f72	\N	\N
cards.charged		7	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	480eeecf-e1cd-8eed-832b-4495edd30f72	\N	\N
cards.charged		8	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	480eeecf-e1cd-8eed-832b-4495edd30f72	\N	\N
cards.charged		9	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	480eeecf-e1cd-8eed-832b-4495edd30f72	\N	\N
cards.charged		10	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	480eeecf-e1cd-8eed-832b-4495edd30f72	\N	\N
cards.charged		11	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	480eeecf-e1cd-8eed-832b-4495edd30f72	\N	\N
cards.charged		12	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	480eeecf-e1cd-8eed-832b-4495edd30f72	\N	\N
cards.charged		13	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	480eeecf-e1cd-8eed-832b-4495edd30f72	\N	\N
cards.charged		14	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	480eeecf-e1cd-8eed-832b-4495edd30f72	\N	\N
cards.charged		15	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	480eeecf-e1cd-8eed-832b-4495edd30f72	\N	\N
stock.moved		1	01a2b12f-0a52-7157-96d5-4529b56c44b6	2026-12-26 07:09:40.809553+00	70b0a81f-87d5-85bb-a0a0-fa131dd6db64	\N	\N
stock.moved		3	01a2b12f-0a52-7157-96d5-4529b56c44b6	2026-12-26 07:09:40.809553+00	70b0a81f-87d5-85bb-a0a0-fa131dd6db64	\N	\N
stock.moved		4	01a2b12f-0a52-7157-96d5-4529b56c44b6	2026-12-26 07:09:40.809553+00	70b0a81f-87d5-85bb-a0a0-fa131dd6db64	\N	\N
stock.moved		5	01a2b12f-0a52-7157-96d5-4529b56c44b6	2026-12-26 07:09:40.809553+00	70b0a81f-87d5-85bb-a0a0-fa131dd6db64	\N	\N
stock.moved		6	01a2b12f-0a52-7157-96d5-4529b56c44b6	2026-12-26 07:09:40.809553+00	70b0a81f-87d5-85bb-a0a0-fa131dd6db64	\N	\N
stock.moved		7	01a2b12f-0a52-7157-96d5-4529b56c44b6	2026-12-26 07:09:40.809553+00	70b0a81f-87d5-85bb-a0a0-fa131dd6db64	\N	\N
stock.moved		8	01a2b12f-0a52-7157-96d5-4529b56c44b6	2026-12-26 07:09:40.809553+00	70b0a81f-87d5-85bb-a0a0-fa131dd6db64	\N	\N
stock.moved		9	01a2b12f-0a52-7157-96d5-4529b56c44b6	2026-12-26 07:09:40.809553+00	70b0a81f-87d5-85bb-a0a0-fa131dd6db64	\N	\N
stock.moved		10	01a2b12f-0a52-7157-96d5-4529b56c44b6	2026-12-26 07:09:40.809553+00	70b0a81f-87d5-85bb-a0a0-fa131dd6db64	\N	\N
stock.moved		11	01a2b12f-0a52-7157-96d5-4529b56c44b6	2026-12-26 07:09:40.809553+00	70b0a81f-87d5-85bb-a0a0-fa131dd6db64	\N	\N
stock.moved		12	01a2b12f-0a52-7157-96d5-4529b56c44b6	2026-12-26 07:09:40.809553+00	70b0a81f-87d5-85bb-a0a0-fa131dd6db64	\N	\N
stock.moved		13	01a2b12f-0a52-7157-96d5-4529b56c44b6	2026-12-26 07:09:40.809553+00	70b0a81f-87d5-85bb-a0a0-fa131dd6db64	\N	\N
ledger.posted	audit	1	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	6c3f5582-e6a2-8f67-83fd-260bedd30f72	\N	\N
stock.moved		14	01a2b12f-0a52-7157-96d5-4529b56c44b6	2026-12-26 07:09:40.809553+00	70b0a81f-87d5-85bb-a0a0-fa131dd6db64	\N	\N
stock.moved		15	01a2b12f-0a52-7157-96d5-4529b56c44b6	2026-12-26 07:09:40.809553+00	70b0a81f-87d5-85bb-a0a0-fa131dd6db64	\N	\N
stock.moved		16	01a2b12f-0a52-7157-96d5-4529b56c44b6	2026-12-26 07:09:40.809553+00	70b0a81f-87d5-85bb-a0a0-fa131dd6db64	\N	\N
stock.moved		2	01a2b12f-0a52-7157-96d5-4529b56c44b6	2026-12-26 07:09:40.809553+00	70b0a81f-87d5-85bb-a0a0-fa131dd6db64	{01a2b12f-098d-7498-81fe-03dc4f704018,01a2b12f-098e-7490-ae3b-4153532eb016,01a2b12f-098e-7490-ae3b-41552926807c}	2026-12-26 07:09:40.833764+00
ledger.posted	audit	2	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	6c3f5582-e6a2-8f67-83fd-260bedd30f72	\N	\N
ledger.posted	audit	3	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	6c3f5582-e6a2-8f67-83fd-260bedd30f72	\N	\N
ledger.posted	audit	4	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	6c3f5582-e6a2-8f67-83fd-260bedd30f72	\N	\N
ledger.posted	audit	5	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	6c3f5582-e6a2-8f67-83fd-260bedd30f72	\N	\N
ledger.posted	audit	6	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	6c3f5582-e6a2-8f67-83fd-260bedd30f72	\N	\N
ledger.posted	audit	7	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	6c3f5582-e6a2-8f67-83fd-260bedd30f72	\N	\N
ledger.posted	audit	8	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	6c3f5582-e6a2-8f67-83fd-260bedd30f72	\N	\N
ledger.posted	audit	9	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	6c3f5582-e6a2-8f67-83fd-260bedd30f72	\N	\N
ledger.posted	audit	10	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	6c3f5582-e6a2-8f67-83fd-260bedd30f72	\N	\N
ledger.posted	audit	11	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	6c3f5582-e6a2-8f67-83fd-260bedd30f72	\N	\N
ledger.posted	audit	12	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	6c3f5582-e6a2-8f67-83fd-260bedd30f72	\N	\N
ledger.posted	audit	13	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	6c3f5582-e6a2-8f67-83fd-260bedd30f72	\N	\N
ledger.posted	audit	14	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	6c3f5582-e6a2-8f67-83fd-260bedd30f72	\N	\N
ledger.posted	audit	15	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	6c3f5582-e6a2-8f67-83fd-260bedd30f72	\N	\N
ledger.posted	audit	16	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	6c3f5582-e6a2-8f67-83fd-260bedd30f72	\N	\N
ledger.posted	books	1	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	dd038e4f-2430-8a8a-844c-e201edd30f72	\N	\N
ledger.posted	books	2	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	dd038e4f-2430-8a8a-844c-e201edd30f72	\N	\N
ledger.posted	books	3	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	dd038e4f-2430-8a8a-844c-e201edd30f72	\N	\N
ledger.posted	books	12	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	dd038e4f-2430-8a8a-844c-e201edd30f72	\N	\N
ledger.posted	books	13	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	dd038e4f-2430-8a8a-844c-e201edd30f72	\N	\N
ledger.posted	books	14	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	dd038e4f-2430-8a8a-844c-e201edd30f72	\N	\N
ledger.posted	books	15	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	dd038e4f-2430-8a8a-844c-e201edd30f72	\N	\N
ledger.posted	books	16	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	dd038e4f-2430-8a8a-844c-e201edd30f72	\N	\N
cards.charged		16	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	480eeecf-e1cd-8eed-832b-4495edd30f72	\N	\N
ledger.posted		1	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	3297ee2e-35e1-8ea4-bf2a-7704edd30f72	\N	\N
ledger.posted		2	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	3297ee2e-35e1-8ea4-bf2a-7704edd30f72	\N	\N
ledger.posted		3	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	3297ee2e-35e1-8ea4-bf2a-7704edd30f72	\N	\N
ledger.posted		4	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	3297ee2e-35e1-8ea4-bf2a-7704edd30f72	\N	\N
ledger.posted		5	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	3297ee2e-35e1-8ea4-bf2a-7704edd30f72	\N	\N
ledger.posted		6	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	3297ee2e-35e1-8ea4-bf2a-7704edd30f72	\N	\N
ledger.posted		7	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	3297ee2e-35e1-8ea4-bf2a-7704edd30f72	\N	\N
ledger.posted		8	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	3297ee2e-35e1-8ea4-bf2a-7704edd30f72	\N	\N
ledger.posted		9	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	3297ee2e-35e1-8ea4-bf2a-7704edd30f72	\N	\N
ledger.posted		10	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	3297ee2e-35e1-8ea4-bf2a-7704edd30f72	\N	\N
ledger.posted		11	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	3297ee2e-35e1-8ea4-bf2a-7704edd30f72	\N	\N
ledger.posted		12	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	3297ee2e-35e1-8ea4-bf2a-7704edd30f72	\N	\N
ledger.posted		13	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	3297ee2e-35e1-8ea4-bf2a-7704edd30f72	\N	\N
ledger.posted		14	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	3297ee2e-35e1-8ea4-bf2a-7704edd30f72	\N	\N
ledger.posted		15	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	3297ee2e-35e1-8ea4-bf2a-7704edd30f72	\N	\N
ledger.posted		16	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	3297ee2e-35e1-8ea4-bf2a-7704edd30f72	\N	\N
ledger.posted	books	4	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	dd038e4f-2430-8a8a-844c-e201edd30f72	\N	\N
ledger.posted	books	5	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	dd038e4f-2430-8a8a-844c-e201edd30f72	\N	\N
ledger.posted	books	6	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	dd038e4f-2430-8a8a-844c-e201edd30f72	\N	\N
ledger.posted	books	7	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	dd038e4f-2430-8a8a-844c-e201edd30f72	\N	\N
ledger.posted	books	8	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	dd038e4f-2430-8a8a-844c-e201edd30f72	\N	\N
ledger.posted	books	9	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	dd038e4f-2430-8a8a-844c-e201edd30f72	\N	\N
ledger.posted	books	10	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	dd038e4f-2430-8a8a-844c-e201edd30f72	\N	\N
ledger.posted	books	11	01a2b12f-0878-760c-add9-960917467c18	2026-12-26 07:09:39.560638+00	dd038e4f-2430-8a8a-844c-e201edd30f72	\N	\N
\.


--
-- Data for Name: outbox_locks; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_locks (name, holder, held_until) FROM stdin;
\.


--
-- Data for Name: outbox_outages; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_outages (topic, subscriber, handler, reason, since, until) FROM stdin;
\.


--
-- Data for Name: outbox_pauses; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_pauses (topic, subscriber, reason, paused_at) FROM stdin;
users.joined	search	index is rebuilt	2026-12-26 07:09:38.873645+00
\.


--
-- Data for Name: outbox_received; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_received (source, source_id, received_at, topic_hash, channel_hash, digest, key_hash, written_at_ms, reuses) FROM stdin;
\.


--
-- Data for Name: outbox_relays; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_relays (id, routes, started_at, seen_at, knows, name, unavailable, service_file, host, build, endpoints, activity) FROM stdin;
\.


--
-- Data for Name: outbox_schedules; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_schedules (topic, pattern_hash, last_tick, enabled_at) FROM stdin;
reports.yearly	9f6301d65b2a24bd	2026-12-26 07:09:37.639142+00	\N
\.


--
-- Data for Name: outbox_settings; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_settings (name, value) FROM stdin;
environment	prod
transition	publishers of formats 2 to 6 may be running
unnamed handlers	unknown
\.


--
-- Data for Name: outbox_sources; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_sources (name, holder, held_until, "position", records, unrouted, routing, routing_since, gaps, lost, last_gap, last_gap_at, caught_up_at) FROM stdin;
\.


--
-- Data for Name: outbox_subscribers; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_subscribers (topic, subscriber, since) FROM stdin;
users.joined	mailer	2026-12-26 07:09:37.55362+00
users.joined	search	2026-12-26 07:09:37.562143+00
ledger.posted	audit	2026-12-26 07:09:37.567126+00
ledger.posted	books	2026-12-26 07:09:37.584797+00
\.


--
-- Data for Name: outbox_topics; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_topics (topic, ordered, has_unnamed_handler, order_group, received) FROM stdin;
ledger.posted	f	f	\N	f
users.joined	f	f	\N	f
\.


--
-- Data for Name: outbox_traffic; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_traffic (minute, topic, subscriber, delivered, failed, delay_ms, backlog, backlog_capped, counted_at) FROM stdin;
\.


--
-- Name: outbox_seq_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.outbox_seq_seq', 1, false);


--
-- Name: outbox_discarded outbox_discarded_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_discarded
    ADD CONSTRAINT outbox_discarded_pkey PRIMARY KEY (id);


--
-- Name: outbox_history outbox_history_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_history
    ADD CONSTRAINT outbox_history_pkey PRIMARY KEY (version);


--
-- Name: outbox_inbox outbox_inbox_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_inbox
    ADD CONSTRAINT outbox_inbox_pkey PRIMARY KEY (consumer, message);


--
-- Name: outbox_journal outbox_journal_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_journal
    ADD CONSTRAINT outbox_journal_pkey PRIMARY KEY (id, part);


--
-- Name: outbox_lanes outbox_lanes_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_lanes
    ADD CONSTRAINT outbox_lanes_pkey PRIMARY KEY (topic, subscriber, lane);


--
-- Name: outbox_locks outbox_locks_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_locks
    ADD CONSTRAINT outbox_locks_pkey PRIMARY KEY (name);


--
-- Name: outbox_outages outbox_outages_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_outages
    ADD CONSTRAINT outbox_outages_pkey PRIMARY KEY (topic, subscriber);


--
-- Name: outbox_pauses outbox_pauses_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_pauses
    ADD CONSTRAINT outbox_pauses_pkey PRIMARY KEY (topic, subscriber);


--
-- Name: outbox outbox_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox
    ADD CONSTRAINT outbox_pkey PRIMARY KEY (id);


--
-- Name: outbox_received outbox_received_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_received
    ADD CONSTRAINT outbox_received_pkey PRIMARY KEY (source_id, source);


--
-- Name: outbox_relays outbox_relays_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_relays
    ADD CONSTRAINT outbox_relays_pkey PRIMARY KEY (id);


--
-- Name: outbox_schedules outbox_schedules_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_schedules
    ADD CONSTRAINT outbox_schedules_pkey PRIMARY KEY (topic, pattern_hash);


--
-- Name: outbox_settings outbox_settings_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_settings
    ADD CONSTRAINT outbox_settings_pkey PRIMARY KEY (name);


--
-- Name: outbox_sources outbox_sources_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_sources
    ADD CONSTRAINT outbox_sources_pkey PRIMARY KEY (name);


--
-- Name: outbox_subscribers outbox_subscribers_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_subscribers
    ADD CONSTRAINT outbox_subscribers_pkey PRIMARY KEY (topic, subscriber);


--
-- Name: outbox_topics outbox_topics_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_topics
    ADD CONSTRAINT outbox_topics_pkey PRIMARY KEY (topic);


--
-- Name: outbox_traffic outbox_traffic_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.outbox_traffic
    ADD CONSTRAINT outbox_traffic_pkey PRIMARY KEY (minute, topic, subscriber);


--
-- Name: outbox_copies; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_copies ON public.outbox USING btree (message_id) WHERE (message_id IS NOT NULL);


--
-- Name: outbox_dead; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_dead ON public.outbox USING btree (COALESCE(settled_at, created_at), id) WHERE (state = 'dead'::text);


--
-- Name: outbox_dead_routes; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_dead_routes ON public.outbox USING btree (topic, subscriber, lane, blocked_key, version, sealed, share, COALESCE(settled_at, created_at), id) WHERE (state = 'dead'::text);


--
-- Name: outbox_dedup_keys; Type: INDEX; Schema: public; Owner: -
--

CREATE UNIQUE INDEX outbox_dedup_keys ON public.outbox USING btree (topic, dedup_key, subscriber) WHERE (dedup_key IS NOT NULL);


--
-- Name: outbox_digest_keys; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_digest_keys ON public.outbox_received USING btree (key_hash) WHERE (key_hash IS NOT NULL);


--
-- Name: outbox_discarded_at; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_discarded_at ON public.outbox_discarded USING btree (discarded_at, id);


--
-- Name: outbox_discarded_of; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_discarded_of ON public.outbox_discarded USING btree (message_id) WHERE (message_id IS NOT NULL);


--
-- Name: outbox_in_lanes; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_in_lanes ON public.outbox USING btree (topic, subscriber, lane, available_at, seq, id) WHERE ((state = 'pending'::text) AND (fencing_token IS NOT NULL));


--
-- Name: outbox_inbox_at; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_inbox_at ON public.outbox_inbox USING btree (handled_at);


--
-- Name: outbox_journal_at; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_journal_at ON public.outbox_journal USING btree (at);


--
-- Name: outbox_journal_of; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_journal_of ON public.outbox_journal USING btree (message, id) WHERE (message IS NOT NULL);


--
-- Name: outbox_kept; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_kept ON public.outbox USING btree (topic, subscriber, lane, blocked_key, version, sealed, share, COALESCE(settled_at, created_at), id) WHERE (state = 'delivered'::text);


--
-- Name: outbox_leases; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_leases ON public.outbox USING btree (public.outbox_queue_hash(topic, subscriber), lane, blocked_key, version, sealed, share, leased_until) WHERE (unsettled > 0);


--
-- Name: outbox_received_at; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_received_at ON public.outbox_received USING btree (source, received_at);


--
-- Name: outbox_remembered; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_remembered ON public.outbox USING btree (remembered_until) WHERE (remembered_until IS NOT NULL);


--
-- Name: outbox_waiting; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX outbox_waiting ON public.outbox USING btree (public.outbox_queue_hash(topic, subscriber), lane, blocked_key, version, sealed, share, available_at, seq, id) WHERE ((state = 'pending'::text) AND (unsettled = 0) AND (fencing_token IS NULL));


--
-- Name: outbox outbox_cancel; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_cancel AFTER DELETE ON public.outbox FOR EACH ROW WHEN (((old.state = 'pending'::text) AND ((old.lane <> 0) OR (old.subscriber <> ''::text)) AND ((current_query() ~~ 'DELETE FROM "%"."%" WHERE id = $1 AND state = ''pending'''::text) OR (current_query() ~~ 'DELETE FROM "%"."%" WHERE id = ($1::text::json->>0)::uuid AND state = ''pending''%'::text)))) EXECUTE FUNCTION public.outbox_gate();


--
-- Name: outbox outbox_decode; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_decode BEFORE INSERT OR UPDATE OF topic, version, headers, available_at ON public.outbox FOR EACH ROW EXECUTE FUNCTION public.outbox_decode();


--
-- Name: outbox outbox_gate; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_gate BEFORE DELETE OR UPDATE OF token ON public.outbox FOR EACH STATEMENT EXECUTE FUNCTION public.outbox_gate();


--
-- Name: outbox outbox_inserted; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_inserted AFTER INSERT ON public.outbox FOR EACH ROW WHEN ((new.seq <> 0)) EXECUTE FUNCTION public.outbox_check();


--
-- Name: outbox outbox_updated; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_updated AFTER UPDATE OF version, headers, state, attempts, unsettled, errors, redrives, available_at, created_at, leased_until, settled_at, lane, share, retry_at, expires_from, on_expiry ON public.outbox FOR EACH ROW WHEN ((NOT (new.fencing_token IS DISTINCT FROM old.fencing_token))) EXECUTE FUNCTION public.outbox_check();


--
-- PostgreSQL database dump complete
--


