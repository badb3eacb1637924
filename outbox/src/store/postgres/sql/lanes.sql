-- Holding lanes, and moving rows between them. The claims are in `in_order.sql`, which also explains written and unwritten rows.
-- $1 and $2 are always the topic and the subscriber, or arrays of them.

-- name: take
-- Locks the lanes in order, so that two relays cannot deadlock.
INSERT INTO "public"."outbox_lanes" AS l (topic, subscriber, lane, holder, held_until)
SELECT asked.topic, asked.subscriber, asked.lane, $4, statement_timestamp() + $5 * interval '1 microsecond'
FROM unnest($1::text[], $2::text[], $3::smallint[]) AS asked (topic, subscriber, lane)
WHERE (SELECT held.holder <> $4 AND held.held_until > statement_timestamp() FROM "public"."outbox_lanes" AS held
    WHERE (held.topic, held.subscriber, held.lane) = (asked.topic, asked.subscriber, asked.lane)) IS NOT TRUE
ORDER BY asked.topic COLLATE "C", asked.subscriber COLLATE "C", asked.lane
ON CONFLICT (topic, subscriber, lane) DO UPDATE SET holder = excluded.holder, held_until = excluded.held_until
WHERE l.holder = excluded.holder OR l.held_until <= statement_timestamp()
RETURNING l.topic, l.subscriber, l.lane;

-- name: keep
-- $4 holds the tokens of the lanes that this relay has recovered. If a token differs, someone else has recovered that lane in the
-- meantime, and this relay has lost it. Returns positions in the arrays, counted from 0. Comparing the topic with an array makes
-- the planner look up each lane separately.
UPDATE "public"."outbox_lanes" AS l
SET held_until = statement_timestamp() + $6 * interval '1 microsecond'
FROM unnest($1::text[], $2::text[], $3::smallint[], $4::uuid[]) WITH ORDINALITY AS kept (topic, subscriber, lane, fencing_token, n)
WHERE l.topic = ANY(ARRAY[kept.topic]) AND (l.subscriber, l.lane) = (kept.subscriber, kept.lane)
    AND l.holder = $5 AND l.held_until > statement_timestamp()
    AND l.fencing_token IS NOT DISTINCT FROM coalesce(kept.fencing_token, l.fencing_token)
RETURNING kept.n - 1;

-- name: leave
UPDATE "public"."outbox_lanes" AS l SET held_until = timestamptz 'epoch', holder = $5
FROM unnest($1::text[], $2::text[], $3::smallint[]) AS asked (topic, subscriber, lane)
WHERE l.topic = ANY(ARRAY[asked.topic]) AND (l.subscriber, l.lane) = (asked.subscriber, asked.lane) AND l.holder = $4;

-- name: recover
-- Makes the in-flight rows of the lanes $3 and of their keys' queues wait again, and gives the lanes the tokens $4. For each lane,
-- returns the time left on the longest lease, and the number of such rows.
--
-- All rows are locked first, so that none is renewed or settled while others are recovered. Looking them up by id locks them in the
-- same order as a settle does. The outer conditions match no index, which forces that lookup.
--
-- A claim whose reply was lost can commit while this statement waits for the lane. The snapshot lacks its changes, but `leased_until`
-- then differs from `seen`, and the caller has to try again.
--
-- The statement does not wait for a row, because a frozen process can keep it locked in a handler's transaction indefinitely.
--
-- An unwritten row was in flight if the lane's row lists it in `in_flight`. The lane's lease applies to such rows, unless the caller
-- itself held the lane with token $5 and has nothing in flight. Recovered rows have no token, so a late settle matches none of them.
--
-- An ordered message is dead-lettered after a third crash in a row, but only a crash during its isolated run may count, and that run
-- sets `unsettled = 2`. After any other third crash, the row gets its attempt back.
WITH found AS MATERIALIZED (
    SELECT asked.*, left_over.ids, GREATEST(left_over.until, held.retry_at) AS until FROM (
        SELECT topic COLLATE "C" AS topic, subscriber COLLATE "C" AS subscriber, lane, token, earlier_token, n
        FROM unnest($1::text[], $2::text[], $3::smallint[], $4::uuid[], $5::uuid[])
            WITH ORDINALITY AS listed (topic, subscriber, lane, token, earlier_token, n)
        ORDER BY 1, 2, 3) AS asked
    LEFT JOIN LATERAL (
        SELECT l.in_flight, CASE WHEN l.fencing_token = asked.earlier_token THEN NULL ELSE l.leased_until END AS leased_until,
            CASE WHEN l.leased_until IS DISTINCT FROM (SELECT seen.leased_until FROM "public"."outbox_lanes" AS seen
                WHERE (seen.topic, seen.subscriber, seen.lane) = (asked.topic, asked.subscriber, asked.lane))
                THEN statement_timestamp() + interval '1 millisecond' END AS retry_at
        FROM "public"."outbox_lanes" AS l WHERE (l.topic, l.subscriber, l.lane) = (asked.topic, asked.subscriber, asked.lane)
        FOR NO KEY UPDATE) AS held ON true,
    LATERAL (
        SELECT array_agg(id) AS ids, max(leased_until) FILTER (WHERE leased_until > statement_timestamp()) AS until FROM (
            SELECT o.id, CASE WHEN o.unsettled = 0 THEN held.leased_until ELSE o.leased_until END AS leased_until
            FROM "public"."outbox" AS o
            WHERE o.id = ANY(held.in_flight || ARRAY(
                    SELECT o.id FROM "public"."outbox" AS o
                    WHERE {{queue_hash_is(asked.topic, asked.subscriber)}} AND o.lane = asked.lane AND o.unsettled > 0))
                AND o.state || '' IN ('pending', 'processing') AND (o.unsettled + 0 > 0 OR o.fencing_token IS NOT NULL)
                AND ((o.topic || '') COLLATE "C", o.subscriber || '', o.lane + 0) = (asked.topic, asked.subscriber, asked.lane)
            FOR UPDATE NOWAIT) AS locked) AS left_over
), recovered AS (
    UPDATE "public"."outbox" AS o
    SET state = 'pending', unsettled = 0, fencing_token = NULL, leased_until = NULL,
        attempts = CASE WHEN o.lane > 0 AND o.unsettled = 1 THEN o.attempts - (o.attempts - 3 = {{last_failed_attempt}})::int
            ELSE LEAST(o.attempts + (o.unsettled = 0)::int, 2000000000) END
    WHERE o.id = ANY(ARRAY(SELECT unnest(ids) FROM found WHERE until IS NULL))
), in_order AS (
    UPDATE "public"."outbox_lanes" AS l SET fencing_token = found.token, in_flight = NULL, leased_until = NULL
    FROM found
    WHERE l.topic = ANY(ARRAY[found.topic]) AND (l.subscriber, l.lane) = (found.subscriber, found.lane) AND found.until IS NULL
)
SELECT (extract(epoch FROM until - statement_timestamp()) * 1000000)::bigint, coalesce(cardinality(ids), 0)::bigint FROM found ORDER BY n;

-- name: mark_isolated
-- Records that the isolated run of a claimed row begins, so that `recover` counts a crash. `state || ''` forces a lookup by id.
UPDATE "public"."outbox" SET unsettled = 2 WHERE id = $1 AND fencing_token = $2 AND state || '' = 'processing';

-- name: lines
-- Finds the first pending row of each variant in each lane and key's queue, and each queue with a dead letter, with one index descent
-- each. The walks start after lane 0. A dead letter sorts before the pending rows of its key.
SELECT keys.*, q.n - 1 FROM unnest($1::text[], $2::text[]) WITH ORDINALITY AS q (topic, subscriber, n), LATERAL (
    WITH RECURSIVE waiting AS (
        SELECT 0::smallint AS lane, 9223372036854775807 AS blocked_key, 0 AS version, false AS sealed, 0::smallint AS share,
            NULL::timestamptz AS available_at, NULL::bigint AS seq, NULL::uuid AS id, NULL::timestamptz AS retry_at
        UNION ALL
        SELECT later.* FROM waiting, LATERAL (
            SELECT o.lane, o.blocked_key, o.version, o.sealed, o.share, o.available_at, o.seq, o.id, o.retry_at
            FROM "public"."outbox" AS o
            WHERE {{queue_hash_is(q.topic, q.subscriber)}} AND (o.topic COLLATE "C", o.subscriber) = (q.topic, q.subscriber)
                AND (o.lane, o.blocked_key, o.version, o.sealed, o.share)
                    > (waiting.lane, waiting.blocked_key, waiting.version, waiting.sealed, waiting.share)
                AND {{is_waiting}}
            ORDER BY o.lane, o.blocked_key, o.version, o.sealed, o.share, o.available_at, o.seq, o.id
            LIMIT 1) AS later
    ), dead AS (
        SELECT 0::smallint AS lane, 9223372036854775807 AS blocked_key
        UNION ALL
        SELECT later.* FROM dead, LATERAL (
            SELECT o.lane, o.blocked_key FROM "public"."outbox" AS o
            WHERE (o.topic COLLATE "C", o.subscriber) = (q.topic, q.subscriber) AND (o.lane, o.blocked_key) > (dead.lane, dead.blocked_key)
                AND o.state = 'dead'
            ORDER BY o.lane, o.blocked_key
            LIMIT 1) AS later
    )
    SELECT DISTINCT ON (blocked_key) blocked_key, is_dead, (extract(epoch FROM retry_at - statement_timestamp()) * 1000000)::bigint
    FROM (
        SELECT lane, blocked_key, false AS is_dead, available_at, seq, id, retry_at FROM waiting
        UNION ALL
        SELECT lane, blocked_key, true, NULL, NULL, NULL, NULL FROM dead
    ) AS first
    WHERE lane > 0 AND blocked_key <> 0
    ORDER BY blocked_key, is_dead DESC, available_at, seq, id
) AS keys;

-- name: free_expired
-- Makes rows outside the lanes pending again if their lease has expired. They were claimed by a relay that did not treat the topic
-- as ordered, or before the topic had subscribers.
UPDATE "public"."outbox" AS o
SET state = 'pending', unsettled = 0, fencing_token = NULL, leased_until = NULL
WHERE {{queue_hash_is($1, $2)}}
    AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key) = ($1, $2, 0, 0) AND o.unsettled > 0
    AND o.state IN ('pending', 'processing') AND o.leased_until <= statement_timestamp()
RETURNING o.id;

-- name: spread
-- Gives the rows $3 the lanes $4. They keep their original positions, which may be before the lane's watermark, so they get no token
-- and count as written rows.
UPDATE "public"."outbox" AS o SET lane = moved.lane, share = 0
FROM unnest($3::uuid[], $4::smallint[]) AS moved (id, lane)
WHERE o.id = ANY(ARRAY[moved.id]) AND o.state || '' = 'pending' AND o.unsettled + 0 = 0
    AND (o.topic || '', o.subscriber || '', o.lane + 0) = ($1, $2, 0)
RETURNING o.id;

-- name: pass_over
UPDATE "public"."outbox" AS o SET blocked_key = 0, retry_at = NULL
WHERE o.id = ANY(ARRAY(
        SELECT id FROM "public"."outbox"
        WHERE (topic COLLATE "C", subscriber, lane, blocked_key) = ($1, $2, $3, $4) AND state = 'dead'
        ORDER BY version, sealed, share))
    AND o.state || '' = 'dead'
RETURNING o.id;

-- name: pass_over_message
UPDATE "public"."outbox" AS o SET blocked_key = 0, retry_at = NULL
WHERE o.id = $1 AND o.state || '' = 'dead' AND o.blocked_key <> 0
RETURNING o.id;

-- name: gather
UPDATE "public"."outbox" AS o
SET lane = 0, blocked_key = 0, retry_at = NULL, fencing_token = NULL, leased_until = NULL
WHERE o.id = ANY(ARRAY(
        (SELECT id FROM "public"."outbox" WHERE "public"."outbox_queue_hash"(topic, subscriber) = "public"."outbox_queue_hash"($1, $2)
            AND (topic COLLATE "C", subscriber) = ($1, $2) AND lane > 0
            AND state = 'pending' AND unsettled = 0 AND fencing_token IS NULL
            ORDER BY lane LIMIT $3)
        UNION ALL
        (SELECT id FROM "public"."outbox" WHERE (topic COLLATE "C", subscriber) = ($1, $2) AND lane > 0
            AND state = 'pending' AND fencing_token IS NOT NULL
            ORDER BY lane LIMIT $3)
        UNION ALL
        (SELECT id FROM "public"."outbox" WHERE (topic COLLATE "C", subscriber) = ($1, $2) AND lane > 0 AND state = 'dead'
            ORDER BY lane LIMIT $3)
        UNION ALL
        (SELECT id FROM "public"."outbox" WHERE (topic COLLATE "C", subscriber) = ($1, $2) AND lane > 0 AND state = 'delivered'
            ORDER BY lane LIMIT $3)))
    AND o.state <> 'processing' AND o.unsettled + 0 = 0
RETURNING o.id;
