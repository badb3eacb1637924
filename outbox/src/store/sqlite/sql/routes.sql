-- name: walk
-- The common start of the statements that cover all routes: `list`, and those of `stats.sql`. It walks each index with one descent
-- for each route. If the first parameter is not NULL, only that topic is covered, and the first route after it is read but not
-- listed.
--
-- Each step yields the rowid of a route's first row. With `>` on a row value, SQLite would read all rows of the previous route, so
-- the step uses `>=` and `share + 1`. The unary `+` removes the columns' affinity, without which only `topic` is used for the
-- descent.
WITH RECURSIVE waiting (at) AS (
    SELECT (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE o.state = 'pending' AND o.unsettled = 0 AND o.topic >= ifnull(?1, '')
        ORDER BY o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share LIMIT 1)
    UNION ALL
    SELECT (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE o.state = 'pending' AND o.unsettled = 0 AND (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share)
            >= (SELECT +topic, +subscriber, +lane, +blocked_key, +version, +sealed, share + 1 FROM "main"."outbox" WHERE rowid = at)
        ORDER BY o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share LIMIT 1)
    FROM waiting WHERE (SELECT topic = ifnull(?1, topic) FROM "main"."outbox" WHERE rowid = at)
), leased (at) AS (
    SELECT (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_leases"
        WHERE o.unsettled > 0 AND o.topic >= ifnull(?1, '')
        ORDER BY o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share LIMIT 1)
    UNION ALL
    SELECT (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_leases"
        WHERE o.unsettled > 0 AND (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share)
            >= (SELECT +topic, +subscriber, +lane, +blocked_key, +version, +sealed, share + 1 FROM "main"."outbox" WHERE rowid = at)
        ORDER BY o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share LIMIT 1)
    FROM leased WHERE (SELECT topic = ifnull(?1, topic) FROM "main"."outbox" WHERE rowid = at)
), kept (at) AS (
    SELECT (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_kept"
        WHERE o.state = 'delivered' AND o.topic >= ifnull(?1, '')
        ORDER BY o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share LIMIT 1)
    UNION ALL
    SELECT (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_kept"
        WHERE o.state = 'delivered' AND (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share)
            >= (SELECT +topic, +subscriber, +lane, +blocked_key, +version, +sealed, share + 1 FROM "main"."outbox" WHERE rowid = at)
        ORDER BY o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share LIMIT 1)
    FROM kept WHERE (SELECT topic = ifnull(?1, topic) FROM "main"."outbox" WHERE rowid = at)
), dead (at) AS (
    SELECT (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_dead_routes"
        WHERE o.state = 'dead' AND o.topic >= ifnull(?1, '')
        ORDER BY o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share LIMIT 1)
    UNION ALL
    SELECT (SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_dead_routes"
        WHERE o.state = 'dead' AND (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share)
            >= (SELECT +topic, +subscriber, +lane, +blocked_key, +version, +sealed, share + 1 FROM "main"."outbox" WHERE rowid = at)
        ORDER BY o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share LIMIT 1)
    FROM dead WHERE (SELECT topic = ifnull(?1, topic) FROM "main"."outbox" WHERE rowid = at)
), route AS (
    SELECT DISTINCT * FROM (
        SELECT (SELECT topic FROM "main"."outbox" WHERE rowid = at) AS topic,
            (SELECT subscriber FROM "main"."outbox" WHERE rowid = at) AS subscriber,
            (SELECT lane FROM "main"."outbox" WHERE rowid = at) AS lane,
            (SELECT blocked_key FROM "main"."outbox" WHERE rowid = at) AS blocked_key,
            (SELECT version FROM "main"."outbox" WHERE rowid = at) AS version,
            (SELECT sealed FROM "main"."outbox" WHERE rowid = at) AS sealed,
            (SELECT share FROM "main"."outbox" WHERE rowid = at) AS share
        FROM (SELECT at FROM waiting UNION ALL SELECT at FROM leased UNION ALL SELECT at FROM kept UNION ALL SELECT at FROM dead))
    WHERE topic = ifnull(?1, topic)
);

-- name: list
-- Continues `walk`.
SELECT * FROM route;

-- name: waits
-- Binds `[[topic, subscriber], ...]`. Returns the queues that have a pending or processing row in a lane or a key's queue.
SELECT queue.value->>0, queue.value->>1 FROM json_each(?1) AS queue
WHERE EXISTS (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
            WHERE o.topic = queue.value->>0 AND o.subscriber = queue.value->>1 AND o.lane > 0 AND o.state = 'pending'
                AND o.unsettled = 0)
        OR EXISTS (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_leases"
            WHERE o.topic = queue.value->>0 AND o.subscriber = queue.value->>1 AND o.lane > 0 AND o.unsettled > 0);

-- name: versions
-- Binds a queue, a lane and a blocked key. Returns the lowest and the highest version that waits there.
SELECT min(o.version) FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (?1, ?2, ?3, ?4) AND o.state = 'pending' AND o.unsettled = 0
UNION ALL
SELECT max(o.version) FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (?1, ?2, ?3, ?4) AND o.state = 'pending' AND o.unsettled = 0;
