-- name: now
SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6));

-- name: probe
-- Needs two descents of the message index per route. On MySQL, ORDER BY must list the index's columns from the first one: with only
-- `phase_at`, MySQL sorts all pending rows. On MariaDB, it must start at `phase_at`: with all columns, MariaDB reads all pending rows.
SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01',
    LEAST(UTC_TIMESTAMP(6),
        IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND), UTC_TIMESTAMP(6)))),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', (SELECT o.phase_at FROM `outbox` AS o FORCE INDEX (route)
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (route.topic, route.subscriber, 0, 0)
            AND (o.version, o.sealed, o.share, o.phase) = (route.version, route.sealed, route.share, 'pending')
        ORDER BY /*!80001 o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share, o.phase, */ o.phase_at LIMIT 1)),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', (SELECT o.phase_at FROM `outbox` AS o FORCE INDEX (route)
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (route.topic, route.subscriber, 0, 0)
            AND (o.version, o.sealed, o.share, o.phase) = (route.version, route.sealed, route.share, 'leased')
        ORDER BY /*!80001 o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share, o.phase, */ o.phase_at LIMIT 1)),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', (SELECT outage.until FROM `outbox_outages` AS outage
        WHERE outage.topic = route.topic AND outage.subscriber = IF(route.subscriber = '(unnamed)', '', route.subscriber))),
    {{is_paused(route.topic, route.subscriber)}},
    route.subscriber = '' AND (SELECT 1 FROM `outbox_subscribers` AS s WHERE s.topic = route.topic LIMIT 1),
    (SELECT 1 FROM `outbox_lanes` AS l
        WHERE l.topic = route.topic AND l.subscriber = route.subscriber AND l.held_until > UTC_TIMESTAMP(6) LIMIT 1)
FROM (SELECT listed.n, {{ascii(listed.topic)}} AS topic,
        {{ascii(listed.subscriber)}} AS subscriber, listed.version, listed.sealed, listed.share
    FROM JSON_TABLE(?, '$[*]' COLUMNS (n FOR ORDINALITY, topic VARCHAR(255) PATH '$[0]', subscriber VARCHAR(255) PATH '$[1]',
        version INT PATH '$[2]', sealed INT PATH '$[3]', share INT PATH '$[4]')) AS listed) AS route
ORDER BY route.n;

-- name: due
-- Locks the due rows, and returns their values from before the claim.
SELECT {{claimed_columns}}, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))
FROM {{route_index}}
WHERE NOT {{has_subscribers}} AND {{is_due_in_route}}
{{lock_first_pending}};

-- name: unprobed
-- Like `due`, with the other checks of `probe`. First binds the topic and the subscriber four times. The subqueries take no locks.
SELECT {{claimed_columns}}, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))
FROM {{route_index}}
WHERE NOT {{is_paused(?, ?)}}
    AND NOT EXISTS (SELECT 1 FROM `outbox_outages`
        WHERE topic = ? AND subscriber = REPLACE(?, '(unnamed)', '') AND until > UTC_TIMESTAMP(6))
    AND NOT {{has_subscribers}}
    AND NOT EXISTS (SELECT 1 FROM `outbox_lanes` WHERE topic = ? AND subscriber = ? AND held_until > UTC_TIMESTAMP(6))
    AND {{is_due_in_route}}
{{lock_first_pending}};

-- name: claim
-- Leases rows that the transaction has locked. The ids are part of the text. With JSON_TABLE this would be an UPDATE of two tables, which
-- collects its rows first, and then looks each one up again.
--
-- The lease takes the place of `reserved`. A row that grew would split its full page, which writes four times as much to the redo log.
UPDATE `outbox` AS o FORCE INDEX (PRIMARY)
SET o.state = 'processing', o.attempts = LEAST(o.attempts + 1, 2000000000), o.unsettled = 1, o.fencing_token = <<token>>,
    o.claimed_by = <<relay>>, o.retry_at = NULL, o.leased_until = (UTC_TIMESTAMP(6) + INTERVAL <<lease>> MICROSECOND), o.reserved = NULL
WHERE o.id IN (<<ids>>) AND o.state = 'pending' AND o.unsettled = 0;

-- name: expired
SELECT o.id, o.attempts, o.unsettled, {{bytes}}
FROM `outbox` AS o FORCE INDEX (route)
WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = (?, ?, ?, ?, ?, ?, ?) AND o.phase = 'leased'
    AND o.phase_at <= LEAST(UTC_TIMESTAMP(6),
        IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND), UTC_TIMESTAMP(6)))
ORDER BY {{index_order}}
LIMIT ?
FOR UPDATE SKIP LOCKED;

-- name: reclaim
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]', unsettled INT PATH '$[1]')) AS taken
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(taken.id)
SET o.state = 'processing', o.attempts = LEAST(o.attempts + 1, 2000000000),
    o.unsettled = LEAST(taken.unsettled, 2000000000), o.fencing_token = ?,
    o.claimed_by = ?, o.retry_at = NULL, o.leased_until = (UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND)
WHERE o.unsettled > 0 AND o.state IN ('pending', 'processing') AND o.leased_until <= UTC_TIMESTAMP(6);

-- name: rows
-- The rows that this transaction has claimed.
SELECT {{claimed_columns}}, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))
FROM {{rows_by_id(?, listed)}}
WHERE o.fencing_token = ? AND o.state = 'processing';

-- name: held
-- Of the rows that this transaction has already locked, returns those that may be dead-lettered.
SELECT o.id FROM {{rows_by_id(?, listed)}}
WHERE o.unsettled > 0 AND o.state IN ('pending', 'processing') AND o.leased_until <= UTC_TIMESTAMP(6)
FOR UPDATE /*!80001 OF o */;

-- name: dead_letter
UPDATE {{rows_by_id(?, listed)}}
SET o.state = 'dead', o.unsettled = 0, o.fencing_token = NULL, o.leased_until = NULL, o.settled_at = UTC_TIMESTAMP(6),
    o.errors = {{append_error(o.attempts, ?)}}
WHERE o.unsettled > 0 AND o.state IN ('pending', 'processing') AND o.leased_until <= UTC_TIMESTAMP(6);
