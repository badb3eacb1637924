-- name: insert
-- Binds `[[id, topic, version, key, payload, headers, delay, at, dedup_key, token], ...]`. The clock does not advance during a
-- statement, so the rows are spaced one microsecond apart to keep their order.
INSERT INTO `outbox`
    (id, topic, version, `key`, payload, headers, created_at, available_at, dedup_key, fencing_token, state,
        settled_at)
SELECT UNHEX(message.m_id), message.m_topic, message.m_version, message.m_key, message.m_payload,
    message.m_headers,
    (UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND),
    IFNULL((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND) + INTERVAL message.m_delay MICROSECOND,
        GREATEST((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND),
            TIMESTAMP'1970-01-01 00:00:00' + INTERVAL message.m_at MICROSECOND)),
    CAST(message.m_dedup_key AS BINARY), UNHEX(message.m_token), 'pending', NULL
FROM JSON_TABLE(?, '$[*]' COLUMNS (
    n FOR ORDINALITY, m_id CHAR(32) PATH '$[0]', m_topic VARCHAR(255) PATH '$[1]', m_version INT PATH '$[2]',
    m_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[3]',
    m_payload LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[4]',
    m_headers LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[5]',
    m_delay BIGINT PATH '$[6]', m_at BIGINT PATH '$[7]',
    m_dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[8]', m_token CHAR(32) PATH '$[9]')) AS message
ORDER BY message.n
ON DUPLICATE KEY UPDATE `outbox`.attempts = `outbox`.attempts;

-- name: written
-- Binds `[[id, token], ...]`. The token distinguishes the inserted rows from existing rows that conflicted with them.
SELECT LOWER(HEX(o.id)) AS answer
FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
WHERE o.fencing_token = UNHEX(listed.fencing_token);

-- name: untoken
-- Binds `[[id, token], ...]`.
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
SET o.fencing_token = NULL
WHERE o.fencing_token = UNHEX(listed.fencing_token);

-- name: existing
-- Binds `[[id, topic, dedup_key], ...]`. The locking read returns the current rows, regardless of the transaction's snapshot. At
-- REPEATABLE READ, looking up a missing row takes a gap lock, so a message whose dedup key is taken is not also looked up by its id.
SELECT CAST(JSON_ARRAY(LOWER(HEX(o.id)), o.topic, CONVERT(o.dedup_key USING utf8mb4), o.state) AS CHAR) AS answer
FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]', topic VARCHAR(255) PATH '$[1]',
    dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
/*!80001 FOR SHARE OF o */ /*M! LOCK IN SHARE MODE */;

-- name: existing_by_key
-- Binds `[[id, topic, dedup_key], ...]`.
SELECT CAST(JSON_ARRAY(LOWER(HEX(o.id)), o.topic, CONVERT(o.dedup_key USING utf8mb4), o.state) AS CHAR) AS answer
FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]', topic VARCHAR(255) PATH '$[1]',
    dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (dedup)
    ON o.topic = CONVERT(CONVERT(asked.topic USING utf8mb4) USING ascii) COLLATE ascii_bin
    AND o.dedup_key = CAST(asked.dedup_key AS BINARY)
/*!80001 FOR SHARE OF o */ /*M! LOCK IN SHARE MODE */;

-- name: find_by_id
-- Binds `[id]`. The locking read returns the current row, regardless of the transaction's snapshot.
SELECT CAST(JSON_ARRAY(LOWER(HEX(o.id)), o.state, o.topic) AS CHAR) AS answer
FROM JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
/*!80001 FOR UPDATE OF o */ /*M! FOR UPDATE */;

-- name: find_by_dedup_key
-- Binds `[topic, dedup_key]`.
SELECT CAST(JSON_ARRAY(LOWER(HEX(o.id)), o.state, o.topic) AS CHAR) AS answer
FROM JSON_TABLE(?, '$' COLUMNS (topic VARCHAR(255) PATH '$[0]',
    dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (dedup)
    ON o.topic = CONVERT(CONVERT(asked.topic USING utf8mb4) USING ascii) COLLATE ascii_bin
    AND o.dedup_key = CAST(asked.dedup_key AS BINARY)
/*!80001 FOR UPDATE OF o */ /*M! FOR UPDATE */;

-- name: cancel
-- Binds `[id]`.
DELETE o FROM JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
WHERE o.state = 'pending';

-- name: reschedule
-- Binds `[id, delay, at]`. A row that was left unsettled becomes due by `leased_until`, so that column moves too. The session's SQL
-- mode decides whether an assignment sees the result of an earlier one, so each assignment computes the time itself. If the message
-- has an expiry, it counts from the new due time.
UPDATE JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]', delay BIGINT PATH '$[1]', at BIGINT PATH '$[2]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
SET o.available_at = IFNULL((UTC_TIMESTAMP(6) + INTERVAL asked.delay MICROSECOND),
        GREATEST(UTC_TIMESTAMP(6), (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL asked.at MICROSECOND))),
    o.leased_until = IF(o.unsettled > 0, IFNULL((UTC_TIMESTAMP(6) + INTERVAL asked.delay MICROSECOND),
        GREATEST(UTC_TIMESTAMP(6), (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL asked.at MICROSECOND))), NULL),
    o.headers = IF(INSTR(o.headers, '"outbox-expires"') > 0, CONVERT(JSON_REPLACE(o.headers, '$."outbox-expires"', CONCAT(
            GREATEST(TIMESTAMPDIFF(MICROSECOND, o.created_at, IFNULL((UTC_TIMESTAMP(6) + INTERVAL asked.delay MICROSECOND),
                GREATEST(UTC_TIMESTAMP(6), (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL asked.at MICROSECOND)))), 0) * 0.000001,
            '+', SUBSTRING_INDEX(JSON_UNQUOTE(JSON_EXTRACT(o.headers, '$."outbox-expires"')), '+', -1))) USING utf8mb4)
                COLLATE utf8mb4_bin, o.headers)
WHERE o.state = 'pending';

-- name: predecessor
-- Binds `[topic, dedup_key]`, and locks the row. Returns `[id, 1 if it was never attempted, headers, due, now]`. Both times are in
-- microseconds since the message was published.
SELECT CAST(JSON_ARRAY(LOWER(HEX(o.id)),
    IF(o.state = 'pending' AND o.attempts = 0 AND o.unsettled = 0 AND o.redrives = 0 AND o.settled_at IS NULL, 1, 0),
    CAST(o.headers AS CHAR), TIMESTAMPDIFF(MICROSECOND, o.created_at, o.available_at),
    TIMESTAMPDIFF(MICROSECOND, o.created_at, UTC_TIMESTAMP(6))) AS CHAR) AS answer
FROM JSON_TABLE(?, '$' COLUMNS (topic VARCHAR(255) PATH '$[0]',
    dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (dedup)
    ON o.topic = CONVERT(CONVERT(asked.topic USING utf8mb4) USING ascii) COLLATE ascii_bin
    AND o.dedup_key = CAST(asked.dedup_key AS BINARY)
/*!80001 FOR UPDATE OF o */ /*M! FOR UPDATE */;

-- name: replace
-- Binds `[id, version, key, payload, headers]`.
UPDATE JSON_TABLE(?, '$' COLUMNS (m_id CHAR(32) PATH '$[0]', m_version INT PATH '$[1]',
    m_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]', m_payload LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[3]',
    m_headers LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[4]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.m_id)
SET o.version = asked.m_version, o.`key` = asked.m_key, o.payload = asked.m_payload, o.headers = asked.m_headers
WHERE o.state = 'pending' AND o.attempts = 0 AND o.redrives = 0 AND o.settled_at IS NULL;

-- name: free_dedup_key
-- Binds `[id]`.
UPDATE JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
SET o.dedup_key = NULL;

-- name: end_replacing
-- Binds `[id, ...]`.
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
SET o.dedup_key = NULL
WHERE INSTR(o.headers, '"outbox-replaces":') > 0;

-- name: waiting
-- Binds `[topic, version]`.
SELECT CAST(JSON_ARRAY(LOWER(HEX(o.id)), o.`key`, CAST(o.payload AS CHAR), CAST(o.headers AS CHAR),
    CONVERT(o.dedup_key USING utf8mb4), TIMESTAMPDIFF(MICROSECOND, o.created_at, o.available_at)) AS CHAR) AS answer
FROM JSON_TABLE(?, '$' COLUMNS (topic VARCHAR(255) PATH '$[0]', version INT PATH '$[1]')) AS asked
STRAIGHT_JOIN `outbox` AS o
WHERE SUBSTRING_INDEX(o.topic, '/', 1) = asked.topic
    AND asked.version IN (o.version, CASE WHEN o.version BETWEEN 2140010000 AND 2141169999 THEN o.version % 10000 END)
    AND o.state IN ('pending', 'processing')
ORDER BY o.created_at, o.id;

-- name: packet
-- Returns the largest packet that the server accepts, in bytes. The parameter is unused.
SELECT CAST(@@max_allowed_packet AS CHAR) AS answer FROM (SELECT ? AS nothing) AS asked;

-- name: flavor
-- MariaDB 12.2 and later accept JSON of any depth. The parameter is unused.
SELECT CASE WHEN VERSION() NOT LIKE '%MariaDB%' THEN 'MySQL'
    WHEN JSON_VALID(CONCAT(REPEAT('[', 32), REPEAT(']', 32))) THEN 'any' ELSE 'MariaDB' END AS answer
FROM (SELECT ? AS nothing) AS asked;

-- name: leased
-- Binds `[id, token]`. Locks the row first, because the statement that settles it does not report whether it found the row.
SELECT LOWER(HEX(o.id)) AS answer
FROM JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
WHERE o.fencing_token = UNHEX(asked.fencing_token) AND o.state = 'processing'
/*!80001 FOR UPDATE OF o */ /*M! FOR UPDATE */;

-- name: settle
-- Binds `[id, token]`.
DELETE o FROM JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
WHERE o.fencing_token = UNHEX(asked.fencing_token) AND o.state = 'processing';

-- name: settle_and_keep
-- Binds `[id, token]`.
UPDATE JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
SET o.fencing_token = NULL, o.state = 'delivered', o.unsettled = 0, o.leased_until = NULL,
    o.settled_at = UTC_TIMESTAMP(6)
WHERE o.fencing_token = UNHEX(asked.fencing_token) AND o.state = 'processing';

-- name: stored_spellings
-- Binds `[consumer, [message, ...]]`. Returns the messages that have a row. A locking read would lock the gaps into which other
-- consumers insert.
SELECT CAST(asked.m_message AS CHAR) AS answer
FROM JSON_TABLE(?, '$' COLUMNS (m_consumer VARCHAR(255) PATH '$[0]',
    NESTED PATH '$[1][*]' COLUMNS (m_message LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$'))) AS asked
STRAIGHT_JOIN `outbox_inbox` AS i FORCE INDEX (PRIMARY)
    ON i.consumer = CONVERT(CONVERT(asked.m_consumer USING utf8mb4) USING ascii) COLLATE ascii_bin
    AND i.message = CAST(asked.m_message AS BINARY);

-- name: receive
-- Binds `[consumer, message, fingerprint, token]`. Waits for any other transaction that is handling the same message.
INSERT INTO `outbox_inbox` (consumer, message, fingerprint, fencing_token)
SELECT asked.m_consumer, CAST(asked.m_message AS BINARY), asked.m_fingerprint, UNHEX(asked.m_token)
FROM JSON_TABLE(?, '$' COLUMNS (m_consumer VARCHAR(255) PATH '$[0]',
    m_message LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]', m_fingerprint VARCHAR(255) PATH '$[2]',
    m_token CHAR(32) PATH '$[3]')) AS asked
ON DUPLICATE KEY UPDATE `outbox_inbox`.consumer = `outbox_inbox`.consumer;

-- name: received
-- Binds the same as `receive`. Returns `[1 if the token matches, fingerprint, result]` from the current row, regardless of the
-- transaction's snapshot.
SELECT CAST(JSON_ARRAY(IF(i.fencing_token = UNHEX(asked.m_token), 1, 0), i.fingerprint, i.result) AS CHAR) AS answer
FROM JSON_TABLE(?, '$' COLUMNS (m_consumer VARCHAR(255) PATH '$[0]',
    m_message LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]', m_token CHAR(32) PATH '$[3]')) AS asked
STRAIGHT_JOIN `outbox_inbox` AS i FORCE INDEX (PRIMARY)
    ON i.consumer = CONVERT(CONVERT(asked.m_consumer USING utf8mb4) USING ascii) COLLATE ascii_bin
    AND i.message = CAST(asked.m_message AS BINARY)
/*!80001 FOR SHARE OF i */ /*M! LOCK IN SHARE MODE */;

-- name: keep_result
-- Binds `[consumer, message, result]`.
UPDATE JSON_TABLE(?, '$' COLUMNS (m_consumer VARCHAR(255) PATH '$[0]',
    m_message LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]',
    m_result LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]')) AS asked
STRAIGHT_JOIN `outbox_inbox` AS i FORCE INDEX (PRIMARY)
    ON i.consumer = CONVERT(CONVERT(asked.m_consumer USING utf8mb4) USING ascii) COLLATE ascii_bin
    AND i.message = CAST(asked.m_message AS BINARY)
SET i.result = asked.m_result;

-- name: advance
-- Binds `[consumer, message, position, token]`. The token is written only if this position is beyond the stored one. The session's SQL
-- mode decides whether an assignment sees the result of an earlier one, so the position is assigned last.
INSERT INTO `outbox_inbox` (consumer, message, position, fencing_token)
SELECT asked.m_consumer, CAST(asked.m_message AS BINARY), asked.m_position, UNHEX(asked.m_token)
FROM JSON_TABLE(?, '$' COLUMNS (m_consumer VARCHAR(255) PATH '$[0]',
    m_message LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]', m_position VARCHAR(255) PATH '$[2]',
    m_token CHAR(32) PATH '$[3]')) AS asked
ON DUPLICATE KEY UPDATE
    `outbox_inbox`.fencing_token = IF(`outbox_inbox`.position < VALUES(position), VALUES(fencing_token), `outbox_inbox`.fencing_token),
    `outbox_inbox`.handled_at = IF(`outbox_inbox`.position < VALUES(position), UTC_TIMESTAMP(6), `outbox_inbox`.handled_at),
    `outbox_inbox`.position = GREATEST(`outbox_inbox`.position, VALUES(position));

-- name: is_free
-- Always true. A check that does not wait would take a gap lock, and block other consumers' inserts.
SELECT 'true' AS answer FROM (SELECT ? AS nothing) AS asked;

-- name: subscribers
-- Binds `[topic]`. No subscriber can join or leave until this transaction ends.
SELECT CAST(s.name AS CHAR) AS answer FROM JSON_TABLE(?, '$' COLUMNS (topic VARCHAR(255) PATH '$[0]')) AS asked
STRAIGHT_JOIN `outbox_subscribers` AS s
    ON s.topic = CONVERT(CONVERT(asked.topic USING utf8mb4) USING ascii) COLLATE ascii_bin
ORDER BY s.name
/*!80001 FOR SHARE OF s */ /*M! LOCK IN SHARE MODE */;

-- name: pause
-- Binds `[topic, reason]`.
INSERT INTO `outbox_paused` (topic, reason)
SELECT asked.m_topic, asked.m_reason FROM JSON_TABLE(?, '$' COLUMNS (m_topic VARCHAR(255) PATH '$[0]',
    m_reason LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]')) AS asked
ON DUPLICATE KEY UPDATE `outbox_paused`.reason = `outbox_paused`.reason;

-- name: lock_pause
-- Binds `[topic]`. Other transactions that add or remove a subscriber wait for this one.
SELECT CAST(JSON_ARRAY(p.reason) AS CHAR) AS answer
FROM JSON_TABLE(?, '$' COLUMNS (topic VARCHAR(255) PATH '$[0]')) AS asked
STRAIGHT_JOIN `outbox_paused` AS p
    ON p.topic = CONVERT(CONVERT(asked.topic USING utf8mb4) USING ascii) COLLATE ascii_bin
/*!80001 FOR UPDATE OF p */ /*M! FOR UPDATE */;

-- name: change_pause
-- Binds `[topic, reason]`.
UPDATE JSON_TABLE(?, '$' COLUMNS (topic VARCHAR(255) PATH '$[0]',
    reason LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]')) AS asked
STRAIGHT_JOIN `outbox_paused` AS p
    ON p.topic = CONVERT(CONVERT(asked.topic USING utf8mb4) USING ascii) COLLATE ascii_bin
SET p.reason = asked.reason;

-- name: end_pause
-- Binds `[topic]`.
DELETE p FROM JSON_TABLE(?, '$' COLUMNS (topic VARCHAR(255) PATH '$[0]')) AS asked
STRAIGHT_JOIN `outbox_paused` AS p
    ON p.topic = CONVERT(CONVERT(asked.topic USING utf8mb4) USING ascii) COLLATE ascii_bin;

-- name: end_pauses
-- Binds `[reason]`.
DELETE p FROM JSON_TABLE(?, '$' COLUMNS (reason LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[0]')) AS asked
STRAIGHT_JOIN `outbox_paused` AS p ON p.reason = asked.reason;

-- name: pause_first
-- Binds `[topic, reason]`. Fails if the topic is already paused.
INSERT INTO `outbox_paused` (topic, reason)
SELECT asked.m_topic, asked.m_reason FROM JSON_TABLE(?, '$' COLUMNS (m_topic VARCHAR(255) PATH '$[0]',
    m_reason LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]')) AS asked;

-- name: wait
-- Binds `[topic/until, reason, microseconds]`. The reason is assigned first, because its condition needs the old `paused_at`.
INSERT INTO `outbox_paused` (topic, reason, paused_at)
SELECT asked.m_topic, asked.m_reason, UTC_TIMESTAMP(6) + INTERVAL asked.m_left MICROSECOND
FROM JSON_TABLE(?, '$' COLUMNS (m_topic VARCHAR(255) PATH '$[0]',
    m_reason LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]', m_left BIGINT PATH '$[2]')) AS asked
ON DUPLICATE KEY UPDATE
    `outbox_paused`.reason = IF(`outbox_paused`.paused_at < UTC_TIMESTAMP(6) + INTERVAL asked.m_left MICROSECOND,
        asked.m_reason, `outbox_paused`.reason),
    `outbox_paused`.paused_at = GREATEST(`outbox_paused`.paused_at,
        UTC_TIMESTAMP(6) + INTERVAL asked.m_left MICROSECOND);

-- name: subscribe
-- Binds `[[topic, name], ...]`.
INSERT INTO `outbox_subscribers` (topic, name)
SELECT asked.m_topic, asked.m_name
FROM JSON_TABLE(?, '$[*]' COLUMNS (m_topic VARCHAR(255) PATH '$[0]', m_name VARCHAR(255) PATH '$[1]')) AS asked
ON DUPLICATE KEY UPDATE `outbox_subscribers`.since = `outbox_subscribers`.since;

-- name: unsubscribe
-- Binds `[topic, name]`. A null name removes all subscribers of the topic.
DELETE s FROM JSON_TABLE(?, '$' COLUMNS (topic VARCHAR(255) PATH '$[0]', name VARCHAR(255) PATH '$[1]')) AS asked
STRAIGHT_JOIN `outbox_subscribers` AS s
    ON s.topic = CONVERT(CONVERT(asked.topic USING utf8mb4) USING ascii) COLLATE ascii_bin
WHERE asked.name IS NULL OR s.name = CONVERT(CONVERT(asked.name USING utf8mb4) USING ascii) COLLATE ascii_bin;

-- name: copy
-- Binds `[[id, id of the copy, topic of the copy, message id as text, 1 to keep the dedup key], ...]`.
INSERT INTO `outbox` (id, topic, version, `key`, payload, headers, available_at, created_at, dedup_key)
SELECT UNHEX(asked.m_copy), asked.m_place, o.version, o.`key`, o.payload,
    JSON_SET(IFNULL(o.headers, '{}'), '$."outbox-message-id"', asked.m_message), o.available_at, o.created_at,
    IF(asked.m_keeps = 1, o.dedup_key, NULL)
FROM JSON_TABLE(?, '$[*]' COLUMNS (n FOR ORDINALITY, m_id CHAR(32) PATH '$[0]', m_copy CHAR(32) PATH '$[1]',
    m_place VARCHAR(255) PATH '$[2]', m_message VARCHAR(36) PATH '$[3]', m_keeps INT PATH '$[4]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.m_id)
ORDER BY asked.n
ON DUPLICATE KEY UPDATE `outbox`.attempts = `outbox`.attempts;

-- name: drop_repeated
-- Binds `[subscriber's topic, [id, ...]]`. A subscriber that still has a message with the same dedup key does not get another one.
DELETE o FROM JSON_TABLE(?, '$' COLUMNS (place VARCHAR(255) PATH '$[0]',
    NESTED PATH '$[1][*]' COLUMNS (id CHAR(32) PATH '$'))) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
STRAIGHT_JOIN `outbox` AS last FORCE INDEX (dedup)
    ON last.topic = CONVERT(CONVERT(asked.place USING utf8mb4) USING ascii) COLLATE ascii_bin AND last.dedup_key = o.dedup_key;

-- name: move_to
-- Binds `[new topic, [id, ...]]`. A row loses its dedup key if the key is already taken in the new topic.
UPDATE JSON_TABLE(?, '$' COLUMNS (place VARCHAR(255) PATH '$[0]',
    NESTED PATH '$[1][*]' COLUMNS (id CHAR(32) PATH '$'))) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
LEFT JOIN `outbox` AS last FORCE INDEX (dedup)
    ON last.topic = CONVERT(CONVERT(asked.place USING utf8mb4) USING ascii) COLLATE ascii_bin AND last.dedup_key = o.dedup_key
SET o.topic = asked.place, o.dedup_key = IF(last.id IS NULL, o.dedup_key, NULL)
WHERE o.state <> 'processing' OR o.leased_until <= UTC_TIMESTAMP(6);

-- name: drop_waiting
-- Binds `[id, ...]`.
DELETE o FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
WHERE o.state = 'pending' OR (o.state = 'processing' AND o.leased_until <= UTC_TIMESTAMP(6));

-- name: published_as
-- Binds `[since, [id, ...], until]`, in microseconds since 1970, where `until` may be null. For each row that was published in that
-- period, returns its id and the id of the original message.
SELECT CAST(JSON_ARRAY(LOWER(HEX(o.id)),
    IFNULL(JSON_UNQUOTE(JSON_EXTRACT(o.headers, '$."outbox-message-id"')), LOWER(HEX(o.id)))) AS CHAR) AS answer
FROM JSON_TABLE(?, '$' COLUMNS (since BIGINT PATH '$[0]', until BIGINT PATH '$[2]',
    NESTED PATH '$[1][*]' COLUMNS (id CHAR(32) PATH '$'))) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
WHERE o.created_at BETWEEN TIMESTAMP'1970-01-01 00:00:00' + INTERVAL asked.since MICROSECOND
    AND IFNULL(TIMESTAMP'1970-01-01 00:00:00' + INTERVAL asked.until MICROSECOND, '9999-12-31');

-- name: idle
-- Binds `[id, ...]`. Locks and returns the rows that are not in flight, because the statements that change them return no rows.
SELECT LOWER(HEX(o.id)) AS answer FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
WHERE o.state <> 'processing' OR o.leased_until <= UTC_TIMESTAMP(6)
/*!80001 FOR UPDATE OF o */ /*M! FOR UPDATE */;

-- name: last_ticks
-- Binds `[schedule, ...]`. Returns each name, the time up to which its ticks are processed (null for a new schedule), and the current
-- time, in microseconds since 1970. The rows of all stored schedules follow.
SELECT CAST(JSON_ARRAY(asked.name, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', duty.held_until),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))) AS CHAR) AS answer
FROM JSON_TABLE(?, '$[*]' COLUMNS (name VARCHAR(255) PATH '$')) AS asked
LEFT JOIN `outbox_duties` AS duty
    ON duty.name = CONVERT(CONVERT(asked.name USING utf8mb4) USING ascii) COLLATE ascii_bin
UNION ALL
SELECT CAST(JSON_ARRAY(name, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', held_until),
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))) AS CHAR)
FROM `outbox_duties` WHERE name LIKE '/schedule/%' OR name LIKE '/enabled/%';

-- name: first_ticks
-- Binds `[schedule, ...]`.
INSERT INTO `outbox_duties` (name, holder, held_until)
SELECT asked.m_name, UNHEX('00000000000000000000000000000000'), UTC_TIMESTAMP(6)
FROM JSON_TABLE(?, '$[*]' COLUMNS (m_name VARCHAR(255) PATH '$')) AS asked
ON DUPLICATE KEY UPDATE `outbox_duties`.held_until = `outbox_duties`.held_until;

-- name: lock_tick
-- Binds `[schedule, from, to]`. Returns a row if no other relay has advanced the schedule, and locks it until this transaction ends.
-- This is needed because `tick` does not report whether it found the row.
SELECT CAST(duty.name AS CHAR) AS answer
FROM JSON_TABLE(?, '$' COLUMNS (name VARCHAR(255) PATH '$[0]', last BIGINT PATH '$[1]')) AS asked
STRAIGHT_JOIN `outbox_duties` AS duty
    ON duty.name = CONVERT(CONVERT(asked.name USING utf8mb4) USING ascii) COLLATE ascii_bin
WHERE duty.held_until = TIMESTAMP'1970-01-01 00:00:00' + INTERVAL asked.last MICROSECOND
/*!80001 FOR UPDATE OF duty */ /*M! FOR UPDATE */;

-- name: tick
-- Binds `[schedule, from, to]`.
UPDATE JSON_TABLE(?, '$' COLUMNS (name VARCHAR(255) PATH '$[0]', last BIGINT PATH '$[1]', next BIGINT PATH '$[2]')) AS asked
STRAIGHT_JOIN `outbox_duties` AS duty
    ON duty.name = CONVERT(CONVERT(asked.name USING utf8mb4) USING ascii) COLLATE ascii_bin
SET duty.held_until = TIMESTAMP'1970-01-01 00:00:00' + INTERVAL asked.next MICROSECOND
WHERE duty.held_until = TIMESTAMP'1970-01-01 00:00:00' + INTERVAL asked.last MICROSECOND;
