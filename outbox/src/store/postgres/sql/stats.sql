-- name: stats
-- Continues `walk` in `routes.sql`. Every count uses an index and stops at the limit, $2. Unsettled rows, with or without a live
-- lease, are few: those in flight, and the messages that have replaced them.
--
-- The second branch counts the unwritten rows of the lanes, and reads at most $3 waiting rows of each lane. Such a row is in flight
-- if its lane lists it. The subquery for that does not refer to the row or its lane, so that it runs once and is hashed.
SELECT r.*, due.count,
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE {{in_listed_route}} AND o.unsettled > 0 AND o.state = 'pending' AND o.available_at <= statement_timestamp() LIMIT $2) AS few),
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE {{in_listed_route}} AND {{is_waiting}} AND o.available_at > statement_timestamp()
        UNION ALL SELECT FROM "public"."outbox" AS o
        WHERE {{in_listed_route}} AND o.unsettled > 0 AND o.state = 'pending' AND o.available_at > statement_timestamp() LIMIT $2) AS few),
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE {{in_listed_route}} AND o.unsettled > 0 AND o.state = 'processing' LIMIT $2) AS few),
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE {{in_listed_route}}
            AND o.unsettled > 0 AND o.state = 'processing' AND o.leased_until <= statement_timestamp() LIMIT $2) AS few),
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ROW(r.*)
            AND o.state = 'delivered' LIMIT $2) AS few),
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ROW(r.*)
            AND o.state = 'dead' LIMIT $2) AS few),
    (extract(epoch FROM statement_timestamp() - due.since) * 1000000)::bigint,
    (extract(epoch FROM statement_timestamp() - (
        SELECT min(o.available_at) FROM "public"."outbox" AS o
        WHERE {{in_listed_route}} AND o.unsettled > 0 AND o.state = 'pending' AND o.available_at <= statement_timestamp()
    )) * 1000000)::bigint,
    due.for_one, due.for_ten, due.for_hour
FROM route AS r, LATERAL (
    SELECT count(*), min(at) AS since,
        count(*) FILTER (WHERE at <= statement_timestamp() - interval '1 minute') AS for_one,
        count(*) FILTER (WHERE at <= statement_timestamp() - interval '10 minutes') AS for_ten,
        count(*) FILTER (WHERE at <= statement_timestamp() - interval '1 hour') AS for_hour
    FROM (SELECT o.available_at AS at FROM "public"."outbox" AS o
        WHERE {{in_listed_route}} AND {{is_waiting}} AND o.available_at <= statement_timestamp()
        ORDER BY o.available_at LIMIT $2) AS few) AS due
UNION ALL
SELECT r.topic, r.subscriber, r.lane, 0, counts.*
FROM lanes AS r LEFT JOIN LATERAL (
    SELECT l.in_flight, l.leased_until FROM "public"."outbox_lanes" AS l WHERE (l.topic, l.subscriber, l.lane) = ROW(r.*) LIMIT 1
) AS held ON true, LATERAL (
    SELECT version, sealed, 0::smallint, LEAST(count(*) FILTER (WHERE waits), $2), 0::bigint, 0::bigint,
        count(*) FILTER (WHERE NOT waits), count(*) FILTER (WHERE NOT waits AND held.leased_until <= statement_timestamp()),
        0::bigint, 0::bigint,
        (extract(epoch FROM statement_timestamp() - min(at) FILTER (WHERE waits)) * 1000000)::bigint, NULL::bigint,
        LEAST(count(*) FILTER (WHERE waits AND at <= statement_timestamp() - interval '1 minute'), $2),
        LEAST(count(*) FILTER (WHERE waits AND at <= statement_timestamp() - interval '10 minutes'), $2),
        LEAST(count(*) FILTER (WHERE waits AND at <= statement_timestamp() - interval '1 hour'), $2)
    FROM (
        SELECT o.version, o.sealed, o.available_at AS at,
            (o.subscriber, o.id) NOT IN (SELECT subscriber, unnest(in_flight) FROM "public"."outbox_lanes") AS waits
        FROM "public"."outbox" AS o
        WHERE (o.topic COLLATE "C", o.subscriber, o.lane) = ROW(r.*) AND o.state = 'pending' AND o.fencing_token IS NOT NULL
        ORDER BY o.available_at LIMIT $3 + coalesce(cardinality(held.in_flight), 0)) AS few
    GROUP BY version, sealed) AS counts
WHERE r.topic = coalesce($1, r.topic);

-- name: failing
-- Continues `walk` in `routes.sql`. Summarizes the messages that wait for a retry, per route: their number, the earliest failure
-- since a publish or redrive, and the latest error. Backoffs are short, so these messages are among the next rows to become due.
-- The first message of a blocked key has its retry time in `retry_at` instead. The JSON types are checked because manually written
-- errors can have any shape. Postponed messages get a row of their own.
SELECT r.*, failing.*
FROM waiting AS r, LATERAL (
    SELECT count(*) AS count, min(f.first)::bigint AS since, max(f.last)::bigint AS last,
        (array_agg(f.text ORDER BY f.last DESC NULLS LAST))[1] AS text,
        (array_agg(f.id ORDER BY f.last DESC NULLS LAST))[1] AS id,
        f.is_postponed, (extract(epoch FROM statement_timestamp() - min(f.created_at)) * 1000000)::bigint,
        (array_agg(coalesce(f.without_detail, f.text) ORDER BY f.last DESC NULLS LAST))[1] AS without_detail
    FROM (
        SELECT CASE WHEN jsonb_typeof(o.errors->GREATEST(jsonb_array_length(o.errors) - o.attempts, 0)->'at') = 'number'
                THEN (o.errors->GREATEST(jsonb_array_length(o.errors) - o.attempts, 0)->>'at')::numeric(18, 0) END AS first,
            CASE WHEN jsonb_typeof(o.errors->-1->'at') = 'number' THEN (o.errors->-1->>'at')::numeric(18, 0) END AS last,
            o.errors->-1->>'text' AS text, o.errors->-1->>'without_detail' AS without_detail, o.id, o.attempts, o.created_at,
            {{ends_with_postponement(o.errors)}} AS is_postponed
        FROM (
            (SELECT o.id, o.attempts, o.errors, o.created_at FROM "public"."outbox" AS o
            WHERE {{in_listed_route}} AND {{is_waiting}} AND o.available_at > statement_timestamp()
            ORDER BY o.available_at
            LIMIT $2)
            UNION ALL
            SELECT first.id, first.attempts, first.errors, first.created_at
            FROM (SELECT o.id, o.attempts, o.errors, o.created_at, o.available_at, o.retry_at FROM "public"."outbox" AS o
                WHERE {{in_listed_route}} AND {{is_waiting}} AND r.blocked_key <> 0
                ORDER BY o.available_at, o.seq, o.id
                LIMIT 1) AS first
            WHERE first.retry_at > statement_timestamp() AND first.available_at <= statement_timestamp()) AS o) AS f
    WHERE f.attempts > 0 OR f.is_postponed
    GROUP BY f.is_postponed) AS failing
WHERE r.topic = coalesce($1, r.topic);
