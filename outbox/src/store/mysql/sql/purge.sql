-- name: route
-- Returns a row if the route has any rows in the given phase.
SELECT 1 FROM `outbox` FORCE INDEX (route)
WHERE topic = ?1 AND subscriber = ?2 AND lane = ?3 AND blocked_key = ?4 AND version = ?5 AND sealed = ?6 AND share = ?7
    AND phase = ?8 LIMIT 1;

-- name: delivered_count
SELECT COUNT(*) FROM (SELECT 1 FROM `outbox` FORCE INDEX (route)
WHERE topic = ?1 AND subscriber = ?2 AND lane = ?3 AND blocked_key = ?4 AND version = ?5 AND sealed = ?6 AND share = ?7
    AND phase = 'delivered' AND phase_at <= (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?8 MICROSECOND) LIMIT ?9) AS counted;

-- name: delivered_next
SELECT id FROM `outbox` FORCE INDEX (route)
WHERE topic = ?1 AND subscriber = ?2 AND lane = ?3 AND blocked_key = ?4 AND version = ?5 AND sealed = ?6 AND share = ?7
    AND phase = 'delivered' AND phase_at <= (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?8 MICROSECOND)
ORDER BY phase_at LIMIT ?9 FOR UPDATE SKIP LOCKED;

-- name: delivered_purge
DELETE o FROM {{rows_by_id(?1, listed)}}
WHERE o.state = 'delivered' AND {{is_stub_of_replace}} IS NOT TRUE
    AND COALESCE(o.settled_at, o.created_at) <= (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?2 MICROSECOND);

-- name: delivered_remember
-- Removes the contents of those of the listed rows whose dedup window is still open. See `remember` in `settle.sql`. The derived
-- table computes the end of the window, because the order of assignments is undefined here.
UPDATE (
    SELECT o.id, COALESCE(o.settled_at, o.created_at)
        + INTERVAL LEAST(o.dedup_window_ms, 3155760000000) * 1000 MICROSECOND AS ends_at
    FROM {{rows_by_id(?1, listed)}}
    WHERE o.dedup_window_ms > 0 AND o.remembered_until IS NULL
    LIMIT 1000000) AS windowed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = windowed.id
SET o.payload = 'null', o.headers = NULL, o.errors = '[]', o.sealed = FALSE,
    o.remembered_until = windowed.ends_at, o.settled_at = windowed.ends_at
WHERE o.state = 'delivered' AND windowed.ends_at > UTC_TIMESTAMP(6);

-- name: forget_next
-- Takes no locks, because a locking read could lock the gap into which settles insert. The second column says whether the row is a stub
-- that the next `replace` needs.
SELECT o.id, {{is_stub_of_replace}} AND (SELECT 1 FROM `outbox` AS copy FORCE INDEX (copies)
    WHERE copy.message_id = o.id AND copy.state <> 'delivered' LIMIT 1)
FROM `outbox` AS o FORCE INDEX (remembered) WHERE o.remembered_until <= UTC_TIMESTAMP(6) ORDER BY o.remembered_until LIMIT ?1;

-- name: remember_longer
UPDATE {{rows_by_id(?1, listed)}}
SET o.remembered_until = UTC_TIMESTAMP(6) + INTERVAL LEAST(GREATEST(TIMESTAMPDIFF(SECOND, o.available_at, UTC_TIMESTAMP(6)), 10), 86400) SECOND,
    o.settled_at = UTC_TIMESTAMP(6) + INTERVAL LEAST(GREATEST(TIMESTAMPDIFF(SECOND, o.available_at, UTC_TIMESTAMP(6)), 10), 86400) SECOND
WHERE o.state = 'delivered' AND o.remembered_until <= UTC_TIMESTAMP(6);

-- name: forget
DELETE o FROM {{rows_by_id(?1, listed)}}
WHERE o.state = 'delivered' AND o.remembered_until <= UTC_TIMESTAMP(6);

-- name: dead_count
SELECT COUNT(*) FROM (SELECT 1 FROM `outbox` FORCE INDEX (route)
WHERE topic = ?1 AND subscriber = ?2 AND lane = ?3 AND blocked_key = ?4 AND version = ?5 AND sealed = ?6 AND share = ?7
    AND phase = 'dead' AND phase_at <= (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?8 MICROSECOND) LIMIT ?9) AS counted;

-- name: dead_next
SELECT id FROM `outbox` FORCE INDEX (route)
WHERE topic = ?1 AND subscriber = ?2 AND lane = ?3 AND blocked_key = ?4 AND version = ?5 AND sealed = ?6 AND share = ?7
    AND phase = 'dead' AND phase_at <= (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?8 MICROSECOND)
ORDER BY phase_at LIMIT ?9 FOR UPDATE SKIP LOCKED;

-- name: dead_purge
DELETE o FROM {{rows_by_id(?1, listed)}}
WHERE o.state = 'dead'
    AND COALESCE(o.settled_at, o.created_at) <= (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?2 MICROSECOND);

-- name: notes_queues
SELECT DISTINCT topic, subscriber FROM `outbox_discarded` FORCE INDEX (discarded_at)
WHERE discarded_at <= (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?1 MICROSECOND);

-- name: notes_count
-- The second parameter is NULL for all queues, or a JSON array of `topic@subscriber`.
SELECT COUNT(*) FROM (SELECT 1 FROM `outbox_discarded` FORCE INDEX (discarded_at)
    WHERE discarded_at <= (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?1 MICROSECOND)
    AND (?2 IS NULL OR JSON_CONTAINS(?2, JSON_QUOTE(CONVERT(CONCAT(topic, '@', subscriber) USING utf8mb4))))
    LIMIT ?3) AS counted;

-- name: notes_next
SELECT id FROM `outbox_discarded` FORCE INDEX (discarded_at)
WHERE discarded_at <= (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?1 MICROSECOND)
    AND (?2 IS NULL OR JSON_CONTAINS(?2, JSON_QUOTE(CONVERT(CONCAT(topic, '@', subscriber) USING utf8mb4))))
ORDER BY discarded_at, id LIMIT ?3 FOR UPDATE SKIP LOCKED;

-- name: notes_purge
DELETE o FROM JSON_TABLE(?1, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox_discarded` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
WHERE o.discarded_at <= (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?2 MICROSECOND);

-- name: keep_lock
UPDATE `outbox_locks`
SET holder = ?2, held_until = (UTC_TIMESTAMP(6) + INTERVAL ?3 MICROSECOND)
WHERE name = ?1 AND (holder = ?2 OR held_until <= UTC_TIMESTAMP(6));

-- name: lock_holder
-- Reads the holder back, because the affected-row count of an UPDATE depends on the pool's connection options.
SELECT holder FROM `outbox_locks` WHERE name = ?1;

-- name: first_lock
INSERT INTO `outbox_locks` (holder, held_until, name) VALUES (?2, (UTC_TIMESTAMP(6) + INTERVAL ?3 MICROSECOND),
    ?1);

-- name: release_lock
UPDATE `outbox_locks` SET held_until = TIMESTAMP'1970-01-01 00:00:00' WHERE name = ?1 AND holder = ?2;

-- name: has_inbox
SELECT 1 FROM information_schema.tables WHERE table_schema = IFNULL(?1, DATABASE()) AND table_name = ?2;

-- name: may_purge_inbox
-- Tests the DELETE privilege. `has_inbox` is not enough, because any privilege on a table makes it visible.
DELETE FROM `outbox_inbox` WHERE 1 = 0;

-- name: received_count
SELECT COUNT(*) FROM (SELECT 1 FROM `outbox_inbox` FORCE INDEX (handled)
    WHERE handled_at <= (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?1 MICROSECOND) LIMIT ?2) AS counted;

-- name: received_purge
DELETE FROM `outbox_inbox`
WHERE handled_at <= (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?1 MICROSECOND)
ORDER BY handled_at LIMIT ?2;

-- name: journal_count
SELECT COUNT(*) FROM (SELECT 1 FROM `outbox_journal` FORCE INDEX (at)
    WHERE at <= (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?1 MICROSECOND) LIMIT ?2) AS counted;

-- name: journal_purge
DELETE FROM `outbox_journal`
WHERE at <= (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?1 MICROSECOND)
ORDER BY at LIMIT ?2;
