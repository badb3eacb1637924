-- name: one
-- A delay counts from this statement; a time in the past is now. A row that is in the way stays as it is: INSERT IGNORE
-- would let pass what is wrong with a row as well.
INSERT INTO `outbox`
    (id, topic, version, `key`, payload, headers, available_at, dedup_key, token, state, settled_at)
VALUES (?, ?, ?, ?, ?, ?,
    IFNULL((UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND),
        GREATEST(UTC_TIMESTAMP(6), (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND))), ?, ?,
            'pending', NULL)
ON DUPLICATE KEY UPDATE `outbox`.attempts = `outbox`.attempts;

-- name: many
-- The clock stands still for a statement; its rows are a microsecond apart, so that their order is kept.
INSERT INTO `outbox`
    (id, topic, version, `key`, payload, headers, created_at, available_at, dedup_key, token, state,
        settled_at)
SELECT UNHEX(message.m_id), message.m_topic, message.m_version, message.m_key, message.m_payload,
    message.m_headers,
    (UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND),
    IFNULL((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND) + INTERVAL message.m_delay MICROSECOND,
        GREATEST((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND),
            TIMESTAMP'1970-01-01 00:00:00' + INTERVAL message.m_at MICROSECOND)),
    CAST(message.m_dedup_key AS BINARY), ?, 'pending', NULL
FROM JSON_TABLE(?, '$[*]' COLUMNS (
    n FOR ORDINALITY, m_id CHAR(32) PATH '$[0]', m_topic VARCHAR(255) PATH '$[1]', m_version INT PATH '$[2]',
    m_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[3]',
    m_payload LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[4]',
    m_headers LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[5]',
    m_delay BIGINT PATH '$[6]', m_at BIGINT PATH '$[7]',
    m_dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[8]')) AS message
ORDER BY message.n
ON DUPLICATE KEY UPDATE `outbox`.attempts = `outbox`.attempts;

-- name: one_fresh
INSERT INTO `outbox`
    (id, topic, version, `key`, payload, headers, available_at, dedup_key, token, state, settled_at)
VALUES (?, ?, ?, ?, ?, ?,
    IFNULL((UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND),
        GREATEST(UTC_TIMESTAMP(6), (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND))), ?, ?,
            'pending', NULL);

-- name: one_in_transaction
-- A fresh row that is due at once, if the server knows that a transaction is open. MySQL can't tell, and writes nothing.
INSERT INTO `outbox` (id, topic, version, `key`, payload, headers, state, settled_at)
SELECT ?, ?, ?, ?, ?, ?, 'pending', NULL FROM DUAL WHERE /*M! @@in_transaction OR */ FALSE;

-- name: many_fresh
INSERT INTO `outbox`
    (id, topic, version, `key`, payload, headers, created_at, available_at, dedup_key, token, state,
        settled_at)
SELECT UNHEX(message.m_id), message.m_topic, message.m_version, message.m_key, message.m_payload,
    message.m_headers,
    (UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND),
    IFNULL((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND) + INTERVAL message.m_delay MICROSECOND,
        GREATEST((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND),
            TIMESTAMP'1970-01-01 00:00:00' + INTERVAL message.m_at MICROSECOND)),
    CAST(message.m_dedup_key AS BINARY), ?, 'pending', NULL
FROM JSON_TABLE(?, '$[*]' COLUMNS (
    n FOR ORDINALITY, m_id CHAR(32) PATH '$[0]', m_topic VARCHAR(255) PATH '$[1]', m_version INT PATH '$[2]',
    m_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[3]',
    m_payload LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[4]',
    m_headers LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[5]',
    m_delay BIGINT PATH '$[6]', m_at BIGINT PATH '$[7]',
    m_dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[8]')) AS message
ORDER BY message.n;

-- name: written
-- How many rows were changed does not tell those that were written from those that were in the way. The token does,
-- and is taken away again.
SELECT o.id FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
WHERE o.token = ?;

-- name: untoken
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
SET o.token = NULL
WHERE o.token = ?;

-- name: by_id
-- As they are now, whatever the transaction has seen before.
SELECT o.id, o.topic, o.dedup_key, o.state FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
/*!80001 FOR SHARE OF o */ /*M! LOCK IN SHARE MODE */;

-- name: by_key
SELECT o.id, o.topic, o.dedup_key, o.state
FROM JSON_TABLE(?, '$[*]' COLUMNS (topic VARCHAR(255) PATH '$[0]',
    dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]')) AS taken
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (dedup) ON o.topic = CONVERT(CONVERT(taken.topic USING utf8mb4) USING ascii) COLLATE ascii_bin AND o.dedup_key = CAST(taken.dedup_key AS BINARY)
/*!80001 FOR SHARE OF o */ /*M! LOCK IN SHARE MODE */;
