-- name: delivered_routes
-- Finds each route with two descents of the partial index, because comparing the pair (topic, version) would read every row of the
-- topic. Each step stores its rowid instead of using a join, which the planner could start from the wrong side.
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
FROM step WHERE step.at IS NOT NULL;

-- name: delivered_count
SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" INDEXED BY "outbox_delivered"
    WHERE topic = ?1 AND version = ?2 AND state = 'delivered' AND ifnull(settled_at, created_at) <= ?3
        LIMIT ifnull(?4, -1));

-- name: delivered_purge
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (
        SELECT id FROM "main"."outbox" INDEXED BY "outbox_delivered"
        WHERE topic = ?1 AND version = ?2 AND state = 'delivered' AND ifnull(settled_at, created_at) <= ?3
        ORDER BY ifnull(settled_at, created_at), id
        LIMIT ?4)
    AND topic = ?1 AND version = ?2 AND state = 'delivered' AND ifnull(settled_at, created_at) <= ?3;

-- name: dead_routes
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
FROM step WHERE step.at IS NOT NULL;

-- name: dead_count
SELECT count(*) FROM (SELECT 1 FROM "main"."outbox" INDEXED BY "outbox_dead_route"
    WHERE topic = ?1 AND version = ?2 AND state = 'dead' AND ifnull(settled_at, created_at) <= ?3
        LIMIT ifnull(?4, -1));

-- name: dead_purge
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (
        SELECT id FROM "main"."outbox" INDEXED BY "outbox_dead_route"
        WHERE topic = ?1 AND version = ?2 AND state = 'dead' AND ifnull(settled_at, created_at) <= ?3
        ORDER BY ifnull(settled_at, created_at), id
        LIMIT ?4)
    AND topic = ?1 AND version = ?2 AND state = 'dead' AND ifnull(settled_at, created_at) <= ?3;

-- name: notes_count
SELECT count(*) FROM (SELECT 1 FROM "main"."outbox_discarded" INDEXED BY "outbox_discarded_at"
    WHERE discarded_at <= ?1 LIMIT ifnull(?2, -1));

-- name: notes_purge
DELETE FROM "main"."outbox_discarded" INDEXED BY "sqlite_autoindex_outbox_discarded_1"
WHERE id IN (
        SELECT id FROM "main"."outbox_discarded" INDEXED BY "outbox_discarded_at"
        WHERE discarded_at <= ?1 ORDER BY discarded_at, id LIMIT ?2)
    AND discarded_at <= ?1;

-- name: acquire_lock
INSERT INTO "main"."outbox_duties" AS duty (name, holder, held_until) VALUES (?1, ?2,
    CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + ?3)
ON CONFLICT (name) DO UPDATE SET holder = excluded.holder, held_until = excluded.held_until
WHERE duty.holder = excluded.holder OR duty.held_until
    <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER);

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
