-- name: delivered_routes
-- Finds each route with one descent of the partial index. SQLite would read every row of a route to evaluate `>` on row values, so
-- the statement asks for `>=` the next share. The unary `+` removes a column's affinity, with which the index would only be searched
-- by topic. CROSS JOIN fixes the order of the join.
WITH RECURSIVE step (at) AS (
    SELECT (SELECT id FROM "main"."outbox" INDEXED BY "outbox_kept" WHERE state = 'delivered'
        ORDER BY topic, subscriber, lane, blocked_key, version, sealed, share LIMIT 1)
    UNION ALL
    SELECT (SELECT id FROM "main"."outbox" INDEXED BY "outbox_kept"
        WHERE state = 'delivered' AND (topic, subscriber, lane, blocked_key, version, sealed, share)
            >= (+o.topic, +o.subscriber, +o.lane, +o.blocked_key, +o.version, +o.sealed, o.share + 1)
        ORDER BY topic, subscriber, lane, blocked_key, version, sealed, share LIMIT 1)
    FROM step CROSS JOIN "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1" ON o.id = step.at
)
SELECT o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share
FROM step CROSS JOIN "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1" ON o.id = step.at;

-- name: delivered_count
SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" INDEXED BY "outbox_kept"
    WHERE (topic, subscriber, lane, blocked_key, version, sealed, share) = (?1, ?2, ?3, ?4, ?5, ?6, ?7)
        AND state = 'delivered' AND ifnull(settled_at, created_at) <= ?8
        LIMIT ifnull(?9, -1));

-- name: delivered_purge
DELETE FROM "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (
        SELECT id FROM "main"."outbox" INDEXED BY "outbox_kept"
        WHERE (topic, subscriber, lane, blocked_key, version, sealed, share) = (?1, ?2, ?3, ?4, ?5, ?6, ?7)
        AND state = 'delivered' AND ifnull(settled_at, created_at) <= ?8
        ORDER BY ifnull(settled_at, created_at), id
        LIMIT ?9)
    AND (topic, subscriber, lane, blocked_key, version, sealed, share) = (?1, ?2, ?3, ?4, ?5, ?6, ?7)
        AND state = 'delivered' AND ifnull(settled_at, created_at) <= ?8
    AND (remembered_until IS NULL AND ifnull(settled_at, created_at) + dedup_window_ms > {{now}}) IS NOT TRUE
    AND {{is_stub_of_replace}} IS NOT TRUE;

-- name: delivered_remember
-- Removes the contents of those of the next rows to purge whose dedup window is still open. See `remember` in `settle.sql`.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET payload = 'null', headers = NULL, errors = '[]', sealed = 0,
    remembered_until = ifnull(settled_at, created_at) + min(max(dedup_window_ms, 0), 3155760000000),
    settled_at = ifnull(settled_at, created_at) + min(max(dedup_window_ms, 0), 3155760000000)
WHERE id IN (
        SELECT id FROM "main"."outbox" INDEXED BY "outbox_kept"
        WHERE (topic, subscriber, lane, blocked_key, version, sealed, share) = (?1, ?2, ?3, ?4, ?5, ?6, ?7)
        AND state = 'delivered' AND ifnull(settled_at, created_at) <= ?8
        ORDER BY ifnull(settled_at, created_at), id
        LIMIT ?9)
    AND state = 'delivered' AND remembered_until IS NULL AND ifnull(settled_at, created_at) + dedup_window_ms > {{now}};

-- name: forget
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1)) AND state = 'delivered' AND remembered_until <= {{now}};

-- name: forget_next
-- The second column says whether the row is a stub that the next `replace` needs.
SELECT o.id, {{is_stub_of_replace}} AND EXISTS (SELECT 1 FROM "main"."outbox" AS copy INDEXED BY "outbox_copies"
    WHERE copy.message_id = o.id AND copy.state <> 'delivered')
FROM "main"."outbox" AS o INDEXED BY "outbox_remembered" WHERE o.remembered_until <= {{now}} ORDER BY o.remembered_until LIMIT ?1;

-- name: remember_longer
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET (remembered_until, settled_at) = (SELECT at, at FROM (SELECT {{now}} + min(max({{now}} - available_at, 10000), 86400000) AS at))
WHERE id IN (SELECT value FROM json_each(?1)) AND state = 'delivered' AND remembered_until <= {{now}};

-- name: dead_routes
WITH RECURSIVE step (at) AS (
    SELECT (SELECT id FROM "main"."outbox" INDEXED BY "outbox_dead_routes" WHERE state = 'dead'
        ORDER BY topic, subscriber, lane, blocked_key, version, sealed, share LIMIT 1)
    UNION ALL
    SELECT (SELECT id FROM "main"."outbox" INDEXED BY "outbox_dead_routes"
        WHERE state = 'dead' AND (topic, subscriber, lane, blocked_key, version, sealed, share)
            >= (+o.topic, +o.subscriber, +o.lane, +o.blocked_key, +o.version, +o.sealed, o.share + 1)
        ORDER BY topic, subscriber, lane, blocked_key, version, sealed, share LIMIT 1)
    FROM step CROSS JOIN "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1" ON o.id = step.at
)
SELECT o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share
FROM step CROSS JOIN "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1" ON o.id = step.at;

-- name: dead_count
SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" INDEXED BY "outbox_dead_routes"
    WHERE (topic, subscriber, lane, blocked_key, version, sealed, share) = (?1, ?2, ?3, ?4, ?5, ?6, ?7)
        AND state = 'dead' AND ifnull(settled_at, created_at) <= ?8
        LIMIT ifnull(?9, -1));

-- name: dead_purge
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (
        SELECT id FROM "main"."outbox" INDEXED BY "outbox_dead_routes"
        WHERE (topic, subscriber, lane, blocked_key, version, sealed, share) = (?1, ?2, ?3, ?4, ?5, ?6, ?7)
        AND state = 'dead' AND ifnull(settled_at, created_at) <= ?8
        ORDER BY ifnull(settled_at, created_at), id
        LIMIT ?9)
    AND (topic, subscriber, lane, blocked_key, version, sealed, share) = (?1, ?2, ?3, ?4, ?5, ?6, ?7)
        AND state = 'dead' AND ifnull(settled_at, created_at) <= ?8;

-- name: notes_queues
SELECT DISTINCT topic, subscriber FROM "main"."outbox_discarded" INDEXED BY "outbox_discarded_at" WHERE discarded_at <= ?1;

-- name: notes_count
-- The second parameter is NULL for all queues, or a JSON array of `topic@subscriber`.
SELECT count(*) FROM (SELECT 1 FROM "main"."outbox_discarded" INDEXED BY "outbox_discarded_at"
    WHERE discarded_at <= ?1 AND (?2 IS NULL OR topic || '@' || subscriber IN (SELECT value FROM json_each(?2)))
    LIMIT ifnull(?3, -1));

-- name: notes_purge
DELETE FROM "main"."outbox_discarded" INDEXED BY "sqlite_autoindex_outbox_discarded_1"
WHERE id IN (
        SELECT id FROM "main"."outbox_discarded" INDEXED BY "outbox_discarded_at"
        WHERE discarded_at <= ?1 AND (?2 IS NULL OR topic || '@' || subscriber IN (SELECT value FROM json_each(?2)))
        ORDER BY discarded_at, id LIMIT ?3)
    AND discarded_at <= ?1;

-- name: acquire_lock
INSERT INTO "main"."outbox_locks" AS held (name, holder, held_until) VALUES (?1, ?2,
    {{now}} + ?3)
ON CONFLICT (name) DO UPDATE SET holder = excluded.holder, held_until = excluded.held_until
WHERE held.holder = excluded.holder OR held.held_until
    <= {{now}};

-- name: release_lock
UPDATE "main"."outbox_locks" SET held_until = 0 WHERE name = ?1 AND holder = ?2;

-- name: has_inbox
SELECT 1 FROM "main".sqlite_schema WHERE type = 'table' AND '"' || name || '"' = '"outbox_inbox"';

-- name: received_count
SELECT count(*) FROM (SELECT 1 FROM "main"."outbox_inbox" INDEXED BY "outbox_inbox_at"
    WHERE handled_at <= ?1 LIMIT ifnull(?2, -1));

-- name: received_purge
DELETE FROM "main"."outbox_inbox"
WHERE rowid IN (
    SELECT rowid FROM "main"."outbox_inbox" INDEXED BY "outbox_inbox_at"
    WHERE handled_at <= ?1 ORDER BY handled_at LIMIT ?2);

-- name: journal_count
SELECT count(*) FROM (SELECT 1 FROM "main"."outbox_journal" INDEXED BY "outbox_journal_at"
    WHERE at <= ?1 LIMIT ifnull(?2, -1));

-- name: journal_purge
DELETE FROM "main"."outbox_journal"
WHERE rowid IN (
    SELECT rowid FROM "main"."outbox_journal" INDEXED BY "outbox_journal_at"
    WHERE at <= ?1 ORDER BY at LIMIT ?2);
