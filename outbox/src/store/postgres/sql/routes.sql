-- name: walk
-- The common start of the statements that cover all routes: `list`, and those of `stats.sql`. It walks each index with one descent
-- for each route. If the first parameter is not NULL, `route` has only that topic. The first two indexes are not sorted by topic, so
-- their walks then still take one descent for each queue of another topic.
--
-- The index of the unwritten rows has no variants. `lanes` therefore lists only their lanes, and `route` does not include them.
WITH RECURSIVE waiting AS (
    (SELECT o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share FROM "public"."outbox" AS o
        WHERE {{is_waiting}}
        ORDER BY "public"."outbox_queue_hash"(o.topic, o.subscriber), o.lane, o.blocked_key, o.version, o.sealed, o.share LIMIT 1)
    UNION ALL
    SELECT later.* FROM waiting AS r, LATERAL (
        SELECT o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share FROM "public"."outbox" AS o
        WHERE {{is_waiting}}
            AND ("public"."outbox_queue_hash"(o.topic, o.subscriber), o.lane, o.blocked_key, o.version, o.sealed, o.share)
                > ("public"."outbox_queue_hash"(r.topic, r.subscriber),
                    CASE WHEN r.topic = coalesce($1::text, r.topic) THEN r.lane ELSE 32767::smallint END,
                    r.blocked_key, r.version, r.sealed, r.share)
        ORDER BY "public"."outbox_queue_hash"(o.topic, o.subscriber), o.lane, o.blocked_key, o.version, o.sealed, o.share
        LIMIT 1) AS later
), leased AS (
    (SELECT o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share FROM "public"."outbox" AS o
        WHERE o.unsettled > 0
        ORDER BY "public"."outbox_queue_hash"(o.topic, o.subscriber), o.lane, o.blocked_key, o.version, o.sealed, o.share LIMIT 1)
    UNION ALL
    SELECT later.* FROM leased AS r, LATERAL (
        SELECT o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share FROM "public"."outbox" AS o
        WHERE o.unsettled > 0
            AND ("public"."outbox_queue_hash"(o.topic, o.subscriber), o.lane, o.blocked_key, o.version, o.sealed, o.share)
                > ("public"."outbox_queue_hash"(r.topic, r.subscriber),
                    CASE WHEN r.topic = coalesce($1::text, r.topic) THEN r.lane ELSE 32767::smallint END,
                    r.blocked_key, r.version, r.sealed, r.share)
        ORDER BY "public"."outbox_queue_hash"(o.topic, o.subscriber), o.lane, o.blocked_key, o.version, o.sealed, o.share
        LIMIT 1) AS later
), kept AS (
    (SELECT o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share FROM "public"."outbox" AS o
        WHERE o.state = 'delivered' AND o.topic COLLATE "C" >= coalesce($1::text, '')
        ORDER BY o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share LIMIT 1)
    UNION ALL
    SELECT later.* FROM kept AS r, LATERAL (
        SELECT o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share FROM "public"."outbox" AS o
        WHERE o.state = 'delivered'
            AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) > ROW(r.*)
        ORDER BY o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share LIMIT 1) AS later
    WHERE r.topic = coalesce($1, r.topic)
), dead AS (
    (SELECT o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share FROM "public"."outbox" AS o
        WHERE o.state = 'dead' AND o.topic COLLATE "C" >= coalesce($1::text, '')
        ORDER BY o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share LIMIT 1)
    UNION ALL
    SELECT later.* FROM dead AS r, LATERAL (
        SELECT o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share FROM "public"."outbox" AS o
        WHERE o.state = 'dead'
            AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) > ROW(r.*)
        ORDER BY o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share LIMIT 1) AS later
    WHERE r.topic = coalesce($1, r.topic)
), lanes AS (
    (SELECT o.topic COLLATE "C", o.subscriber, o.lane FROM "public"."outbox" AS o
        WHERE o.state = 'pending' AND o.fencing_token IS NOT NULL AND o.topic COLLATE "C" >= coalesce($1::text, '')
        ORDER BY o.topic COLLATE "C", o.subscriber, o.lane LIMIT 1)
    UNION ALL
    SELECT later.* FROM lanes AS r, LATERAL (
        SELECT o.topic COLLATE "C", o.subscriber, o.lane FROM "public"."outbox" AS o
        WHERE o.state = 'pending' AND o.fencing_token IS NOT NULL
            AND (o.topic COLLATE "C", o.subscriber, o.lane) > ROW(r.*)
        ORDER BY o.topic COLLATE "C", o.subscriber, o.lane LIMIT 1) AS later
    WHERE r.topic = coalesce($1, r.topic)
), route AS (
    SELECT * FROM (TABLE waiting UNION TABLE leased UNION TABLE kept UNION TABLE dead) AS r WHERE r.topic = coalesce($1, r.topic)
);

-- name: list
-- Continues `walk`. Reads the unwritten rows of lane $2, or of all lanes if $2 is 0, and at most $3 rows of each.
SELECT * FROM route
UNION ALL
SELECT r.topic, r.subscriber, r.lane, 0, variant.version, variant.sealed, 0::smallint
FROM lanes AS r, LATERAL (
    SELECT DISTINCT * FROM (
        SELECT o.version, o.sealed FROM "public"."outbox" AS o
        WHERE (o.topic COLLATE "C", o.subscriber, o.lane) = ROW(r.*) AND o.state = 'pending' AND o.fencing_token IS NOT NULL
        ORDER BY o.available_at DESC LIMIT $3) AS few) AS variant
WHERE r.topic = coalesce($1, r.topic) AND $2 IN (0, r.lane);

-- name: waits
-- Binds `[[topic, subscriber], ...]`. Returns the queues that have a pending or processing row in a lane or a key's queue.
SELECT queue->>0, queue->>1 FROM jsonb_array_elements($1::text::jsonb) AS queue
WHERE {{waits_in_lanes}};

-- name: versions
-- Binds a queue, a lane and a blocked key. Returns the versions of the written rows there, and that of the first unwritten one.
{{variants}}, scanned AS (
    SELECT $3::smallint AS lane, $4::bigint AS blocked_key
)
SELECT version::bigint FROM variants
UNION ALL
(SELECT o.version FROM "public"."outbox" AS o
    WHERE $4 = 0 AND (o.topic COLLATE "C", o.subscriber, o.lane) = ($1, $2, $3) AND o.state = 'pending' AND o.fencing_token IS NOT NULL
    ORDER BY o.available_at, o.seq, o.id LIMIT 1);
