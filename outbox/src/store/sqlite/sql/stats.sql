-- name: stats
-- Continues `walk` in `routes.sql`. Every count uses an index and stops at the limit. Unsettled rows, with or without a live lease,
-- are few: those in flight, and the messages that have replaced them.
SELECT r.*,
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE {{in_listed_route}} AND o.state = 'pending' AND o.unsettled = 0 AND o.available_at <= {{now}}
        LIMIT ifnull(?2, -1))),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_leases"
        WHERE {{in_listed_route}} AND o.unsettled > 0 AND o.state = 'pending' AND o.available_at <= {{now}}
        LIMIT ifnull(?2, -1))),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE {{in_listed_route}} AND o.state = 'pending' AND o.unsettled = 0 AND o.available_at > {{now}}
        UNION ALL SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_leases"
        WHERE {{in_listed_route}} AND o.unsettled > 0 AND o.state = 'pending' AND o.available_at > {{now}}
        LIMIT ifnull(?2, -1))),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_leases"
        WHERE {{in_listed_route}} AND o.unsettled > 0 AND o.state = 'processing'
        LIMIT ifnull(?2, -1))),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_leases"
        WHERE {{in_listed_route}} AND o.unsettled > 0 AND o.state = 'processing' AND o.leased_until <= {{now}}
        LIMIT ifnull(?2, -1))),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_kept"
        WHERE {{in_listed_route}} AND o.state = 'delivered'
        LIMIT ifnull(?2, -1))),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_dead_routes"
        WHERE {{in_listed_route}} AND o.state = 'dead'
        LIMIT ifnull(?2, -1))),
    {{now}} - (
        SELECT o.available_at FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE {{in_listed_route}} AND o.state = 'pending' AND o.unsettled = 0 AND o.available_at <= {{now}}
        ORDER BY o.available_at LIMIT 1),
    {{now}} - (
        SELECT min(o.available_at) FROM "main"."outbox" AS o INDEXED BY "outbox_leases"
        WHERE {{in_listed_route}} AND o.unsettled > 0 AND o.state = 'pending' AND o.available_at <= {{now}}),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE {{in_listed_route}} AND o.state = 'pending' AND o.unsettled = 0 AND o.available_at <= {{now}} - 60000
        LIMIT ifnull(?2, -1))),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE {{in_listed_route}} AND o.state = 'pending' AND o.unsettled = 0 AND o.available_at <= {{now}} - 600000
        LIMIT ifnull(?2, -1))),
    (SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE {{in_listed_route}} AND o.state = 'pending' AND o.unsettled = 0 AND o.available_at <= {{now}} - 3600000
        LIMIT ifnull(?2, -1)))
FROM route AS r;

-- name: failing
-- Continues `walk` in `routes.sql`. Summarizes the messages that wait for a retry, per route: their number, the earliest failure,
-- and the latest error. Each error is prefixed with its time, so that `max` finds the latest. Backoffs are short, so these messages
-- are among the next rows to become due. The first message of a blocked key has its retry time in `retry_at` instead. CROSS JOIN
-- makes the routes the outer loop. Postponed messages get a row of their own.
SELECT r.*, count(*),
    min(CAST(json_extract(f.errors, '$[' || max(json_array_length(f.errors) - f.attempts, 0) || '].at') AS INTEGER)),
    max(CAST(json_extract(f.errors, '$[#-1].at') AS INTEGER)),
    substr(max(printf('%020d', json_extract(f.errors, '$[#-1].at')) || json_extract(f.errors, '$[#-1].text')), 21),
    substr(max(printf('%020d', json_extract(f.errors, '$[#-1].at')) || f.id), 21),
    {{ends_with_postponement(f.errors)}} AS is_postponed, {{now}} - min(f.created_at),
    substr(max(printf('%020d', json_extract(f.errors, '$[#-1].at'))
        || ifnull(json_extract(f.errors, '$[#-1].without_detail'), json_extract(f.errors, '$[#-1].text'))), 21)
FROM route AS r
CROSS JOIN "main"."outbox" AS f INDEXED BY "sqlite_autoindex_outbox_1" ON f.id IN (
    SELECT id FROM (
        SELECT o.id FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE {{in_listed_route}} AND o.state = 'pending' AND o.unsettled = 0 AND o.available_at > {{now}}
        ORDER BY o.available_at
        LIMIT ifnull(?2, -1))
    UNION ALL
    SELECT id FROM (
        SELECT o.id, o.retry_at FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE {{in_listed_route}} AND o.state = 'pending' AND o.unsettled = 0 AND r.blocked_key <> 0
        ORDER BY o.available_at, ifnull(o.seq, o.rowid)
        LIMIT 1)
    WHERE retry_at > {{now}})
WHERE f.attempts > 0 OR is_postponed
GROUP BY r.topic, r.subscriber, r.lane, r.blocked_key, r.version, r.sealed, r.share, is_postponed;
