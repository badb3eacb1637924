-- name: first
-- Binds `[[topic, subscriber, lane, blocked_key], ...]` and a limit. For each of these keys' queues, returns a dead letter, and the first
-- pending row of each variant with the number of such rows. `walk` finds the variants with one index descent each.
WITH RECURSIVE place (topic, subscriber, lane, blocked_key) AS MATERIALIZED (
    SELECT value->>0, value->>1, value->>2, value->>3 FROM json_each(?1)
), walk (topic, subscriber, lane, blocked_key, parts) AS (
    SELECT *, json_array(0, 0, 0) FROM place
    UNION ALL
    SELECT r.topic, r.subscriber, r.lane, r.blocked_key,
        (SELECT json_array(o.version, o.sealed, o.share) FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (r.topic, r.subscriber, r.lane, r.blocked_key)
            AND o.state = 'pending' AND o.unsettled = 0
            AND (o.version, o.sealed, o.share) >= (r.parts->>0, r.parts->>1, (r.parts->>2) + 1)
        ORDER BY o.version, o.sealed, o.share LIMIT 1)
    FROM walk AS r WHERE r.parts IS NOT NULL
), first (id, waiting) AS MATERIALIZED (
    SELECT (SELECT o.id FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
            WHERE {{in_listed_route}} AND o.state = 'pending' AND o.unsettled = 0
            ORDER BY o.available_at, ifnull(o.seq, o.rowid), o.id LIMIT 1),
        (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
            WHERE {{in_listed_route}} AND o.state = 'pending' AND o.unsettled = 0 LIMIT ?2))
    FROM (SELECT *, parts->>0 AS version, parts->>1 AS sealed, parts->>2 AS share FROM walk WHERE parts->>0 > 0) AS r
    UNION ALL
    SELECT (SELECT o.id FROM "main"."outbox" AS o INDEXED BY "outbox_dead_routes"
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (p.topic, p.subscriber, p.lane, p.blocked_key) AND o.state = 'dead'
        ORDER BY o.available_at, ifnull(o.seq, o.rowid), o.id LIMIT 1), 0
    FROM place AS p
)
SELECT o.topic, o.subscriber, o.blocked_key, o.id, o.state = 'dead', o.available_at, ifnull(o.seq, o.rowid), first.waiting
FROM first CROSS JOIN "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1" ON o.id = first.id;
