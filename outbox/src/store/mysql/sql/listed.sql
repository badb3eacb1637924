-- name: due
-- Selects only the ids, so that an unreadable value in another column cannot fail the query.
SELECT o.id FROM `outbox` AS o FORCE INDEX (route)
WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = (?, ?, ?, ?, ?, ?, ?) AND o.phase = 'pending'
    AND o.phase_at <= LEAST(UTC_TIMESTAMP(6),
        IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND), UTC_TIMESTAMP(6)))
ORDER BY /*!80001 o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share, o.phase, */ o.phase_at, o.seq, o.id
LIMIT ?;

-- name: expired
SELECT o.id FROM `outbox` AS o FORCE INDEX (route)
WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = (?, ?, ?, ?, ?, ?, ?) AND o.phase = 'leased'
    AND o.phase_at <= LEAST(UTC_TIMESTAMP(6),
        IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND), UTC_TIMESTAMP(6)))
ORDER BY /*!80001 o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share, o.phase, */ o.phase_at, o.seq, o.id
LIMIT ?;

-- name: claimable
SELECT o.id, o.`key`, o.payload, o.headers, o.attempts,
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.created_at),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.available_at),
    o.message_id, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.expires_from), o.expires_after_ms, o.on_expiry,
    o.dedup_window_ms,
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))
FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
WHERE o.state = 'pending' AND o.unsettled = 0 AND o.available_at <= UTC_TIMESTAMP(6)
FOR UPDATE /*!80001 OF o */ SKIP LOCKED;

-- name: reclaim
SELECT o.id, o.attempts, o.unsettled
FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
WHERE o.unsettled > 0 AND o.state IN ('pending', 'processing') AND o.leased_until <= UTC_TIMESTAMP(6)
FOR UPDATE /*!80001 OF o */ SKIP LOCKED;
