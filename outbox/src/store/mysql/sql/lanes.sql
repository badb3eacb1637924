-- name: holders
-- Binds a JSON array of `[topic, subscriber, lane]`, like the next three statements. For each lane, returns its current holder, or
-- NULL if the hold has expired.
SELECT (SELECT l.holder FROM `outbox_lanes` AS l
    WHERE (l.topic, l.subscriber, l.lane) = (asked.topic, asked.subscriber, asked.lane) AND l.held_until > UTC_TIMESTAMP(6))
FROM {{listed_lanes}} AS asked
ORDER BY asked.n;

-- name: take
-- The second assignment sees the result of the first.
INSERT INTO `outbox_lanes` (holder, held_until, topic, subscriber, lane)
SELECT ?, UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND, asked.m_topic, asked.m_subscriber, asked.m_lane
FROM JSON_TABLE(?, '$[*]' COLUMNS (m_topic VARCHAR(255) PATH '$[0]', m_subscriber VARCHAR(255) PATH '$[1]',
    m_lane INT PATH '$[2]')) AS asked
ON DUPLICATE KEY UPDATE
    holder = IF(held_until <= UTC_TIMESTAMP(6), VALUES(holder), holder),
    held_until = IF(holder = VALUES(holder), VALUES(held_until), held_until);

-- name: keep
UPDATE {{listed_lanes}} AS asked
STRAIGHT_JOIN `outbox_lanes` AS l FORCE INDEX (PRIMARY) ON l.topic = asked.topic AND l.subscriber = asked.subscriber AND l.lane = asked.lane
SET l.held_until = UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND
WHERE l.holder = ? AND l.held_until > UTC_TIMESTAMP(6);

-- name: leave
UPDATE {{listed_lanes}} AS asked
STRAIGHT_JOIN `outbox_lanes` AS l FORCE INDEX (PRIMARY) ON l.topic = asked.topic AND l.subscriber = asked.subscriber AND l.lane = asked.lane
SET l.held_until = TIMESTAMP'1970-01-01 00:00:00', l.holder = ?
WHERE l.holder = ?;

-- name: survey
-- Binds the cutoff, and a JSON array of `[topic, subscriber, lane, blocked_key]`. For each, returns the current time, the lowest and
-- the highest variant that has rows, and the queue's outage, pause and subscribers. See `probe` in `claim.sql` for the ORDER BY.
SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01',
    LEAST(UTC_TIMESTAMP(6),
        IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND), UTC_TIMESTAMP(6)))),
    (SELECT o.version * 64 + o.sealed * 32 + o.share FROM `outbox` AS o FORCE INDEX (route)
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (place.topic, place.subscriber, place.lane, place.blocked_key)
        ORDER BY /*!80001 o.topic, o.subscriber, o.lane, o.blocked_key, */ o.version, o.sealed, o.share LIMIT 1),
    (SELECT o.version * 64 + o.sealed * 32 + o.share FROM `outbox` AS o FORCE INDEX (route)
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (place.topic, place.subscriber, place.lane, place.blocked_key)
        ORDER BY /*!80001 o.topic DESC, o.subscriber DESC, o.lane DESC, o.blocked_key DESC, */
            o.version DESC, o.sealed DESC, o.share DESC LIMIT 1),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', (SELECT outage.until FROM `outbox_outages` AS outage
        WHERE outage.topic = place.topic AND outage.subscriber = IF(place.subscriber = '(unnamed)', '', place.subscriber))),
    {{is_paused(place.topic, place.subscriber)}},
    place.subscriber = '' AND (SELECT 1 FROM `outbox_subscribers` AS s WHERE s.topic = place.topic LIMIT 1)
FROM (SELECT listed.n, {{ascii(listed.topic)}} AS topic,
        {{ascii(listed.subscriber)}} AS subscriber, listed.lane, listed.blocked_key
    FROM JSON_TABLE(?, '$[*]' COLUMNS (n FOR ORDINALITY, topic VARCHAR(255) PATH '$[0]', subscriber VARCHAR(255) PATH '$[1]',
        lane INT PATH '$[2]', blocked_key BIGINT PATH '$[3]')) AS listed) AS place
ORDER BY place.n;

-- name: heads
-- Binds a JSON array of routes. For each, returns the earliest due time and the earliest lease deadline.
SELECT
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', (SELECT o.phase_at FROM `outbox` AS o FORCE INDEX (route)
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (route.topic, route.subscriber, route.lane, route.blocked_key)
            AND (o.version, o.sealed, o.share, o.phase) = (route.version, route.sealed, route.share, 'pending')
        ORDER BY /*!80001 o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share, o.phase, */ o.phase_at LIMIT 1)),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', (SELECT o.phase_at FROM `outbox` AS o FORCE INDEX (route)
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (route.topic, route.subscriber, route.lane, route.blocked_key)
            AND (o.version, o.sealed, o.share, o.phase) = (route.version, route.sealed, route.share, 'leased')
        ORDER BY /*!80001 o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share, o.phase, */ o.phase_at LIMIT 1))
FROM {{listed_routes}} AS route
ORDER BY route.n;

-- name: lines
-- Binds a JSON array of routes in keys' queues. For each, returns whether it has a dead letter, and the time until its first pending
-- message is retried. That time is NULL if no message is pending.
SELECT (SELECT 1 FROM `outbox` AS o FORCE INDEX (route)
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (route.topic, route.subscriber, route.lane, route.blocked_key)
            AND (o.version, o.sealed, o.share, o.phase) = (route.version, route.sealed, route.share, 'dead') LIMIT 1),
    (SELECT IFNULL(TIMESTAMPDIFF(MICROSECOND, UTC_TIMESTAMP(6), o.retry_at), 0) FROM `outbox` AS o FORCE INDEX (route)
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (route.topic, route.subscriber, route.lane, route.blocked_key)
            AND (o.version, o.sealed, o.share, o.phase) = (route.version, route.sealed, route.share, 'pending')
        ORDER BY {{index_order}} LIMIT 1)
FROM {{listed_routes}} AS route
ORDER BY route.n;

-- name: key_routes
-- Returns the routes of the first rows in the keys' queues of some queues, each with its number of rows. The queues are part of the
-- text, because only constants give a range scan that skips the lanes' own rows.
SELECT {{route_of(few)}}, COUNT(*) FROM (
    SELECT {{route_of(o)}} FROM `outbox` AS o FORCE INDEX (route)
    WHERE (<<queues>>) AND o.lane IN (1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16) AND (o.blocked_key < 0 OR o.blocked_key > 0)
    LIMIT ?) AS few
GROUP BY {{route_of(few)}};

-- name: all_routes
-- If routes are large, the server skips from one to the next, in a loose index scan. With wrong statistics it reads the whole index,
-- which the time limit cuts short. Do not add a condition: with ranges, the loose scan of MySQL 8.0.21 omits routes.
/*M! SET STATEMENT max_statement_time = 0.5 FOR */
SELECT /*+ MAX_EXECUTION_TIME(500) */ {{route_of(o)}} FROM `outbox` AS o FORCE INDEX (route) GROUP BY {{route_of(o)}};

-- name: live
-- Binds a JSON array of routes. Returns the time left on each lease, the position of its route, the row's id, and whether the row gets
-- its attempt back. Locks the rows, so that none is renewed or settled while others are recovered.
-- Does not wait for a row, because a frozen process can keep it locked in a handler's transaction indefinitely.
--
-- An ordered message is dead-lettered after a third crash in a row, but only a crash during its isolated run may count, and that run
-- sets `unsettled = 2`. After any other third crash, the row gets its attempt back. The last attempt is compared as bytes, because
-- plain SQL can store any JSON there.
SELECT TIMESTAMPDIFF(MICROSECOND, UTC_TIMESTAMP(6), o.leased_until), CAST(route.n AS SIGNED) - 1, o.id,
    o.unsettled = 1 AND CAST(o.attempts - 3 AS BINARY) = IFNULL(
        CAST(JSON_EXTRACT(o.errors, CONCAT('$[', GREATEST(JSON_LENGTH(o.errors) - 1, 0), '].attempt')) AS BINARY), '0')
FROM {{listed_routes}} AS route
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (route)
    ON (o.topic, o.subscriber, o.lane, o.blocked_key) = (route.topic, route.subscriber, route.lane, route.blocked_key)
    AND (o.version, o.sealed, o.share, o.phase) = (route.version, route.sealed, route.share, 'leased')
FOR UPDATE /*!80001 OF o */ NOWAIT;

-- name: recover
-- Binds a JSON array of `[id, attempts to give back]`, for rows that `live` has locked.
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]', refund INT PATH '$[1]')) AS expired
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(expired.id)
SET o.attempts = o.attempts - expired.refund, o.state = 'pending', o.unsettled = 0, o.fencing_token = NULL, o.leased_until = NULL
WHERE o.phase = 'leased';

-- name: free_expired
-- Makes the rows of a route outside the lanes pending again if their lease has expired. The UPDATEs in this file compare each column
-- separately. With a row value, MariaDB's UPDATE reads the whole table.
UPDATE `outbox` AS o FORCE INDEX (route) SET o.state = 'pending', o.unsettled = 0, o.fencing_token = NULL, o.leased_until = NULL
WHERE o.topic = ? AND o.subscriber = ? AND o.lane = ? AND o.blocked_key = ? AND o.version = ? AND o.sealed = ? AND o.share = ?
    AND o.phase = 'leased' AND o.phase_at <= UTC_TIMESTAMP(6);

-- name: mark_isolated
-- Records that the isolated run of a claimed row begins, so that `recover` counts a crash.
UPDATE `outbox` FORCE INDEX (PRIMARY) SET unsettled = 2 WHERE id = ?1 AND fencing_token = ?2 AND state = 'processing';

-- name: group
-- Binds the relay, a JSON array of the reader's two values of `subscriber`, an order group, and twice the second of those values. Returns
-- what `GroupClaim::reads` expects. The index has the phase after the route, so any row in a lane may be undelivered. Stubs are in no lane.
SELECT q.topic, q.subscriber,
    {{is_paused(q.topic, q.subscriber)}}
    OR q.subscriber = '' AND (SELECT 1 FROM `outbox_subscribers` AS s WHERE s.topic = q.topic LIMIT 1)
    OR (SELECT outage.until > UTC_TIMESTAMP(6) FROM `outbox_outages` AS outage
        WHERE outage.topic = q.topic AND outage.subscriber = IF(q.subscriber = '(unnamed)', '', q.subscriber)),
    (SELECT CAST(BIT_OR(1 << (l.lane - 1)) AS SIGNED) FROM `outbox_lanes` AS l
        WHERE l.topic = q.topic AND l.subscriber = q.subscriber AND l.holder = ? AND l.held_until > UTC_TIMESTAMP(6)),
    {{lane_may_have_work(q, 0)}},
    (SELECT 1 FROM `outbox` AS o FORCE INDEX (route) WHERE o.topic = q.topic AND o.subscriber = q.subscriber AND o.lane > 0 LIMIT 1)
FROM (
    SELECT t.topic, {{ascii(listed.subscriber)}} AS subscriber
    FROM JSON_TABLE(?, '$[*]' COLUMNS (subscriber VARCHAR(255) PATH '$')) AS listed, `outbox_topics` AS t
    WHERE t.order_group = ?) AS q
WHERE q.subscriber <> '' OR ? = '(unnamed)'
    OR (SELECT 1 FROM `outbox_subscribers` AS s WHERE s.topic = q.topic AND s.subscriber = {{ascii(?)}});

-- name: unmerged
-- Binds a JSON array of `[topic, subscriber, lane]`, and a limit. Returns what `GroupRows::add_unmerged` reads, from the index alone. The
-- index has the due time only of a pending row, so any other undelivered row counts as the earliest possible one.
SELECT few.lane, MIN(few.due), COUNT(*) FROM (
    SELECT o.lane, CASE WHEN o.phase = 'pending' THEN {{micros(o.phase_at)}}
        WHEN o.phase IN ('leased', 'processing') OR o.phase = 'dead' AND o.blocked_key <> 0 THEN 0 END AS due
    FROM {{listed_lanes}} AS asked
    STRAIGHT_JOIN `outbox` AS o FORCE INDEX (route) ON o.topic = asked.topic AND o.subscriber = asked.subscriber AND o.lane = asked.lane
    LIMIT ?) AS few
GROUP BY few.lane;

-- name: due
-- Returns the positions of a route's first due rows, and the number <<route>>. Takes no locks, so it does not wait for uncommitted rows.
-- `in_order.rs` joins one copy for each route, because a limit cannot apply to each row of a join.
(SELECT {{micros(o.phase_at)}}, o.seq, o.id, <<route>> FROM `outbox` AS o FORCE INDEX (route)
WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = (?, ?, ?, ?, ?, ?, ?) AND o.phase = 'pending'
    AND o.phase_at <= (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND)
ORDER BY {{index_order}}
LIMIT ?);

-- name: lock
-- Locks the listed rows if the relay holds their lanes. The last column says whether the row's retry is still in the future.
-- Also locks the lanes' rows, so that a relay that takes a lane has to wait for this transaction.
SELECT {{claimed_columns}}, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)), o.version,
    CAST(IFNULL(JSON_EXTRACT(o.errors, CONCAT('$[', GREATEST(JSON_LENGTH(o.errors) - 1, 0), '].attempt')), 0) AS SIGNED),
    o.sealed, o.seq, o.retry_at > UTC_TIMESTAMP(6)
{{lock_in_held_lane}};

-- name: unsorted
-- Locks a route's first due rows, and returns their positions and keys.
SELECT {{micros(o.phase_at)}}, o.seq, o.id, o.`key`
FROM {{route_index}}
WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = (?, ?, ?, ?, ?, ?, ?) AND o.phase = 'pending'
    AND o.phase_at <= UTC_TIMESTAMP(6)
{{lock_first_pending}};

-- name: spread
-- Binds a JSON array of `[id, lane]` pairs.
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]', lane INT PATH '$[1]')) AS moved
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(moved.id)
SET o.lane = moved.lane, o.share = 0
WHERE o.lane = 0 AND o.state = 'pending' AND o.unsettled = 0;

-- name: pass_over
UPDATE `outbox` AS o FORCE INDEX (route) SET o.blocked_key = 0, o.retry_at = NULL
WHERE {{in_bound_route}} AND o.phase = 'dead';

-- name: pass_over_message
UPDATE `outbox` AS o FORCE INDEX (PRIMARY) SET o.blocked_key = 0, o.retry_at = NULL
WHERE o.id = ?1 AND o.state = 'dead' AND o.blocked_key <> 0;

-- name: gather
UPDATE `outbox` AS o FORCE INDEX (route) SET o.lane = 0, o.blocked_key = 0, o.retry_at = NULL
WHERE {{in_bound_route}} AND o.phase IN ('pending', 'delivered', 'dead')
LIMIT ?8;
