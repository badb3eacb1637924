-- name: first
-- Binds `[[topic, subscriber, lane, blocked_key], ...]` and a limit. For each of these keys' queues, returns a dead letter, and the first
-- pending row of each variant with the number of such rows. `route` finds the variants with one index descent each.
WITH RECURSIVE place AS MATERIALIZED (
    SELECT (asked->>0) COLLATE "C" AS topic, (asked->>1) COLLATE "C" AS subscriber, (asked->>2)::smallint AS lane,
        (asked->>3)::bigint AS blocked_key
    FROM jsonb_array_elements($1::text::jsonb) AS asked
), route AS (
    SELECT *, 0 AS version, false AS sealed, 0::smallint AS share FROM place
    UNION ALL
    SELECT r.topic, r.subscriber, r.lane, r.blocked_key, later.* FROM route AS r, LATERAL (
        SELECT o.version, o.sealed, o.share FROM "public"."outbox" AS o
        WHERE {{queue_hash_is(r.topic, r.subscriber)}}
            AND (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key) = (r.topic, r.subscriber, r.lane, r.blocked_key)
            AND (o.version, o.sealed, o.share) > (r.version, r.sealed, r.share) AND {{is_waiting}}
        ORDER BY o.version, o.sealed, o.share
        LIMIT 1) AS later
)
SELECT r.topic, r.subscriber, r.blocked_key, first.*,
    (SELECT count(*) FROM (SELECT FROM "public"."outbox" AS o WHERE {{in_listed_route}} AND {{is_waiting}} LIMIT $2) AS few)
FROM route AS r, LATERAL (
    SELECT o.id, false, o.available_at, o.seq FROM "public"."outbox" AS o WHERE {{in_listed_route}} AND {{is_waiting}}
    ORDER BY o.available_at, o.seq, o.id
    LIMIT 1) AS first
WHERE r.version > 0
UNION ALL
SELECT p.topic, p.subscriber, p.blocked_key, first.*, 0
FROM place AS p, LATERAL (
    SELECT o.id, true, o.available_at, o.seq FROM "public"."outbox" AS o
    WHERE (o.topic COLLATE "C", o.subscriber, o.lane, o.blocked_key) = ROW(p.*) AND o.state = 'dead'
    ORDER BY o.version, o.sealed, o.share, coalesce(o.settled_at, o.created_at), o.id
    LIMIT 1) AS first;
