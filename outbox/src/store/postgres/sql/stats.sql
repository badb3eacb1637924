-- name: stats
-- Every count uses an index and stops at the limit. Unsettled rows, with or without a live lease, are few: at most as many as the
-- relays have in flight.
WITH route AS (
    SELECT topic, version FROM (
WITH RECURSIVE route AS (
    (SELECT topic COLLATE "C" AS topic, version FROM "public"."outbox"
        WHERE state = 'pending' AND unsettled = 0 ORDER BY topic COLLATE "C", version LIMIT 1)
    UNION ALL
    SELECT later.topic, later.version FROM route, LATERAL (
        SELECT o.topic COLLATE "C" AS topic, o.version FROM "public"."outbox" AS o
        WHERE state = 'pending' AND unsettled = 0
        AND (o.topic COLLATE "C", o.version) > (route.topic, route.version)
        ORDER BY o.topic COLLATE "C", o.version LIMIT 1) AS later
)
SELECT topic, version FROM route) AS waiting
    UNION SELECT topic, version FROM (
WITH RECURSIVE route AS (
    (SELECT topic COLLATE "C" AS topic, version FROM "public"."outbox" WHERE unsettled > 0
        ORDER BY topic COLLATE "C", version LIMIT 1)
    UNION ALL
    SELECT later.topic, later.version FROM route, LATERAL (
        SELECT o.topic COLLATE "C" AS topic, o.version FROM "public"."outbox" AS o
        WHERE unsettled > 0 AND (o.topic COLLATE "C", o.version) > (route.topic, route.version)
        ORDER BY o.topic COLLATE "C", o.version LIMIT 1) AS later
)
SELECT topic, version FROM route) AS leased
    UNION SELECT topic, version FROM (
WITH RECURSIVE route AS (
    (SELECT topic COLLATE "C" AS topic, version FROM "public"."outbox" WHERE state = 'delivered'
        ORDER BY topic COLLATE "C", version LIMIT 1)
    UNION ALL
    SELECT later.topic, later.version FROM route, LATERAL (
        SELECT o.topic COLLATE "C" AS topic, o.version FROM "public"."outbox" AS o
        WHERE state = 'delivered' AND (o.topic COLLATE "C", o.version) > (route.topic, route.version)
        ORDER BY o.topic COLLATE "C", o.version LIMIT 1) AS later
)
SELECT topic, version FROM route) AS delivered
    UNION SELECT topic, version FROM (
WITH RECURSIVE route AS (
    (SELECT topic COLLATE "C" AS topic, version FROM "public"."outbox" WHERE state = 'dead'
        ORDER BY topic COLLATE "C", version LIMIT 1)
    UNION ALL
    SELECT later.topic, later.version FROM route, LATERAL (
        SELECT o.topic COLLATE "C" AS topic, o.version FROM "public"."outbox" AS o
        WHERE state = 'dead' AND (o.topic COLLATE "C", o.version) > (route.topic, route.version)
        ORDER BY o.topic COLLATE "C", o.version LIMIT 1) AS later
)
SELECT topic, version FROM route) AS dead
)
SELECT route.topic, route.version,
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE o.topic = route.topic COLLATE "C" AND o.version = route.version AND o.state = 'pending'
        AND o.unsettled = 0 AND o.available_at <= statement_timestamp() LIMIT $1) AS few),
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE o.topic = route.topic COLLATE "C" AND o.version = route.version AND o.unsettled > 0
        AND o.state = 'pending' LIMIT $1) AS few),
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE o.topic = route.topic COLLATE "C" AND o.version = route.version AND o.state = 'pending'
        AND o.unsettled = 0 AND o.available_at > statement_timestamp() LIMIT $1) AS few),
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE o.topic = route.topic COLLATE "C" AND o.version = route.version AND o.unsettled > 0
        AND o.state = 'processing' LIMIT $1) AS few),
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE o.topic = route.topic COLLATE "C" AND o.version = route.version AND o.unsettled > 0
        AND o.state = 'processing' AND o.leased_until <= statement_timestamp() LIMIT $1) AS few),
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE o.topic = route.topic COLLATE "C" AND o.version = route.version AND o.state = 'delivered'
            LIMIT $1) AS few),
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE o.topic = route.topic COLLATE "C" AND o.version = route.version AND o.state = 'dead'
            LIMIT $1) AS few),
    (extract(epoch FROM statement_timestamp() - (
        SELECT o.available_at FROM "public"."outbox" AS o
        WHERE o.topic = route.topic COLLATE "C" AND o.version = route.version AND o.state = 'pending'
            AND o.unsettled = 0 AND o.available_at <= statement_timestamp()
        ORDER BY o.available_at LIMIT 1
    )) * 1000000)::bigint,
    (extract(epoch FROM statement_timestamp() - (
        SELECT min(o.available_at) FROM "public"."outbox" AS o
        WHERE o.topic = route.topic COLLATE "C" AND o.version = route.version AND o.unsettled > 0
            AND o.state = 'pending'
    )) * 1000000)::bigint,
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE o.topic = route.topic COLLATE "C" AND o.version = route.version AND o.state = 'pending'
        AND o.unsettled = 0 AND o.available_at <= statement_timestamp() - interval '1 minute' LIMIT $1) AS few),
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE o.topic = route.topic COLLATE "C" AND o.version = route.version AND o.state = 'pending'
        AND o.unsettled = 0 AND o.available_at <= statement_timestamp() - interval '10 minutes' LIMIT $1) AS few),
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE o.topic = route.topic COLLATE "C" AND o.version = route.version AND o.state = 'pending'
        AND o.unsettled = 0 AND o.available_at <= statement_timestamp() - interval '1 hour' LIMIT $1) AS few)
FROM route;

-- name: in_lanes
-- Waiting and in-flight rows of a lane look the same, and only the lane's row in `outbox_duties` distinguishes them. Returns, per
-- lane: the number of waiting rows; the age of the oldest; the numbers that have waited for a minute, ten minutes and an hour; the
-- number in flight; and the number in flight with an expired lease.
SELECT (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE o.topic = lane.topic COLLATE "C" AND o.version = lane.version AND o.unsettled > 0
            LIMIT $3 + hand.rows) AS few) - hand.rows,
    (extract(epoch FROM statement_timestamp() - (
        SELECT o.leased_until FROM "public"."outbox" AS o
        WHERE o.topic = lane.topic COLLATE "C" AND o.version = lane.version AND o.unsettled > 0 AND o.id <> ALL(hand.ids)
        ORDER BY o.leased_until LIMIT 1)) * 1000000)::bigint,
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE o.topic = lane.topic COLLATE "C" AND o.version = lane.version AND o.unsettled > 0
            AND o.leased_until <= statement_timestamp() - interval '1 minute' LIMIT $3 + hand.for_one) AS few) - hand.for_one,
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE o.topic = lane.topic COLLATE "C" AND o.version = lane.version AND o.unsettled > 0
            AND o.leased_until <= statement_timestamp() - interval '10 minutes' LIMIT $3 + hand.for_ten) AS few) - hand.for_ten,
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o
        WHERE o.topic = lane.topic COLLATE "C" AND o.version = lane.version AND o.unsettled > 0
            AND o.leased_until <= statement_timestamp() - interval '1 hour' LIMIT $3 + hand.for_hour) AS few) - hand.for_hour,
    hand.rows, hand.expired
FROM unnest($1::text[], $2::int[]) WITH ORDINALITY AS lane (topic, version, n), LATERAL (
    SELECT count(*) AS rows, coalesce(array_agg(o.id), '{}') AS ids,
        count(*) FILTER (WHERE o.leased_until <= statement_timestamp() - interval '1 minute') AS for_one,
        count(*) FILTER (WHERE o.leased_until <= statement_timestamp() - interval '10 minutes') AS for_ten,
        count(*) FILTER (WHERE o.leased_until <= statement_timestamp() - interval '1 hour') AS for_hour,
        count(*) FILTER (WHERE statement_timestamp() >= CASE WHEN o.fencing_token = '00000000-0000-0000-0000-000000000000'
            THEN (SELECT leased_until FROM "public"."outbox_duties" WHERE name = lane.topic)
            ELSE o.leased_until END) AS expired
    FROM "public"."outbox" AS o
    WHERE o.id = ANY(ARRAY(SELECT unnest(in_hand) FROM "public"."outbox_duties" WHERE name = lane.topic))
        AND o.unsettled + 0 > 0 AND o.topic || '' = lane.topic AND o.version + 0 = lane.version
) AS hand
ORDER BY lane.n;

-- name: failing
-- Summarizes the messages that wait for a retry, per route: their number, the earliest failure since a publish or redrive, and the
-- latest error. Backoffs are short, so these messages are among the next rows to become due. The first message of a blocked key has
-- its retry time in `leased_until` instead. The JSON types are checked because manually written errors can have any shape.
WITH RECURSIVE route AS (
    (SELECT topic COLLATE "C" AS topic, version FROM "public"."outbox"
        WHERE state = 'pending' AND unsettled = 0 ORDER BY topic COLLATE "C", version LIMIT 1)
    UNION ALL
    SELECT later.topic, later.version FROM route, LATERAL (
        SELECT o.topic COLLATE "C" AS topic, o.version FROM "public"."outbox" AS o
        WHERE state = 'pending' AND unsettled = 0
        AND (o.topic COLLATE "C", o.version) > (route.topic, route.version)
        ORDER BY o.topic COLLATE "C", o.version LIMIT 1) AS later
)
SELECT route.topic, route.version, failing.count, failing.since, failing.last, failing.text, failing.id
FROM route, LATERAL (
    SELECT count(*) AS count, min(f.first)::bigint AS since, max(f.last)::bigint AS last,
        (array_agg(f.text ORDER BY f.last DESC NULLS LAST))[1] AS text,
        (array_agg(f.id ORDER BY f.last DESC NULLS LAST))[1] AS id
    FROM (
        SELECT CASE WHEN jsonb_typeof(o.errors->GREATEST(jsonb_array_length(o.errors) - o.attempts, 0)->'at') = 'number'
                THEN (o.errors->GREATEST(jsonb_array_length(o.errors) - o.attempts, 0)->>'at')::numeric(18, 0) END AS first,
            CASE WHEN jsonb_typeof(o.errors->-1->'at') = 'number' THEN (o.errors->-1->>'at')::numeric(18, 0) END AS last,
            o.errors->-1->>'text' AS text, o.id
        FROM (
            (SELECT n.id, n.attempts, n.errors FROM "public"."outbox" AS n
            WHERE n.topic = route.topic COLLATE "C" AND n.version = route.version AND n.state = 'pending'
                AND n.unsettled = 0 AND n.available_at > statement_timestamp()
            ORDER BY n.available_at
            LIMIT $1)
            UNION ALL
            SELECT first.id, first.attempts, first.errors
            FROM (SELECT n.id, n.attempts, n.errors, n.leased_until FROM "public"."outbox" AS n
                WHERE strpos(route.topic, 'k') > strpos(route.topic, '/') AND strpos(route.topic, '/') > 0
                    AND n.topic = route.topic COLLATE "C" AND n.version = route.version AND n.state = 'pending'
                    AND n.unsettled = 0
                ORDER BY n.available_at, n.id
                LIMIT 1) AS first
            WHERE first.leased_until > statement_timestamp()) AS o
        WHERE o.attempts > 0) AS f) AS failing
WHERE failing.count > 0;

-- name: relays
SELECT id, routes::text, started_at,
    (extract(epoch FROM statement_timestamp() - seen_at) * 1000000)::bigint
FROM "public"."outbox_relays"
WHERE seen_at > statement_timestamp() - $1 * interval '1 microsecond'
ORDER BY started_at, id;
