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


--
-- Name: outbox_free_key(text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_free_key(of_topic text, taken text) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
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
$_$;


--
-- Name: outbox_queue_hash(text, text); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_queue_hash(topic text, subscriber text) RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN hashtextextended((topic COLLATE "C"), hashtextextended((subscriber COLLATE "C"), (0)::bigint));


--
-- Name: outbox_stamp(integer); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.outbox_stamp(messages integer) RETURNS timestamp with time zone
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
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


SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: outbox; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.outbox (
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    available_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    seq bigint NOT NULL,
    blocked_key bigint DEFAULT 0 NOT NULL,
    created_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    version integer DEFAULT 1 NOT NULL,
    attempts integer DEFAULT 0 NOT NULL,
    unsettled integer DEFAULT 0 NOT NULL,
    redrives integer DEFAULT 0 NOT NULL,
    lane smallint DEFAULT 0 NOT NULL,
    share smallint DEFAULT 0 NOT NULL,
    sealed boolean DEFAULT false NOT NULL,
    topic text NOT NULL COLLATE pg_catalog."C",
    subscriber text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    state text DEFAULT 'pending'::text NOT NULL,
    fencing_token uuid,
    leased_until timestamp with time zone,
    settled_at timestamp with time zone,
    remembered_until timestamp with time zone,
    message_id uuid,
    dedup_key text COLLATE pg_catalog."C",
    key text,
    payload json NOT NULL,
    headers json,
    errors jsonb DEFAULT '[]'::jsonb NOT NULL,
    claimed_by uuid,
    retry_at timestamp with time zone,
    copies integer,
    subscribers_as_of timestamp with time zone,
    expires_from timestamp with time zone,
    expires_after_ms bigint,
    on_expiry text,
    late_replacements integer,
    dedup_window_ms bigint,
    erased_at timestamp with time zone,
    source text COLLATE pg_catalog."C",
    source_id text COLLATE pg_catalog."C",
    reconvert boolean,
    follows uuid
)
WITH (autovacuum_vacuum_scale_factor='0.01', autovacuum_vacuum_threshold='1000', autovacuum_vacuum_insert_scale_factor='0.05', autovacuum_analyze_scale_factor='0.05', autovacuum_vacuum_cost_delay='0');


--
-- Name: outbox_clock; Type: SEQUENCE; Schema: public; Owner: -
--

CREATE SEQUENCE public.outbox_clock
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;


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
    subscriber text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    request bigint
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
    received boolean DEFAULT false NOT NULL,
    services jsonb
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

COPY public.outbox (id, available_at, seq, blocked_key, created_at, version, attempts, unsettled, redrives, lane, share, sealed, topic, subscriber, state, fencing_token, leased_until, settled_at, remembered_until, message_id, dedup_key, key, payload, headers, errors, claimed_by, retry_at, copies, subscribers_as_of, expires_from, expires_after_ms, on_expiry, late_replacements, dedup_window_ms, erased_at, source, source_id, reconvert, follows) FROM stdin;
01a2fe5f-c343-7000-b746-88fa6085c76b	2027-01-10 06:53:38.513173+00	0	0	2027-01-10 06:53:38.513176+00	1	0	0	0	0	0	f	lab.task		delivered	\N	\N	2076-12-28 06:53:38.806898+00	2076-12-28 06:53:38.806898+00	\N	period	period	null	\N	[]	\N	\N	3	\N	\N	\N	\N	\N	1576800000000	\N	\N	\N	\N	\N
01a2fe5f-c4d5-7000-ae5a-0dfd3aa47de1	2027-01-10 06:53:38.90636+00	0	0	2027-01-10 06:53:38.906365+00	1	0	0	0	0	0	f	lab.task	search	pending	\N	\N	\N	\N	01a2fe5f-c4d5-7000-a715-e0bacd0e389b	zero	zero	{"name":"zero","number":0}	\N	[]	\N	\N	3	2027-01-10 06:53:38.000069+00	\N	\N	\N	0	\N	\N	\N	\N	\N	\N
01a2fe5f-c4e1-7000-b9d4-d3d5187cc6be	2027-01-10 06:53:38.916872+00	0	0	2027-01-10 06:53:38.916876+00	1	0	0	0	0	0	f	lab.task	search	pending	\N	\N	\N	\N	01a2fe5f-c4e1-7000-871e-2c0885a0a170	\N	replace	{"name":"replace","number":0}	\N	[]	\N	\N	3	2027-01-10 06:53:38.000069+00	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2fe5f-c5c4-7000-8a3b-88dc5f9ece8a	2027-01-10 06:53:39.143139+00	0	0	2027-01-10 06:53:39.143648+00	1	0	0	0	1	0	f	lab.account		pending	22b595fe-605d-44b1-9025-349eb26c1f90	\N	\N	\N	\N	\N	a	{"account":"a","number":1}	\N	[]	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2fe5f-c5c4-7001-9495-3b198feb7554	2027-01-10 06:53:39.14314+00	0	0	2027-01-10 06:53:39.143864+00	1	0	0	0	1	0	f	lab.account		pending	22b595fe-605d-44b1-9025-349eb26c1f90	\N	\N	\N	\N	\N	a	{"account":"a","number":2}	\N	[]	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
01a2fe5f-c4e1-7000-871e-2c0885a0a170	2027-01-10 06:53:38.916872+00	0	0	2027-01-10 06:53:38.916876+00	1	0	0	0	0	0	f	lab.task		delivered	\N	\N	2027-01-10 06:53:49.322197+00	2027-01-10 06:53:49.322197+00	\N	replace	replace	null	\N	[]	\N	\N	3	\N	\N	\N	\N	1000	\N	\N	\N	\N	\N	\N
01a2fe5f-c5d7-7000-999d-f3a282010a02	2027-01-10 06:53:39.16058+00	0	0	2027-01-10 06:53:39.160584+00	1	1	1	0	0	0	f	lab.errand		processing	b2806310-2624-4b37-9289-29e3000bb145	2027-01-10 06:54:09.347225+00	\N	\N	\N	\N	\N	{"name":"running","number":0}	\N	[]	01a2fe5f-c63a-7552-9b26-3b95ae209fd2	\N	\N	\N	\N	0	delete	1000	\N	\N	\N	\N	\N	\N
01a2fe5f-c69d-7000-8ef1-d89f962ade6e	2027-01-10 06:53:39.377206+00	0	0	2027-01-10 06:53:39.377209+00	1	0	1	0	0	0	f	lab.errand		pending	\N	2027-01-10 06:53:39.382597+00	\N	\N	\N	key	\N	{"name":"follower","number":0}	\N	[]	\N	\N	\N	\N	\N	\N	\N	1000	\N	\N	\N	\N	\N	01a2fe5f-c5d7-7000-999d-f3a282010a02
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
1	1	2027-01-10 06:53:37.569212+00
2	1	2027-01-10 06:53:37.569444+00
3	1	2027-01-10 06:53:37.56945+00
4	1	2027-01-10 06:53:37.569453+00
5	1	2027-01-10 06:53:37.569457+00
6	1	2027-01-10 06:53:37.56946+00
7	1	2027-01-10 06:53:37.569463+00
8	8	2027-01-10 06:53:37.569466+00
9	8	2027-01-10 06:53:37.569469+00
10	8	2027-01-10 06:53:37.569472+00
11	8	2027-01-10 06:53:37.569475+00
12	8	2027-01-10 06:53:37.569478+00
13	8	2027-01-10 06:53:37.569481+00
14	8	2027-01-10 06:53:37.569484+00
\.


--
-- Data for Name: outbox_inbox; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_inbox (consumer, message, fingerprint, result, "position", handled_at) FROM stdin;
refunds	request 1670339940ea1aaf9ea67401359aa04976a60adcd820359b75dc1145fa42b3dc	8012f3cad5bc35c776c2eda97ebe6acec72531c96fe21fcb7fc3f59ff38dfc62	"refunded"	\N	2027-01-10 06:53:39.156777+00
\.


--
-- Data for Name: outbox_journal; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_journal (id, part, at, operator, role, action, topic, message, key, filter, count, reason, replaced, subscriber, request) FROM stdin;
01a2fe5f-c4c0-7540-a54d-99bd00e0ce8a	0	2027-01-10 06:53:38.89603+00	operator	postgres	pause	lab.task	\N	\N	\N	1	\N	\N	search	7
\.


--
-- Data for Name: outbox_lanes; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_lanes (topic, subscriber, lane, holder, held_until, fencing_token, in_flight, leased_until) FROM stdin;
lab.account		1	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	b6e0137a-fda8-499e-945a-ecac16fb381e	\N	\N
lab.account		2	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	b6e0137a-fda8-499e-945a-ecac16fb381e	\N	\N
lab.account		3	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	b6e0137a-fda8-499e-945a-ecac16fb381e	\N	\N
lab.account		4	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	b6e0137a-fda8-499e-945a-ecac16fb381e	\N	\N
lab.account		5	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	b6e0137a-fda8-499e-945a-ecac16fb381e	\N	\N
lab.account		6	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	b6e0137a-fda8-499e-945a-ecac16fb381e	\N	\N
lab.account		7	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	b6e0137a-fda8-499e-945a-ecac16fb381e	\N	\N
lab.account		8	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	b6e0137a-fda8-499e-945a-ecac16fb381e	\N	\N
lab.account		9	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	b6e0137a-fda8-499e-945a-ecac16fb381e	\N	\N
lab.account		10	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	b6e0137a-fda8-499e-945a-ecac16fb381e	\N	\N
lab.account		11	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	b6e0137a-fda8-499e-945a-ecac16fb381e	\N	\N
lab.account		12	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	b6e0137a-fda8-499e-945a-ecac16fb381e	\N	\N
lab.account		13	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	b6e0137a-fda8-499e-945a-ecac16fb381e	\N	\N
lab.account		14	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	b6e0137a-fda8-499e-945a-ecac16fb381e	\N	\N
lab.account		15	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	b6e0137a-fda8-499e-945a-ecac16fb381e	\N	\N
lab.account		16	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	b6e0137a-fda8-499e-945a-ecac16fb381e	\N	\N
lab.passing		1	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	e1a9c176-7fd0-4d19-bc69-f6de712697b6	\N	\N
lab.passing		2	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	e1a9c176-7fd0-4d19-bc69-f6de712697b6	\N	\N
lab.passing		3	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	e1a9c176-7fd0-4d19-bc69-f6de712697b6	\N	\N
lab.passing		4	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	e1a9c176-7fd0-4d19-bc69-f6de712697b6	\N	\N
lab.passing		5	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	e1a9c176-7fd0-4d19-bc69-f6de712697b6	\N	\N
lab.passing		6	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	e1a9c176-7fd0-4d19-bc69-f6de712697b6	\N	\N
lab.passing		7	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	e1a9c176-7fd0-4d19-bc69-f6de712697b6	\N	\N
lab.passing		8	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	e1a9c176-7fd0-4d19-bc69-f6de712697b6	\N	\N
lab.passing		9	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	e1a9c176-7fd0-4d19-bc69-f6de712697b6	\N	\N
lab.passing		10	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	e1a9c176-7fd0-4d19-bc69-f6de712697b6	\N	\N
lab.passing		11	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	e1a9c176-7fd0-4d19-bc69-f6de712697b6	\N	\N
lab.passing		12	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	e1a9c176-7fd0-4d19-bc69-f6de712697b6	\N	\N
lab.passing		13	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	e1a9c176-7fd0-4d19-bc69-f6de712697b6	\N	\N
lab.passing		14	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	e1a9c176-7fd0-4d19-bc69-f6de712697b6	\N	\N
lab.passing		15	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	e1a9c176-7fd0-4d19-bc69-f6de712697b6	\N	\N
lab.passing		16	01a2fe5f-c2ba-767a-88fc-f96efd8b1496	1970-01-01 00:00:00+00	e1a9c176-7fd0-4d19-bc69-f6de712697b6	\N	\N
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
lab.task	search	\N	2027-01-10 06:53:38.891113+00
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
01a2fe5f-c63a-7552-9b26-3b95ae209fd2	[{"share": 0, "topic": "lab.errand", "typed": true, "report": {"part": "serving", "failing": "none", "succeeded_ms_ago": null, "newest_failed_ms_ago": null}, "sealed": false, "version": 1, "subscriber": ""}]	2027-01-10 06:53:39.287141+00	2027-01-10 06:53:39.287141+00	14	lab	\N	\N	vm	conformance_publish-69eff77fa3e2ffaf with outbox 0.3.0	[{"name": "run_errand", "role": "handler", "crate": "outbox_tests", "topic": "lab.errand"}]	[]
\.


--
-- Data for Name: outbox_schedules; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_schedules (topic, pattern_hash, last_tick, enabled_at) FROM stdin;
\.


--
-- Data for Name: outbox_settings; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_settings (name, value) FROM stdin;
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
lab.task	(unnamed)	2027-01-10 06:53:37.999864+00
lab.task	mailer	2027-01-10 06:53:38.000057+00
lab.task	search	2027-01-10 06:53:38.000069+00
\.


--
-- Data for Name: outbox_topics; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_topics (topic, ordered, has_unnamed_handler, order_group, received, services) FROM stdin;
lab.task	f	t	\N	f	[{"code": "outbox_tests::team::plain", "role": "deliver", "service": "lab", "subscriber": ""}, {"code": "outbox_tests::team::mail", "role": "deliver", "service": "lab", "subscriber": "mailer"}, {"code": "outbox_tests::team::index", "role": "deliver", "service": "lab", "subscriber": "search"}]
lab.account	t	t	\N	f	[{"code": "outbox_tests::accounts::follow", "role": "deliver", "service": "books", "subscriber": ""}]
lab.passing	t	t	\N	f	[{"code": "outbox_tests::accounts::follow_passing", "role": "deliver", "service": "books", "subscriber": ""}]
*	f	f	\N	f	\N
lab.errand	f	t	\N	f	[{"code": "outbox_tests::recorder::run_errand", "role": "deliver", "service": "lab", "subscriber": ""}]
\.


--
-- Data for Name: outbox_traffic; Type: TABLE DATA; Schema: public; Owner: -
--

COPY public.outbox_traffic (minute, topic, subscriber, delivered, failed, delay_ms, backlog, backlog_capped, counted_at) FROM stdin;
\.


--
-- Name: outbox_clock; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.outbox_clock', 1799564019143140, true);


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
-- Name: outbox outbox_inserted; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_inserted BEFORE INSERT ON public.outbox FOR EACH ROW WHEN ((new.seq <> 0)) EXECUTE FUNCTION public.outbox_check();


--
-- Name: outbox outbox_updated; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER outbox_updated AFTER UPDATE OF version, headers, state, attempts, unsettled, errors, redrives, available_at, created_at, leased_until, settled_at, lane, share, retry_at, expires_from, on_expiry ON public.outbox FOR EACH ROW WHEN ((NOT (new.fencing_token IS DISTINCT FROM old.fencing_token))) EXECUTE FUNCTION public.outbox_check();


--
-- PostgreSQL database dump complete
--


