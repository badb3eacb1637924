-- name: subscribers
-- No subscriber can leave until this transaction ends.
SELECT topic, subscriber, {{micros(since)}} FROM `outbox_subscribers`
WHERE topic = ?1 ORDER BY topic, subscriber
/*!80001 FOR SHARE */ /*M! LOCK IN SHARE MODE */;

-- name: free_dedup_keys
-- Takes the dedup keys of the messages that were published with `replace` away from earlier copies. Otherwise, a subscriber that still
-- has an earlier message with the same dedup key would not get the newer one.
UPDATE {{rows_by_id(?1, asked)}}
STRAIGHT_JOIN `outbox` AS earlier FORCE INDEX (dedup) ON earlier.topic = o.topic AND earlier.dedup_key = o.dedup_key
SET earlier.dedup_key = NULL
WHERE o.late_replacements IS NOT NULL AND earlier.subscriber <> '';

-- name: end_replacing
-- Publishers of format 6 find the message to replace by topic and dedup key alone, and could take a copy for it. During the transition,
-- the copies of a message that was published with `replace` therefore get no dedup key.
UPDATE {{rows_by_id(?1, asked)}}
SET o.dedup_key = NULL
WHERE o.late_replacements IS NOT NULL AND EXISTS (SELECT 1 FROM `outbox_settings` WHERE name = 'transition');

-- name: copy
-- Binds `copies` and `subscribers_as_of`, and then `[[id of the original, id of the copy, subscriber], ...]`.
-- A replay has no `copies`, and drops the dedup key and its window.
-- A copy is skipped if its subscriber still has its id or its dedup key. The join finds the key without a lock, because an INSERT that
-- runs into the index waits for that row's handler, and meanwhile blocks publishers.
INSERT INTO `outbox` (id, subscriber, topic, lane, version, sealed, share, seq, `key`, payload, headers, available_at,
    created_at, expires_from, expires_after_ms, on_expiry, message_id, copies, subscribers_as_of, dedup_key, late_replacements,
    dedup_window_ms, source, source_id)
SELECT UNHEX(asked.m_copy), asked.m_subscriber, o.topic, o.lane, o.version, o.sealed, o.share, o.seq, o.`key`, o.payload,
    o.headers, o.available_at, o.created_at, o.expires_from, o.expires_after_ms, o.on_expiry, coalesce(o.message_id, o.id), ?1,
    TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?2 MICROSECOND,
    CASE WHEN ?1 IS NOT NULL THEN o.dedup_key END, CASE WHEN ?1 IS NOT NULL THEN o.late_replacements END,
    CASE WHEN ?1 IS NOT NULL THEN o.dedup_window_ms END, o.source, o.source_id
FROM JSON_TABLE(?3, '$[*]' COLUMNS (m_id CHAR(32) PATH '$[0]', m_copy CHAR(32) PATH '$[1]',
    m_subscriber VARCHAR(255) PATH '$[2]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.m_id)
LEFT JOIN `outbox` AS taken FORCE INDEX (dedup) ON ?1 IS NOT NULL AND taken.topic = o.topic AND taken.dedup_key = o.dedup_key
    AND taken.subscriber = {{ascii(asked.m_subscriber)}}
WHERE o.erased_at IS NULL AND o.remembered_until IS NULL AND taken.id IS NULL
ON DUPLICATE KEY UPDATE `outbox`.attempts = `outbox`.attempts;

-- name: drop_repeated
-- The unnamed handler does not get a message if it still has one with the same dedup key.
DELETE o FROM {{rows_by_id(?1, asked)}}
STRAIGHT_JOIN `outbox` AS taken FORCE INDEX (dedup)
    ON taken.topic = o.topic AND taken.dedup_key = o.dedup_key AND taken.subscriber = '(unnamed)'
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
