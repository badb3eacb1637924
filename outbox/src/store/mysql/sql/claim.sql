-- name: now
SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6));

-- name: probe
-- Needs two index descents per route. On MySQL, ORDER BY must list all columns of the index: with only the last one, MySQL sorts all
-- pending rows. On MariaDB, it must list only the last one: with all of them, MariaDB reads all pending rows.
SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01',
    LEAST(UTC_TIMESTAMP(6),
        IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND), UTC_TIMESTAMP(6)))),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', (SELECT o.phase_at FROM `outbox` AS o FORCE INDEX (phase)
        WHERE o.topic = CONVERT(CONVERT(route.topic USING utf8mb4) USING ascii) COLLATE ascii_bin
        AND o.version = route.version AND o.phase = 'pending'
        ORDER BY /*!80001 o.topic, o.version, o.phase, */ o.phase_at LIMIT 1)),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', (SELECT o.phase_at FROM `outbox` AS o FORCE INDEX (phase)
        WHERE o.topic = CONVERT(CONVERT(route.topic USING utf8mb4) USING ascii) COLLATE ascii_bin
        AND o.version = route.version AND o.phase = 'leased'
        ORDER BY /*!80001 o.topic, o.version, o.phase, */ o.phase_at LIMIT 1)),
    EXISTS (SELECT 1 FROM `outbox_paused` AS paused
        WHERE paused.topic IN (CONVERT(CONVERT(route.topic USING utf8mb4) USING ascii) COLLATE ascii_bin, '*')),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', (SELECT wait.paused_at FROM `outbox_paused` AS wait
        WHERE wait.topic = CONVERT(CONVERT(CONCAT(route.topic, '/until') USING utf8mb4) USING ascii) COLLATE ascii_bin))
FROM JSON_TABLE(?, '$[*]' COLUMNS (
    n FOR ORDINALITY, topic VARCHAR(255) PATH '$[0]', version INT PATH '$[1]')) AS route
ORDER BY route.n;

-- name: due
-- Locks the due rows, and returns their values from before the claim.
SELECT o.id, o.`key`, o.payload, o.headers, o.attempts,
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.created_at),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.available_at),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))
FROM `outbox` AS o FORCE INDEX (phase)
WHERE o.topic = ? AND o.version = ? AND o.phase = 'pending'
    AND o.phase_at <= LEAST(UTC_TIMESTAMP(6),
        IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND), UTC_TIMESTAMP(6)))
            AND o.phase_at >= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND), '1970-01-01')
ORDER BY o.phase_at, o.id
LIMIT ?
FOR UPDATE SKIP LOCKED;

-- name: claim
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
SET o.state = 'processing', o.attempts = LEAST(o.attempts + 1, 2000000000), o.unsettled = 1, o.fencing_token = ?,
    o.leased_until = (UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND)
WHERE o.state = 'pending' AND o.unsettled = 0;

-- name: expired
SELECT o.id, o.attempts, o.unsettled
FROM `outbox` AS o FORCE INDEX (phase)
WHERE o.topic = ? AND o.version = ? AND o.phase = 'leased'
    AND o.phase_at <= LEAST(UTC_TIMESTAMP(6),
        IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND), UTC_TIMESTAMP(6)))
ORDER BY o.phase_at, o.id
LIMIT ?
FOR UPDATE SKIP LOCKED;

-- name: reclaim
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]', unsettled INT PATH '$[1]')) AS taken
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(taken.id)
SET o.state = 'processing', o.attempts = LEAST(o.attempts + 1, 2000000000),
    o.unsettled = LEAST(taken.unsettled, 2000000000), o.fencing_token = ?,
    o.leased_until = (UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND)
WHERE o.unsettled > 0 AND o.state IN ('pending', 'processing') AND o.leased_until <= UTC_TIMESTAMP(6);

-- name: rows
-- The rows that this transaction has claimed.
SELECT o.id, o.`key`, o.payload, o.headers, o.attempts,
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.created_at),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.available_at),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))
FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
WHERE o.fencing_token = ? AND o.state = 'processing';

-- name: held
-- Of the rows that this transaction has already locked, returns those that may be dead-lettered.
SELECT o.id FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
WHERE o.unsettled > 0 AND o.state IN ('pending', 'processing') AND o.leased_until <= UTC_TIMESTAMP(6)
FOR UPDATE /*!80001 OF o */;

-- name: dead_letter
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
SET o.state = 'dead', o.unsettled = 0, o.fencing_token = NULL, o.leased_until = NULL, o.settled_at = UTC_TIMESTAMP(6),
    o.errors = JSON_ARRAY_APPEND(
        JSON_REMOVE(o.errors, IF(JSON_LENGTH(o.errors) >= 10, '$[0]', '$[10]')), '$',
        JSON_OBJECT('attempt', o.attempts, 'at',
            TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) DIV 1000, 'text', ?))
WHERE o.unsettled > 0 AND o.state IN ('pending', 'processing') AND o.leased_until <= UTC_TIMESTAMP(6);
