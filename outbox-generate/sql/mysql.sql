-- Copies of the library's statements in store/by_text/sql/mysql.sql, which explains them. A test checks that they are identical.

-- name: insert
INSERT INTO `outbox`
    (id, topic, version, `key`, payload, headers, created_at, available_at, dedup_key, fencing_token, lane, sealed, share,
        expires_from, expires_after_ms, on_expiry, late_replacements, dedup_window_ms, state, settled_at)
SELECT UNHEX(message.m_id), message.m_topic, message.m_version, message.m_key, message.m_payload,
    message.m_headers,
    (UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND),
    IFNULL((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND) + INTERVAL message.m_delay MICROSECOND,
        GREATEST((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND),
            TIMESTAMP'1970-01-01 00:00:00' + INTERVAL message.m_at MICROSECOND)),
    CAST(message.m_dedup_key AS BINARY), UNHEX(message.m_token), message.m_lane, message.m_sealed, message.m_share,
    IF(message.m_after IS NULL, NULL, IFNULL((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND) + INTERVAL message.m_delay MICROSECOND,
        GREATEST((UTC_TIMESTAMP(6) + INTERVAL message.n - 1 MICROSECOND),
            TIMESTAMP'1970-01-01 00:00:00' + INTERVAL message.m_at MICROSECOND))),
    message.m_after, message.m_on_expiry, message.m_late, message.m_window, 'pending', NULL
FROM JSON_TABLE(?, '$[*]' COLUMNS (
    n FOR ORDINALITY, m_id CHAR(32) PATH '$[0]', m_topic VARCHAR(255) PATH '$[1]', m_version INT PATH '$[2]',
    m_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[3]',
    m_payload LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[4]',
    m_headers LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[5]',
    m_delay BIGINT PATH '$[6]', m_at BIGINT PATH '$[7]',
    m_dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[8]', m_token CHAR(32) PATH '$[9]',
    m_lane SMALLINT PATH '$[10]', m_sealed INT PATH '$[11]', m_share SMALLINT PATH '$[12]', m_after BIGINT PATH '$[13]',
    m_on_expiry VARCHAR(16) PATH '$[14]', m_late INT PATH '$[15]', m_window BIGINT PATH '$[16]')) AS message
ORDER BY message.n
ON DUPLICATE KEY UPDATE `outbox`.attempts = `outbox`.attempts
/*M! RETURNING CAST(JSON_ARRAY(LOWER(HEX(id)), LOWER(HEX(fencing_token))) AS CHAR) AS answer */;

-- name: written
SELECT LOWER(HEX(UNHEX(listed.id))) AS answer
FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]')) AS listed
WHERE UNHEX(listed.fencing_token) = IF((FALSE /*M!101108 OR @@innodb_snapshot_isolation */ /*M!110000 .key_buffer_size */ /*M!110402 OR @@innodb_snapshot_isolation */),
    (SELECT o.fencing_token FROM `outbox` AS o FORCE INDEX (PRIMARY) WHERE o.id = UNHEX(listed.id) LOCK IN SHARE MODE),
    (SELECT o.fencing_token FROM `outbox` AS o FORCE INDEX (PRIMARY) WHERE o.id = UNHEX(listed.id)));

-- name: untoken
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
SET o.fencing_token = NULL
WHERE o.fencing_token = UNHEX(listed.fencing_token);

-- name: existing_copies
SELECT CAST(JSON_ARRAY(LOWER(HEX(o.message_id)), o.topic, NULL, o.state) AS CHAR) AS answer
FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (copies) ON o.message_id = UNHEX(asked.id);

-- name: seen_by_key
SELECT CAST(JSON_ARRAY(LOWER(HEX(o.id)), o.topic, CONVERT(o.dedup_key USING utf8mb4), o.state, o.subscriber, LOWER(HEX(o.message_id)),
    o.copies) AS CHAR) AS answer
FROM JSON_TABLE(?, '$[*]' COLUMNS (topic VARCHAR(255) PATH '$[0]',
    dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]', with_copies INT PATH '$[2]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (dedup)
    ON o.topic = CONVERT(CONVERT(asked.topic USING utf8mb4) USING ascii) COLLATE ascii_bin
    AND o.dedup_key = CAST(asked.dedup_key AS BINARY) AND (o.subscriber = '' OR asked.with_copies)
WHERE /*!80001 @@transaction_isolation */ /*M! @@tx_isolation */ <> 'SERIALIZABLE'
    AND NOT (/*M! @@tx_isolation = 'REPEATABLE-READ' AND */ (FALSE /*M!101108 OR @@innodb_snapshot_isolation */ /*M!110000 .key_buffer_size */ /*M!110402 OR @@innodb_snapshot_isolation */));

-- name: lock_seen
SELECT CAST(JSON_ARRAY(LOWER(HEX(o.id)), o.topic, CONVERT(IF(o.subscriber = '', o.dedup_key, NULL) USING utf8mb4), o.state)
    AS CHAR) AS answer
FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
/*!80001 FOR UPDATE OF o */ /*M! FOR UPDATE */;

-- name: receive
INSERT INTO `outbox_inbox` (consumer, message, fingerprint, token)
SELECT asked.m_consumer, CAST(asked.m_message AS BINARY), asked.m_fingerprint, UNHEX(asked.m_token)
FROM JSON_TABLE(?, '$' COLUMNS (m_consumer VARCHAR(255) PATH '$[0]',
    m_message LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]', m_fingerprint VARCHAR(255) PATH '$[2]',
    m_token CHAR(32) PATH '$[3]')) AS asked
ON DUPLICATE KEY UPDATE `outbox_inbox`.consumer = `outbox_inbox`.consumer;

-- name: received
SELECT CAST(JSON_ARRAY(IF(i.token = UNHEX(asked.m_token), 1, 0), i.fingerprint, i.result, i.position) AS CHAR) AS answer
FROM JSON_TABLE(?, '$' COLUMNS (m_consumer VARCHAR(255) PATH '$[0]',
    m_message LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]', m_token CHAR(32) PATH '$[3]')) AS asked
STRAIGHT_JOIN `outbox_inbox` AS i FORCE INDEX (PRIMARY)
    ON i.consumer = CONVERT(CONVERT(asked.m_consumer USING utf8mb4) USING ascii) COLLATE ascii_bin
    AND i.message = CAST(asked.m_message AS BINARY)
/*!80001 FOR SHARE OF i */ /*M! LOCK IN SHARE MODE */;

-- name: advance
INSERT INTO `outbox_inbox` (consumer, message, position, token)
SELECT asked.m_consumer, CAST(asked.m_message AS BINARY), asked.m_position, UNHEX(asked.m_token)
FROM JSON_TABLE(?, '$' COLUMNS (m_consumer VARCHAR(255) PATH '$[0]',
    m_message LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]', m_position VARCHAR(255) PATH '$[2]',
    m_token CHAR(32) PATH '$[3]')) AS asked
ON DUPLICATE KEY UPDATE
    `outbox_inbox`.token = IF(`outbox_inbox`.position < VALUES(position)
        AND (LEFT(`outbox_inbox`.position, 2) = '~v') = (LEFT(VALUES(position), 2) = '~v'), VALUES(token), `outbox_inbox`.token),
    `outbox_inbox`.handled_at = IF(`outbox_inbox`.position < VALUES(position)
        AND (LEFT(`outbox_inbox`.position, 2) = '~v') = (LEFT(VALUES(position), 2) = '~v'), UTC_TIMESTAMP(6), `outbox_inbox`.handled_at),
    `outbox_inbox`.position = IF((LEFT(`outbox_inbox`.position, 2) = '~v') = (LEFT(VALUES(position), 2) = '~v'),
        GREATEST(`outbox_inbox`.position, VALUES(position)), `outbox_inbox`.position);
