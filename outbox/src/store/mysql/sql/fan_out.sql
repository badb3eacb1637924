-- name: fresh
-- Locks the next due messages of a route. Returns each id, and whether the message has a dedup key.
SELECT o.id, o.dedup_key IS NOT NULL FROM `outbox` AS o FORCE INDEX (route)
WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = (?, ?, ?, ?, ?, ?, ?) AND o.phase = 'pending'
    AND o.phase_at <= UTC_TIMESTAMP(6)
    AND o.phase_at >= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND), '1970-01-01')
ORDER BY /*!80001 o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share, o.phase, */ o.phase_at, o.seq, o.id
LIMIT ?
FOR UPDATE SKIP LOCKED;

-- name: lock
-- Like `lock` in `lanes.sql`, but returns only the columns that a fan-out needs.
SELECT o.id, o.dedup_key IS NOT NULL, o.`key`, o.retry_at > UTC_TIMESTAMP(6)
FROM `outbox_lanes` AS l
STRAIGHT_JOIN JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
WHERE (l.topic, l.subscriber, l.lane) = (?, ?, ?) AND l.holder = ? AND l.held_until > UTC_TIMESTAMP(6)
    AND (o.topic, o.subscriber, o.lane, o.blocked_key) = (l.topic, l.subscriber, l.lane, ?)
    AND o.state = 'pending' AND o.unsettled = 0
FOR UPDATE /*!80001 OF l, o */;
