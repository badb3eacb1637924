-- name: due
-- Selects only the ids, so that an unreadable value in another column cannot fail the query.
SELECT o.id FROM `outbox` AS o FORCE INDEX (route)
WHERE NOT {{has_subscribers}}
    AND (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = (?, ?, ?, ?, ?, ?, ?) AND o.phase = 'pending'
    AND o.phase_at <= LEAST(UTC_TIMESTAMP(6),
        IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND), UTC_TIMESTAMP(6)))
ORDER BY {{index_order}}
LIMIT ?;

-- name: expired
SELECT o.id FROM `outbox` AS o FORCE INDEX (route)
WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = (?, ?, ?, ?, ?, ?, ?) AND o.phase = 'leased'
    AND o.phase_at <= LEAST(UTC_TIMESTAMP(6),
        IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND), UTC_TIMESTAMP(6)))
ORDER BY {{index_order}}
LIMIT ?;

-- name: newest_untried
-- A postponement gives the attempt back, but sets `settled_at`.
SELECT id FROM (
    SELECT o.id, o.phase_at, o.seq, o.attempts, o.settled_at FROM `outbox` AS o FORCE INDEX (route)
    WHERE NOT {{has_subscribers}}
        AND (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = (?, ?, ?, ?, ?, ?, ?) AND o.phase = 'pending'
        AND o.phase_at <= LEAST(UTC_TIMESTAMP(6),
            IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND), UTC_TIMESTAMP(6)))
    ORDER BY /*!80001 o.topic DESC, o.subscriber DESC, o.lane DESC, o.blocked_key DESC, o.version DESC, o.sealed DESC, o.share DESC,
        o.phase DESC, */ o.phase_at DESC, o.seq DESC, o.id DESC
    LIMIT 10000) AS newest
WHERE attempts = 0 AND settled_at IS NULL
ORDER BY phase_at DESC, seq DESC, id DESC
LIMIT ?;

-- name: claimable
SELECT {{claimed_columns}}, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))
FROM {{rows_by_id(?, listed)}}
WHERE o.state = 'pending' AND o.unsettled = 0 AND o.available_at <= UTC_TIMESTAMP(6)
FOR UPDATE /*!80001 OF o */ SKIP LOCKED;

-- name: reclaim
SELECT o.id, o.attempts, o.unsettled, {{bytes}}
FROM {{rows_by_id(?, listed)}}
WHERE o.unsettled > 0 AND o.state IN ('pending', 'processing') AND o.leased_until <= UTC_TIMESTAMP(6)
FOR UPDATE /*!80001 OF o */ SKIP LOCKED;

-- name: oldest_due
-- Binds a route, and whether the caller fans out.
SELECT o.id FROM `outbox` AS o FORCE INDEX (route)
WHERE {{in_bound_route}} AND o.phase = 'pending' AND o.phase_at <= UTC_TIMESTAMP(6)
    AND (?8 OR NOT EXISTS (SELECT 1 FROM `outbox_subscribers` WHERE topic = ?1 AND ?2 = ''))
ORDER BY {{index_order}}
LIMIT 1;

-- name: oldest_follower
SELECT o.id FROM `outbox` AS o FORCE INDEX (route)
WHERE {{in_bound_route}} AND o.phase = 'leased' AND o.attempts = 0 AND o.phase_at <= UTC_TIMESTAMP(6)
    AND NOT EXISTS (SELECT 1 FROM `outbox_subscribers` WHERE topic = ?1 AND ?2 = '')
ORDER BY {{index_order}}
LIMIT 1;

-- name: wait
SELECT id FROM `outbox` FORCE INDEX (PRIMARY) WHERE id = ?1 FOR UPDATE;
