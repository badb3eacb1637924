-- name: stats
-- Every count uses an index and stops at the limit. Unsettled rows, with or without a live lease, are few: at most as many as the
-- relays have in flight.
WITH route AS (
    SELECT topic, version FROM (
WITH RECURSIVE step (at) AS (
    SELECT (SELECT rowid FROM "main"."outbox" INDEXED BY "outbox_claim"
        WHERE state = 'pending' AND unsettled = 0 ORDER BY topic, version LIMIT 1)
    UNION ALL
    SELECT ifnull(
        (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_claim"
         WHERE state = 'pending' AND unsettled = 0
         AND o.topic = (SELECT topic FROM "main"."outbox" WHERE rowid = step.at)
            AND o.version > (SELECT version FROM "main"."outbox" WHERE rowid = step.at)
         ORDER BY o.version LIMIT 1),
        (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_claim"
         WHERE state = 'pending' AND unsettled = 0
         AND o.topic > (SELECT topic FROM "main"."outbox" WHERE rowid = step.at)
         ORDER BY o.topic, o.version LIMIT 1))
    FROM step WHERE step.at IS NOT NULL
)
SELECT (SELECT topic FROM "main"."outbox" WHERE rowid = step.at) AS topic,
    (SELECT version FROM "main"."outbox" WHERE rowid = step.at) AS version
FROM step WHERE step.at IS NOT NULL)
    UNION SELECT topic, version FROM (
WITH RECURSIVE step (at) AS (
    SELECT (SELECT rowid FROM "main"."outbox" INDEXED BY "outbox_lease" WHERE unsettled > 0
        ORDER BY topic, version LIMIT 1)
    UNION ALL
    SELECT ifnull(
        (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_lease"
         WHERE unsettled > 0 AND o.topic = (SELECT topic FROM "main"."outbox" WHERE rowid = step.at)
            AND o.version > (SELECT version FROM "main"."outbox" WHERE rowid = step.at)
         ORDER BY o.version LIMIT 1),
        (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_lease"
         WHERE unsettled > 0 AND o.topic > (SELECT topic FROM "main"."outbox" WHERE rowid = step.at)
         ORDER BY o.topic, o.version LIMIT 1))
    FROM step WHERE step.at IS NOT NULL
)
SELECT (SELECT topic FROM "main"."outbox" WHERE rowid = step.at) AS topic,
    (SELECT version FROM "main"."outbox" WHERE rowid = step.at) AS version
FROM step WHERE step.at IS NOT NULL)
    UNION SELECT topic, version FROM (
WITH RECURSIVE step (at) AS (
    SELECT (SELECT rowid FROM "main"."outbox" INDEXED BY "outbox_delivered" WHERE state = 'delivered'
        ORDER BY topic, version LIMIT 1)
    UNION ALL
    SELECT ifnull(
        (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_delivered"
         WHERE state = 'delivered' AND o.topic = (SELECT topic FROM "main"."outbox" WHERE rowid = step.at)
            AND o.version > (SELECT version FROM "main"."outbox" WHERE rowid = step.at)
         ORDER BY o.version LIMIT 1),
        (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_delivered"
         WHERE state = 'delivered' AND o.topic > (SELECT topic FROM "main"."outbox" WHERE rowid = step.at)
         ORDER BY o.topic, o.version LIMIT 1))
    FROM step WHERE step.at IS NOT NULL
)
SELECT (SELECT topic FROM "main"."outbox" WHERE rowid = step.at) AS topic,
    (SELECT version FROM "main"."outbox" WHERE rowid = step.at) AS version
FROM step WHERE step.at IS NOT NULL)
    UNION SELECT topic, version FROM (
WITH RECURSIVE step (at) AS (
    SELECT (SELECT rowid FROM "main"."outbox" INDEXED BY "outbox_dead_route" WHERE state = 'dead'
        ORDER BY topic, version LIMIT 1)
    UNION ALL
    SELECT ifnull(
        (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_dead_route"
         WHERE state = 'dead' AND o.topic = (SELECT topic FROM "main"."outbox" WHERE rowid = step.at)
            AND o.version > (SELECT version FROM "main"."outbox" WHERE rowid = step.at)
         ORDER BY o.version LIMIT 1),
        (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_dead_route"
         WHERE state = 'dead' AND o.topic > (SELECT topic FROM "main"."outbox" WHERE rowid = step.at)
         ORDER BY o.topic, o.version LIMIT 1))
    FROM step WHERE step.at IS NOT NULL
)
SELECT (SELECT topic FROM "main"."outbox" WHERE rowid = step.at) AS topic,
    (SELECT version FROM "main"."outbox" WHERE rowid = step.at) AS version
FROM step WHERE step.at IS NOT NULL)
)
SELECT route.topic, route.version,
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_claim"
        WHERE o.topic = route.topic AND o.version = route.version AND o.state = 'pending' AND o.unsettled = 0
        AND o.available_at <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
            LIMIT ifnull(?1, -1))),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_lease"
        WHERE o.topic = route.topic AND o.version = route.version AND o.unsettled > 0 AND o.state = 'pending'
            LIMIT ifnull(?1, -1))),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_claim"
        WHERE o.topic = route.topic AND o.version = route.version AND o.state = 'pending' AND o.unsettled = 0
        AND o.available_at > CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
            LIMIT ifnull(?1, -1))),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_lease"
        WHERE o.topic = route.topic AND o.version = route.version AND o.unsettled > 0
        AND o.state = 'processing' LIMIT ifnull(?1, -1))),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_lease"
        WHERE o.topic = route.topic AND o.version = route.version AND o.unsettled > 0
        AND o.state = 'processing'
        AND o.leased_until <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
            LIMIT ifnull(?1, -1))),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_delivered"
        WHERE o.topic = route.topic AND o.version = route.version AND o.state = 'delivered'
            LIMIT ifnull(?1, -1))),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_dead_route"
        WHERE o.topic = route.topic AND o.version = route.version AND o.state = 'dead' LIMIT ifnull(?1, -1))),
    CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
        - (SELECT o.available_at FROM "main"."outbox" AS o INDEXED BY "outbox_claim"
        WHERE o.topic = route.topic AND o.version = route.version AND o.state = 'pending' AND o.unsettled = 0
            AND o.available_at <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
        ORDER BY o.available_at LIMIT 1),
    CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
        - (SELECT min(o.available_at) FROM "main"."outbox" AS o INDEXED BY "outbox_lease"
        WHERE o.topic = route.topic AND o.version = route.version AND o.unsettled > 0 AND o.state = 'pending'),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_claim"
        WHERE o.topic = route.topic AND o.version = route.version AND o.state = 'pending' AND o.unsettled = 0
        AND o.available_at <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) - 60000
            LIMIT ifnull(?1, -1))),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_claim"
        WHERE o.topic = route.topic AND o.version = route.version AND o.state = 'pending' AND o.unsettled = 0
        AND o.available_at <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) - 600000
            LIMIT ifnull(?1, -1))),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_claim"
        WHERE o.topic = route.topic AND o.version = route.version AND o.state = 'pending' AND o.unsettled = 0
        AND o.available_at <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) - 3600000
            LIMIT ifnull(?1, -1)))
FROM route;

-- name: failing
-- Summarizes the messages that wait for a retry, per route: their number, the earliest failure, and the latest error. Each error is
-- prefixed with its time, so that `max` finds the latest. Backoffs are short, so these messages are among the next rows to become
-- due. The first message of a blocked key has its retry time in `leased_until` instead. CROSS JOIN makes the routes the outer loop.
SELECT route.topic, route.version, count(*), min(CAST(json_extract(o.errors, '$[' || max(json_array_length(o.errors) - o.attempts, 0) || '].at') AS INTEGER)),
    max(CAST(json_extract(o.errors, '$[#-1].at') AS INTEGER)),
    substr(max(printf('%020d', json_extract(o.errors, '$[#-1].at')) || json_extract(o.errors, '$[#-1].text')), 21),
    substr(max(printf('%020d', json_extract(o.errors, '$[#-1].at')) || o.id), 21)
FROM (
    WITH RECURSIVE step (at) AS (
        SELECT (SELECT rowid FROM "main"."outbox" INDEXED BY "outbox_claim"
            WHERE state = 'pending' AND unsettled = 0 ORDER BY topic, version LIMIT 1)
        UNION ALL
        SELECT ifnull(
            (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_claim"
             WHERE state = 'pending' AND unsettled = 0
             AND o.topic = (SELECT topic FROM "main"."outbox" WHERE rowid = step.at)
                AND o.version > (SELECT version FROM "main"."outbox" WHERE rowid = step.at)
             ORDER BY o.version LIMIT 1),
            (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_claim"
             WHERE state = 'pending' AND unsettled = 0
             AND o.topic > (SELECT topic FROM "main"."outbox" WHERE rowid = step.at)
             ORDER BY o.topic, o.version LIMIT 1))
        FROM step WHERE step.at IS NOT NULL
    )
    SELECT (SELECT topic FROM "main"."outbox" WHERE rowid = step.at) AS topic,
        (SELECT version FROM "main"."outbox" WHERE rowid = step.at) AS version
    FROM step WHERE step.at IS NOT NULL
) AS route
CROSS JOIN "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1" ON o.id IN (
    SELECT id FROM (
        SELECT n.id FROM "main"."outbox" AS n INDEXED BY "outbox_claim"
        WHERE n.topic = route.topic AND n.version = route.version AND n.state = 'pending' AND n.unsettled = 0
            AND n.available_at > CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
        ORDER BY n.available_at
        LIMIT ifnull(?1, -1))
    UNION ALL
    SELECT id FROM (
        SELECT n.id, n.leased_until FROM "main"."outbox" AS n INDEXED BY "outbox_claim"
        WHERE route.topic LIKE '%/%k%' AND n.topic = route.topic AND n.version = route.version AND n.state = 'pending'
            AND n.unsettled = 0
        ORDER BY n.available_at, n.id
        LIMIT 1)
    WHERE leased_until > CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER))
WHERE o.attempts > 0
GROUP BY route.topic, route.version;

-- name: relays
SELECT id, routes, started_at, CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) - seen_at
FROM "main"."outbox_relays"
WHERE seen_at > CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) - ?1
ORDER BY started_at, id;
