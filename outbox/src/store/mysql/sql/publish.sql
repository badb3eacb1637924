-- name: one
-- A delay counts from this statement. A due time in the past becomes the current time. The no-op update leaves a conflicting row
-- unchanged. INSERT IGNORE would do that too, but it would also hide errors in the new row.
--
-- The affected-row count does not distinguish inserted rows from conflicting ones. So inserted rows carry a temporary token, which
-- `untoken` removes. MariaDB returns the inserted or the conflicting row for each message.
INSERT INTO `outbox`
    (id, topic, lane, version, sealed, share, `key`, payload, headers, expires_after_ms, on_expiry, late_replacements,
        available_at, expires_from, dedup_key, fencing_token, dedup_window_ms, state, settled_at)
VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?,
    IFNULL((UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND),
        GREATEST(UTC_TIMESTAMP(6), (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND))),
    IF(expires_after_ms IS NULL, NULL, available_at), ?, ?, ?, <<state>>)
ON DUPLICATE KEY UPDATE `outbox`.attempts = `outbox`.attempts
/*M! RETURNING id, fencing_token */;

-- name: many
-- The clock does not advance within a statement, so the rows get times one microsecond apart to preserve their order.
INSERT INTO `outbox`
    (id, topic, lane, version, sealed, share, `key`, payload, headers, expires_after_ms, on_expiry, late_replacements,
        created_at, available_at, expires_from, dedup_key, fencing_token, dedup_window_ms, state, settled_at)
SELECT UNHEX(message.m_id), message.m_topic, message.m_lane, message.m_version, message.m_sealed, message.m_share, message.m_key,
    message.m_payload, message.m_headers, message.m_expires_after, message.m_on_expiry, message.m_late_replacements,
    (UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND),
    IFNULL((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND) + INTERVAL message.m_delay MICROSECOND,
        GREATEST((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND),
            TIMESTAMP'1970-01-01 00:00:00' + INTERVAL message.m_at MICROSECOND)),
    IF(message.m_expires_after IS NULL, NULL,
        IFNULL((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND) + INTERVAL message.m_delay MICROSECOND,
            GREATEST((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND),
                TIMESTAMP'1970-01-01 00:00:00' + INTERVAL message.m_at MICROSECOND))),
    CAST(message.m_dedup_key AS BINARY), ?, message.m_window, <<state>>
FROM JSON_TABLE(?, '$[*]' COLUMNS (
    n FOR ORDINALITY, m_id CHAR(32) PATH '$[0]', m_topic VARCHAR(255) PATH '$[1]', m_version INT PATH '$[2]',
    m_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[3]',
    m_payload LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[4]',
    m_headers LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[5]',
    m_delay BIGINT PATH '$[6]', m_at BIGINT PATH '$[7]',
    m_dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[8]',
    m_lane INT PATH '$[9]', m_sealed INT PATH '$[10]', m_share INT PATH '$[11]', m_expires_after BIGINT PATH '$[12]',
    m_on_expiry VARCHAR(16) PATH '$[13]', m_late_replacements INT PATH '$[14]', m_window BIGINT PATH '$[15]')) AS message
ORDER BY message.n
ON DUPLICATE KEY UPDATE `outbox`.attempts = `outbox`.attempts
/*M! RETURNING id, fencing_token */;

-- name: one_fresh
INSERT INTO `outbox`
    (id, topic, lane, version, sealed, share, `key`, payload, headers, expires_after_ms, on_expiry, late_replacements,
        available_at, expires_from, dedup_key, fencing_token, dedup_window_ms, state, settled_at)
VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?,
    IFNULL((UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND),
        GREATEST(UTC_TIMESTAMP(6), (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND))),
    IF(expires_after_ms IS NULL, NULL, available_at), ?, ?, ?, <<state>>);

-- name: one_in_transaction
-- Inserts a fresh row (new id, no dedup key) that is due immediately, but only if a transaction is open. MySQL has no
-- `@@in_transaction`, so there it inserts nothing.
INSERT INTO `outbox`
    (id, topic, lane, version, sealed, share, `key`, payload, headers, expires_after_ms, on_expiry, late_replacements,
        expires_from, state, settled_at)
SELECT ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, IF(?, UTC_TIMESTAMP(6), NULL), <<state>>
FROM DUAL WHERE /*M! @@in_transaction OR */ FALSE;

-- name: many_fresh
INSERT INTO `outbox`
    (id, topic, lane, version, sealed, share, `key`, payload, headers, expires_after_ms, on_expiry, late_replacements,
        created_at, available_at, expires_from, dedup_key, fencing_token, state, settled_at)
SELECT UNHEX(message.m_id), message.m_topic, message.m_lane, message.m_version, message.m_sealed, message.m_share, message.m_key,
    message.m_payload, message.m_headers, message.m_expires_after, message.m_on_expiry, message.m_late_replacements,
    (UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND),
    IFNULL((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND) + INTERVAL message.m_delay MICROSECOND,
        GREATEST((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND),
            TIMESTAMP'1970-01-01 00:00:00' + INTERVAL message.m_at MICROSECOND)),
    IF(message.m_expires_after IS NULL, NULL,
        IFNULL((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND) + INTERVAL message.m_delay MICROSECOND,
            GREATEST((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND),
                TIMESTAMP'1970-01-01 00:00:00' + INTERVAL message.m_at MICROSECOND))),
    CAST(message.m_dedup_key AS BINARY), ?, <<state>>
FROM JSON_TABLE(?, '$[*]' COLUMNS (
    n FOR ORDINALITY, m_id CHAR(32) PATH '$[0]', m_topic VARCHAR(255) PATH '$[1]', m_version INT PATH '$[2]',
    m_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[3]',
    m_payload LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[4]',
    m_headers LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[5]',
    m_delay BIGINT PATH '$[6]', m_at BIGINT PATH '$[7]',
    m_dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[8]',
    m_lane INT PATH '$[9]', m_sealed INT PATH '$[10]', m_share INT PATH '$[11]', m_expires_after BIGINT PATH '$[12]',
    m_on_expiry VARCHAR(16) PATH '$[13]', m_late_replacements INT PATH '$[14]')) AS message
ORDER BY message.n;

-- name: many_plain
-- For fresh rows that are due immediately and do not expire. <<rows>> has a `(?, ...)` for each. All get the same time, and `seq` keeps
-- their order. The server needs a third less time than for JSON_TABLE.
INSERT INTO `outbox` (id, topic, lane, version, sealed, share, `key`, payload, headers) VALUES <<rows>>;

-- name: written
-- Finds the inserted rows on MySQL, which has no RETURNING.
SELECT o.id FROM {{rows_by_id(?, listed)}}
WHERE o.fencing_token = ?;

-- name: untoken
UPDATE {{rows_by_id(?, listed)}}
SET o.fencing_token = NULL
WHERE o.fencing_token = ?;

-- name: seen
-- Returns the rows that have one of the listed ids, and the copies of messages with these ids. The last column is true for copies.
-- Both halves read the same snapshot, so a message is found even while it is being fanned out. Takes no locks: at REPEATABLE READ, a
-- locking search for a new id would lock the gap into which other publishers and the fan-out insert.
SELECT o.id, o.topic, NULL, o.state, FALSE FROM {{rows_by_id(?, listed)}}
UNION ALL
SELECT o.message_id, o.topic, NULL, o.state, TRUE FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS copied
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (copies) ON o.message_id = UNHEX(copied.id);

-- name: by_id
-- A locking read, so that it returns the current rows instead of the transaction's snapshot.
SELECT o.id, o.topic, IF(o.subscriber = '', o.dedup_key, NULL), o.state
FROM {{rows_by_id(?, listed)}}
/*!80001 FOR SHARE OF o */ /*M! LOCK IN SHARE MODE */;

-- name: by_message_id
-- Runs only for a message that has been deleted since the snapshot, so its gap locks are rare.
SELECT o.message_id, o.topic, NULL, o.state FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (copies) ON o.message_id = UNHEX(listed.id)
/*!80001 FOR SHARE OF o */ /*M! LOCK IN SHARE MODE */;

-- name: by_key
SELECT o.id, o.topic, o.dedup_key, o.state
FROM JSON_TABLE(?, '$[*]' COLUMNS (topic VARCHAR(255) PATH '$[0]',
    dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]')) AS taken
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (dedup)
    ON o.topic = {{ascii(taken.topic)}}
    AND o.dedup_key = CAST(taken.dedup_key AS BINARY) AND o.subscriber = ''
/*!80001 FOR SHARE OF o */ /*M! LOCK IN SHARE MODE */;
