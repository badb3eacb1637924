-- name: register
INSERT INTO "public"."outbox_sources" (name) VALUES ($1) ON CONFLICT DO NOTHING;

-- name: register_topic
INSERT INTO "public"."outbox_topics" (topic, received) VALUES ($1, true) ON CONFLICT (topic) DO UPDATE SET received = true;

-- name: read
SELECT holder, position, records, unrouted, routing, routing_since, caught_up_at,
    CASE WHEN last_gap_at > statement_timestamp() - interval '1 hour' THEN last_gap END
FROM "public"."outbox_sources" WHERE name = $1;

-- name: lock
SELECT holder, position, records, unrouted, routing, routing_since, caught_up_at,
    CASE WHEN last_gap_at > statement_timestamp() - interval '1 hour' THEN last_gap END
FROM "public"."outbox_sources" WHERE name = $1 FOR UPDATE;

-- name: lease
-- Renews the lease of the holder $2. If $4 is true, also takes a lease that has ended.
UPDATE "public"."outbox_sources" SET holder = $2, held_until = statement_timestamp() + $3 * interval '1 microsecond'
WHERE name = $1 AND (holder = $2 OR $4 AND coalesce(held_until <= statement_timestamp(), true));

-- name: release
UPDATE "public"."outbox_sources" SET holder = NULL, held_until = NULL WHERE name = $1 AND holder = $2;

-- name: advance
UPDATE "public"."outbox_sources" SET position = coalesce($2, position), records = records + $3, unrouted = unrouted + $4
WHERE name = $1;

-- name: routing
UPDATE "public"."outbox_sources" SET routing = $2, routing_since = unrouted WHERE name = $1;

-- name: gap
UPDATE "public"."outbox_sources"
SET gaps = gaps + 1, lost = lost + $2, last_gap = $3, last_gap_at = statement_timestamp()
WHERE name = $1;

-- name: caught_up
UPDATE "public"."outbox_sources" SET caught_up_at = statement_timestamp() WHERE name = $1;

-- name: list
SELECT name, gaps, lost, last_gap, last_gap_at FROM "public"."outbox_sources";

-- name: insert
-- See `publish.sql` for the token and `seq`. The lock on the source has given the transaction its id before the clock is read.
-- The rows listed in $3 are about to become dead letters, and get no token.
INSERT INTO "public"."outbox" (id, topic, version, sealed, share, lane, key, payload, headers, expires_after_ms, on_expiry,
    source, source_id, available_at, expires_from, fencing_token, seq)
SELECT id, topic, version, sealed, share, lane, key, payload::json, headers::json, expires_after_ms, on_expiry,
    $1, source_id, CASE WHEN lane > 0 THEN "public"."outbox_stamp"(1) ELSE clock_timestamp() END,
    CASE WHEN expires_after_ms IS NOT NULL THEN least(clock_timestamp(), to_timestamp(expires_from_ms / 1000.0)) END,
    CASE WHEN lane > 0 AND id <> ALL($3::uuid[]) THEN (SELECT gen_random_uuid()) END, 0
FROM json_to_recordset($2::text::json) AS message (id uuid, topic text, version int, sealed boolean, share smallint, lane smallint,
    key text, payload text, headers text, expires_after_ms bigint, expires_from_ms bigint, on_expiry text, source_id text)
RETURNING id;

-- name: count
-- Counts the source's undelivered rows of the listed topics. The fifth column says whether they are dead or blocked, and
-- the last one counts those that are to be converted again.
SELECT listed.topic, queue.subscriber, o.lane, o.version, o.is_stuck, count(*), count(o.reconvert)
FROM (SELECT topic COLLATE "C" FROM unnest($2::text[]) AS topic OFFSET 0) AS listed (topic), LATERAL (
    SELECT '' UNION ALL SELECT s.subscriber FROM "public"."outbox_subscribers" AS s WHERE s.topic = listed.topic OFFSET 0
) AS queue (subscriber), LATERAL (
    SELECT o.lane, o.version, o.blocked_key <> 0, o.reconvert FROM "public"."outbox" AS o
    WHERE {{queue_hash_is(listed.topic, queue.subscriber)}} AND {{is_waiting}} AND o.source = $1
    UNION ALL
    SELECT o.lane, o.version, o.blocked_key <> 0, o.reconvert FROM "public"."outbox" AS o
    WHERE {{queue_hash_is(listed.topic, queue.subscriber)}} AND o.unsettled > 0 AND o.source = $1
    UNION ALL
    SELECT o.lane, o.version, false, o.reconvert FROM "public"."outbox" AS o
    WHERE o.topic COLLATE "C" = listed.topic AND o.subscriber = queue.subscriber
        AND o.state = 'pending' AND o.fencing_token IS NOT NULL AND o.source = $1
    UNION ALL
    (SELECT o.lane, o.version, true, o.reconvert FROM "public"."outbox" AS o
        WHERE o.topic COLLATE "C" = listed.topic AND o.subscriber = queue.subscriber AND o.state = 'dead' AND o.source = $1
        ORDER BY o.lane)
    OFFSET 0
) AS o (lane, version, is_stuck, reconvert)
GROUP BY 1, 2, 3, 4, 5;

-- name: unrouted
SELECT o.available_at, o.id FROM "public"."outbox" AS o
WHERE {{queue_hash_is($2, '')}} AND {{is_waiting}} AND o.topic = $2 AND o.source = $1
    AND o.available_at >= timestamptz 'epoch' + $3 * interval '1 microsecond';

-- name: contents
SELECT id, payload, sealed, source_id FROM "public"."outbox" WHERE id = ANY(ARRAY(SELECT unnest($1::uuid[])));

-- name: delete
DELETE FROM "public"."outbox" WHERE id = ANY(ARRAY(SELECT unnest($1::uuid[]))) AND state || '' = 'pending';
