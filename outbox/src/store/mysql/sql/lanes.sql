-- name: holders
-- Returns the lane's current holder, or no row if the hold has expired.
SELECT holder FROM `outbox_duties` WHERE name = ? AND held_until > UTC_TIMESTAMP(6);

-- name: take
-- The second assignment sees the result of the first.
INSERT INTO `outbox_duties` (holder, held_until, name) VALUES (?, (UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND), ?)
ON DUPLICATE KEY UPDATE
    holder = IF(held_until <= UTC_TIMESTAMP(6), VALUES(holder), holder),
    held_until = IF(holder = VALUES(holder), VALUES(held_until), held_until);

-- name: keep
UPDATE `outbox_duties` SET held_until = (UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND)
WHERE name = ? AND holder = ? AND held_until > UTC_TIMESTAMP(6);

-- name: leave
UPDATE `outbox_duties` SET held_until = UTC_TIMESTAMP(6) WHERE name = ? AND holder = ?;

-- name: live
-- Returns the time left on the longest lease. Locks the rows, so that none is renewed or settled while others are restored.
SELECT TIMESTAMPDIFF(MICROSECOND, UTC_TIMESTAMP(6), MAX(o.leased_until))
FROM `outbox` AS o FORCE INDEX (phase)
WHERE o.topic = ? AND o.version = ? AND o.phase = 'leased'
FOR UPDATE;

-- name: restore
UPDATE `outbox` AS o FORCE INDEX (phase)
SET o.state = 'pending', o.unsettled = 0, o.fencing_token = NULL, o.leased_until = NULL
WHERE o.topic = ? AND o.version = ? AND o.phase = 'leased' AND o.phase_at <= UTC_TIMESTAMP(6);

-- name: line
-- For one key's queue, returns whether it has a dead letter, the time until its first message is retried, and whether any message is
-- pending.
SELECT CAST(EXISTS (SELECT 1 FROM `outbox` AS dead FORCE INDEX (phase)
        WHERE dead.topic = place.topic AND dead.version = place.version AND dead.phase = 'dead') AS SIGNED),
    (SELECT TIMESTAMPDIFF(MICROSECOND, UTC_TIMESTAMP(6), o.leased_until) FROM `outbox` AS o FORCE INDEX (phase)
        WHERE o.topic = place.topic AND o.version = place.version AND o.phase = 'pending'
        ORDER BY /*!80001 o.topic, o.version, o.phase, */ o.phase_at, o.id LIMIT 1),
    CAST(EXISTS (SELECT 1 FROM `outbox` AS o FORCE INDEX (phase)
        WHERE o.topic = place.topic AND o.version = place.version AND o.phase = 'pending') AS SIGNED)
FROM (SELECT CONVERT(CONVERT(? USING utf8mb4) USING ascii) COLLATE ascii_bin AS topic, ? AS version) AS place;

-- name: held
-- Locks the lane's row, so that a relay that takes the lane has to wait for this transaction. Also returns the time up to which the
-- transaction claims. It needs a fixed time, because each statement sees more rows than the previous one.
SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) FROM `outbox_duties` AS duty
WHERE duty.name = ? AND duty.holder = ? AND duty.held_until > UTC_TIMESTAMP(6)
/*!80001 FOR SHARE */ /*M! LOCK IN SHARE MODE */;

-- name: dead
SELECT 1 FROM `outbox` AS o FORCE INDEX (phase)
WHERE o.topic = ? AND o.version = ? AND o.phase = 'dead' LIMIT 1;

-- name: unread
-- Returns the due time of the first row with a version that this relay cannot read. Rows after it have to wait.
SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.phase_at) FROM `outbox` AS o FORCE INDEX (phase)
WHERE o.topic = ? AND o.version = ? AND o.phase = 'pending'
ORDER BY /*!80001 o.topic, o.version, o.phase, */ o.phase_at LIMIT 1;

-- name: due
-- Waits for a locked row, because skipping it would let the next message of its key overtake it. Does not wait for uncommitted rows,
-- because the non-locking subquery does not see them.
SELECT o.id, o.`key`, o.payload, o.headers, o.attempts,
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.created_at),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', o.available_at),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)), o.version,
    CAST(IFNULL(JSON_EXTRACT(o.errors, CONCAT('$[', GREATEST(JSON_LENGTH(o.errors) - 1, 0), '].attempt')), 0) AS SIGNED),
    CAST(IFNULL(o.leased_until > UTC_TIMESTAMP(6), 0) AS SIGNED)
FROM (SELECT few.id FROM `outbox` AS few FORCE INDEX (phase)
    WHERE few.topic = ? AND few.version = ? AND few.phase = 'pending'
        AND few.phase_at <= (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND)
        AND few.phase_at < IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND), '9999-12-31')
    ORDER BY few.phase_at, few.id
    LIMIT ?) AS due
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = due.id
WHERE o.topic = ? AND o.state = 'pending' AND o.unsettled = 0
FOR UPDATE;

-- name: plain
SELECT o.id, o.`key` FROM `outbox` AS o FORCE INDEX (phase)
WHERE o.topic = ? AND o.version = ? AND o.phase = 'pending' AND o.phase_at <= UTC_TIMESTAMP(6)
ORDER BY o.phase_at, o.id
LIMIT ?
FOR UPDATE;

-- name: spread
-- Binds a JSON array of `[id, lane]` pairs. Removes the version tag, because rows in a lane have none; see `message_version.rs`.
-- Clears the dedup key, which would only be unique within one lane.
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]', lane VARCHAR(255) PATH '$[1]')) AS moved
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(moved.id)
SET o.topic = moved.lane, o.dedup_key = NULL,
    o.version = CASE WHEN o.version BETWEEN 2140010000 AND 2141169999 THEN o.version % 10000 ELSE o.version END
WHERE o.state = 'pending' AND o.unsettled = 0;

-- name: first
SELECT o.id, o.`key`, IF(o.state = 'dead', 1, 0), o.errors,
    (SELECT COUNT(*) FROM (SELECT 1 FROM `outbox` AS w FORCE INDEX (phase)
        WHERE w.topic = ? AND w.version = ? AND w.phase = 'pending' LIMIT ?) AS few)
FROM `outbox` AS o FORCE INDEX (phase)
WHERE o.topic = ? AND o.version = ? AND o.phase = ?
ORDER BY /*!80001 o.topic, o.version, o.phase, */ o.phase_at, o.id LIMIT 1;

-- name: pass_over
UPDATE `outbox` AS o FORCE INDEX (phase) SET o.topic = ?
WHERE o.topic = ? AND o.version = ? AND o.phase = 'dead';

-- name: gather
-- Adds the version tag that a sealed row needs outside a lane; see `message_version.rs`.
UPDATE `outbox` SET topic = ?, leased_until = NULL,
    version = CASE WHEN version < 10000 AND substr(payload, 1, 17) = '{"outbox-sealed":' THEN version + 2141000000 ELSE version END
WHERE topic = ? AND version = ? AND phase IN ('pending', 'delivered', 'dead')
LIMIT ?;
