-- name: subscribers
-- No subscriber can leave until this transaction ends.
SELECT topic, subscriber, {{micros(since)}} FROM `outbox_subscribers`
WHERE topic = ?1 ORDER BY topic, subscriber
/*!80001 FOR SHARE */ /*M! LOCK IN SHARE MODE */;

-- name: keys
-- Describes the dedup keys of these messages, with a row for each earlier copy that holds the same key. The last column says whether that
-- copy is dead or past its period. Takes no locks.
SELECT o.id, CAST(o.late_replacements AS SIGNED), o.message_id IS NULL, o.dedup_window_ms IS NOT NULL, o.follows, earlier.id,
    earlier.subscriber, earlier.state = 'dead' OR earlier.remembered_until <= UTC_TIMESTAMP(6)
FROM {{rows_by_id(?1, asked)}}
LEFT JOIN `outbox` AS earlier FORCE INDEX (dedup)
    ON earlier.topic = o.topic AND earlier.dedup_key = o.dedup_key AND earlier.subscriber <> '';

-- name: undelivered_copies
-- Takes no locks.
SELECT o.id, o.subscriber, o.message_id FROM JSON_TABLE(?1, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (copies) ON o.message_id = UNHEX(asked.id)
WHERE o.state <> 'delivered';

-- name: lock_superseded
-- Returns each copy's id, and that of the running copy: itself, or the one that it follows.
SELECT o.id, CASE WHEN o.state = 'processing' THEN o.id WHEN o.attempts = 0 AND o.unsettled > 0 THEN o.follows END
FROM {{rows_by_id(?1, asked)}}
FOR UPDATE /*!80001 OF o */ SKIP LOCKED;

-- name: follow
-- Binds `[[id of a new copy, id of a running copy], ...]`. See `followers.sql`.
UPDATE JSON_TABLE(?1, '$[*]' COLUMNS (m_copy CHAR(32) PATH '$[0]', m_earlier CHAR(32) PATH '$[1]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.m_copy)
SET o.follows = UNHEX(asked.m_earlier), o.unsettled = 1, o.leased_until = UTC_TIMESTAMP(6)
WHERE o.state = 'pending' AND o.attempts = 0 AND o.lane = 0;

-- name: free_dedup_keys
UPDATE {{rows_by_id(?1, asked)}}
SET o.dedup_key = NULL;

-- name: take_places
-- Binds `[[id of a new copy, id of the copy that it supersedes], ...]`. If the earlier copy still waits for its first attempt, the new one
-- gets its due time. Otherwise a key that is replaced often would never reach the front of a backlog. The expiry stays at the same moment.
-- The assignments run in no guaranteed order, so none reads a column that another one sets.
UPDATE JSON_TABLE(?1, '$[*]' COLUMNS (m_copy CHAR(32) PATH '$[0]', m_earlier CHAR(32) PATH '$[1]')) AS asked
STRAIGHT_JOIN `outbox` AS earlier FORCE INDEX (PRIMARY) ON earlier.id = UNHEX(asked.m_earlier)
STRAIGHT_JOIN `outbox` AS copy FORCE INDEX (PRIMARY) ON copy.id = UNHEX(asked.m_copy)
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = copy.id
SET o.available_at = earlier.available_at, o.expires_from = IF(copy.expires_after_ms IS NULL, NULL, earlier.available_at),
    o.expires_after_ms = copy.expires_after_ms + CEIL(TIMESTAMPDIFF(MICROSECOND, earlier.available_at, copy.expires_from) / 1000)
WHERE earlier.state = 'pending' AND earlier.attempts = 0 AND earlier.lane = 0 AND earlier.available_at < copy.available_at;

-- name: drop_superseded
DELETE o FROM {{rows_by_id(?1, asked)}}
WHERE o.state = 'pending' AND o.lane = 0;

-- name: expire_superseded
-- A relay deletes an expired row instead of attempting it.
UPDATE {{rows_by_id(?1, asked)}}
SET o.expires_after_ms = 0, o.on_expiry = 'delete'
WHERE o.state <> 'delivered';

-- name: copy
-- Binds `copies` and `subscribers_as_of`, and then `[[id of the original, id of the copy, subscriber, 1 if it gets the key], ...]`.
-- The last parameter is false if the copies are due now, because the original's due time may be another subscriber's backoff.
-- A replay has no `copies`. A copy is skipped if its subscriber still has its id.
INSERT INTO `outbox` (id, subscriber, topic, lane, version, sealed, share, seq, `key`, payload, headers, available_at,
    created_at, expires_from, expires_after_ms, on_expiry, message_id, copies, subscribers_as_of, dedup_key, late_replacements,
    dedup_window_ms, source, source_id)
SELECT UNHEX(asked.m_copy), asked.m_subscriber, o.topic, o.lane, o.version, o.sealed, o.share, o.seq, o.`key`, o.payload,
    o.headers, IF(?4, o.available_at, UTC_TIMESTAMP(6)),
    o.created_at, o.expires_from, o.expires_after_ms, o.on_expiry, coalesce(o.message_id, o.id), ?1,
    TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?2 MICROSECOND,
    CASE WHEN asked.m_has_key THEN o.dedup_key END, CASE WHEN asked.m_has_key THEN o.late_replacements END,
    CASE WHEN asked.m_has_key THEN o.dedup_window_ms END, o.source, o.source_id
FROM JSON_TABLE(?3, '$[*]' COLUMNS (m_id CHAR(32) PATH '$[0]', m_copy CHAR(32) PATH '$[1]',
    m_subscriber VARCHAR(255) PATH '$[2]', m_has_key INT PATH '$[3]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.m_id)
WHERE o.erased_at IS NULL AND o.remembered_until IS NULL
ON DUPLICATE KEY UPDATE `outbox`.attempts = `outbox`.attempts;

-- name: to_stub
-- Like `remember` in `settle.sql`. A key from `replace` has no period, but `forget` in `purge.sql` leaves its stub while copies remain.
UPDATE {{rows_by_id(?1, asked)}}
SET o.state = 'delivered', o.copies = ?2, o.unsettled = 0, o.fencing_token = NULL, o.leased_until = NULL, o.retry_at = NULL,
    o.lane = 0, o.blocked_key = 0, o.share = 0, o.payload = 'null', o.headers = NULL, o.errors = '[]', o.sealed = FALSE, o.reserved = NULL,
    o.remembered_until = UTC_TIMESTAMP(6) + INTERVAL LEAST(GREATEST(IFNULL(o.dedup_window_ms, 0), 0), 3155760000000) * 1000 MICROSECOND,
    o.settled_at = UTC_TIMESTAMP(6) + INTERVAL LEAST(GREATEST(IFNULL(o.dedup_window_ms, 0), 0), 3155760000000) * 1000 MICROSECOND
WHERE o.state = 'pending' AND o.subscriber = '';

-- name: to_unnamed
UPDATE {{rows_by_id(?1, asked)}}
SET o.subscriber = '(unnamed)', o.blocked_key = 0, o.retry_at = NULL, o.unsettled = 0, o.leased_until = NULL, o.fencing_token = NULL,
    o.message_id = coalesce(o.message_id, o.id), o.copies = ?2,
    o.subscribers_as_of = TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?3 MICROSECOND
WHERE o.state = 'pending' AND o.subscriber = '';

-- name: delete
DELETE o FROM {{rows_by_id(?1, asked)}}
WHERE o.state = 'pending' AND o.subscriber = '';

-- name: block
-- Moves rows to the queue of their blocked key.
UPDATE {{rows_by_id(?1, asked)}}
SET o.lane = ?2, o.blocked_key = ?3
WHERE o.state = 'pending' AND o.subscriber = '';
