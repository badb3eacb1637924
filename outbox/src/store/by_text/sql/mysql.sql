-- name: insert
-- Binds `[[id, topic, version, key, payload, headers, delay, at, dedup_key, token, lane, sealed, share, expires_after_ms, on_expiry,
-- late_replacements, dedup_window_ms], ...]`. The clock does not advance during a statement, so the rows are spaced one
-- microsecond apart to keep their order.
--
-- The token distinguishes the inserted rows from existing rows that conflicted with them. MariaDB returns `[id, token]` of the one or the
-- other for each message.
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
    message.m_after, message.m_on_expiry, message.m_late, message.m_window, <<state>>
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
-- Binds `[[id, token], ...]`. Finds the inserted rows if `insert` has returned nothing: on MySQL, or with a driver that drops the rows of
-- an INSERT. With snapshot isolation, the read locks, so that it starts no snapshot. For a duplicate, whose id is missing, it then locks
-- the end of the primary key, where all publishers insert.
SELECT LOWER(HEX(UNHEX(listed.id))) AS answer
FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]')) AS listed
WHERE UNHEX(listed.fencing_token) = IF({{has_snapshot_isolation}},
    (SELECT o.fencing_token FROM `outbox` AS o FORCE INDEX (PRIMARY) WHERE o.id = UNHEX(listed.id) LOCK IN SHARE MODE),
    (SELECT o.fencing_token FROM `outbox` AS o FORCE INDEX (PRIMARY) WHERE o.id = UNHEX(listed.id)));

-- name: untoken
-- Binds `[[id, token], ...]`.
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
SET o.fencing_token = NULL
WHERE o.fencing_token = UNHEX(listed.fencing_token);

-- name: existing
-- Binds `[[id, topic, dedup_key], ...]`. The locking read returns the current rows, regardless of the transaction's snapshot. At
-- REPEATABLE READ, looking up a missing row takes a gap lock, so a message whose dedup key is taken is not also looked up by its id.
SELECT CAST(JSON_ARRAY(LOWER(HEX(o.id)), o.topic, CONVERT(IF(o.subscriber = '', o.dedup_key, NULL) USING utf8mb4), o.state)
    AS CHAR) AS answer
FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]', topic VARCHAR(255) PATH '$[1]',
    dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
/*!80001 FOR SHARE OF o */ /*M! LOCK IN SHARE MODE */;

-- name: existing_copies
-- Binds the same as `existing`, and answers in the same form with the published id. A locking read would lock the gap into which all
-- publishers insert. If this read misses a new copy, the next fan-out derives the same ids again, and skips the copies that exist.
SELECT CAST(JSON_ARRAY(LOWER(HEX(o.message_id)), o.topic, NULL, o.state) AS CHAR) AS answer
FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (copies) ON o.message_id = UNHEX(asked.id);

-- name: seen_by_key
-- Binds `[[topic, dedup_key, 1 to find copies too], ...]`, and returns `[id, topic, dedup_key, state, subscriber, message_id, copies]`.
-- Takes no locks. It reads nothing at SERIALIZABLE, where every read locks, and where it would start a snapshot that can make the
-- transaction fail.
SELECT CAST(JSON_ARRAY(LOWER(HEX(o.id)), o.topic, CONVERT(o.dedup_key USING utf8mb4), o.state, o.subscriber, LOWER(HEX(o.message_id)),
    o.copies) AS CHAR) AS answer
FROM JSON_TABLE(?, '$[*]' COLUMNS (topic VARCHAR(255) PATH '$[0]',
    dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]', with_copies INT PATH '$[2]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (dedup)
    ON o.topic = CONVERT(CONVERT(asked.topic USING utf8mb4) USING ascii) COLLATE ascii_bin
    AND o.dedup_key = CAST(asked.dedup_key AS BINARY) AND (o.subscriber = '' OR asked.with_copies)
WHERE /*!80001 @@transaction_isolation */ /*M! @@tx_isolation */ <> 'SERIALIZABLE'
    AND NOT (/*M! @@tx_isolation = 'REPEATABLE-READ' AND */ {{has_snapshot_isolation}});

-- name: lock_seen
-- Binds `[id, ...]`, and answers like `existing`. A shared lock would deadlock two transactions that go on to change the row.
SELECT CAST(JSON_ARRAY(LOWER(HEX(o.id)), o.topic, CONVERT(IF(o.subscriber = '', o.dedup_key, NULL) USING utf8mb4), o.state)
    AS CHAR) AS answer
FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
/*!80001 FOR UPDATE OF o */ /*M! FOR UPDATE */;

-- name: existing_by_key
-- Binds `[[id, topic, dedup_key], ...]`.
SELECT CAST(JSON_ARRAY(LOWER(HEX(o.id)), o.topic, CONVERT(o.dedup_key USING utf8mb4), o.state) AS CHAR) AS answer
FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]', topic VARCHAR(255) PATH '$[1]',
    dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (dedup)
    ON o.topic = CONVERT(CONVERT(asked.topic USING utf8mb4) USING ascii) COLLATE ascii_bin
    AND o.dedup_key = CAST(asked.dedup_key AS BINARY) AND o.subscriber = ''
/*!80001 FOR SHARE OF o */ /*M! LOCK IN SHARE MODE */;

-- name: find_by_id
-- Binds `[id]`. The locking read returns the current row, regardless of the transaction's snapshot.
SELECT {{locked_row}} AS answer
FROM JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
/*!80001 FOR UPDATE OF o */ /*M! FOR UPDATE */;

-- name: find_seen
-- Binds `[id, dedup_key, subscriber]`. The row may have lost its key, or got a subscriber, since the snapshot.
SELECT {{locked_row}} AS answer
FROM JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]',
    dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]', subscriber VARCHAR(255) PATH '$[2]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
WHERE o.dedup_key = CAST(asked.dedup_key AS BINARY)
    AND o.subscriber = CONVERT(CONVERT(asked.subscriber USING utf8mb4) USING ascii) COLLATE ascii_bin
/*!80001 FOR UPDATE OF o */ /*M! FOR UPDATE */;

-- name: find_by_dedup_key
-- Binds `[topic, dedup_key, subscriber]`.
SELECT {{locked_row}} AS answer
FROM JSON_TABLE(?, '$' COLUMNS (topic VARCHAR(255) PATH '$[0]',
    dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]', subscriber VARCHAR(255) PATH '$[2]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (dedup)
    ON o.topic = CONVERT(CONVERT(asked.topic USING utf8mb4) USING ascii) COLLATE ascii_bin
    AND o.dedup_key = CAST(asked.dedup_key AS BINARY)
    AND o.subscriber = CONVERT(CONVERT(asked.subscriber USING utf8mb4) USING ascii) COLLATE ascii_bin
/*!80001 FOR UPDATE OF o */ /*M! FOR UPDATE */;

-- name: find_copies
-- Binds `[published id, 1 if the call has a dedup key]`. Only the outer query locks, because a locking read of the index `copies` could
-- lock the gap into which all publishers insert. The LIMIT keeps the server from merging the two queries. With snapshot isolation, a call
-- with a dedup key reads nothing here, and continues with `find_new_copies`.
SELECT {{locked_row}} AS answer
FROM (SELECT copy.id FROM JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]', has_dedup_key INT PATH '$[1]')) AS asked
    STRAIGHT_JOIN `outbox` AS copy FORCE INDEX (copies) ON copy.message_id = UNHEX(asked.id)
    WHERE NOT (asked.has_dedup_key AND {{has_snapshot_isolation}}) LIMIT 1000000) AS seen
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = seen.id
/*!80001 FOR UPDATE OF o */ /*M! FOR UPDATE */;

-- name: in_snapshot
-- Binds `[id]`.
SELECT LOWER(HEX(o.id)) AS answer FROM JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id);

-- name: find_new_copies
-- Binds `[published id]`. Also finds the copies that are newer than the transaction's snapshot.
SELECT {{locked_row}} AS answer
FROM JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (copies) ON o.message_id = UNHEX(asked.id)
/*!80001 FOR UPDATE OF o */ /*M! FOR UPDATE */;

-- name: find_copies_by_key
-- Binds `[topic, dedup_key]`. The join also locks the gap after the key. So the subquery first reads the key's first entry, which is the
-- published row only if there is no copy.
SELECT {{locked_row}} AS answer
FROM JSON_TABLE(?, '$' COLUMNS (topic VARCHAR(255) PATH '$[0]',
    dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (dedup)
    ON o.topic = CONVERT(CONVERT(asked.topic USING utf8mb4) USING ascii) COLLATE ascii_bin
    AND o.dedup_key = CAST(asked.dedup_key AS BINARY) AND o.subscriber > ''
WHERE '' < (SELECT entry.subscriber FROM `outbox` AS entry FORCE INDEX (dedup)
    WHERE entry.topic = CONVERT(CONVERT(asked.topic USING utf8mb4) USING ascii) COLLATE ascii_bin
        AND entry.dedup_key = CAST(asked.dedup_key AS BINARY)
    ORDER BY entry.subscriber DESC LIMIT 1 FOR UPDATE)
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
    o.expires_from = IF(o.expires_after_ms IS NOT NULL OR INSTR(o.headers, 'outbox-expires') > 0,
        IFNULL((UTC_TIMESTAMP(6) + INTERVAL asked.delay MICROSECOND),
            GREATEST(UTC_TIMESTAMP(6), (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL asked.at MICROSECOND))), NULL)
WHERE o.state = 'pending';

-- name: predecessor
-- Binds `[topic, dedup_key, id]`, and locks the row. It goes by the id, so that it locks no gap of the index `dedup`.
-- Returns `[id, stage, microseconds since it is due, 1 if it is sealed, the message whose copies it stands for or has replaced]`.
SELECT CAST(JSON_ARRAY(LOWER(HEX(o.id)),
    CASE WHEN o.state = 'delivered' AND o.late_replacements >= 1000 AND o.message_id IS NULL THEN 'stub'
        WHEN o.state = 'delivered' THEN 'delivered' WHEN o.state = 'dead' OR o.lane > 0 THEN 'other'
        WHEN o.state = 'processing' THEN 'running'
        WHEN o.attempts = 0 AND o.redrives = 0 AND o.settled_at IS NULL THEN 'untried' ELSE 'waiting' END,
    TIMESTAMPDIFF(MICROSECOND, o.available_at, UTC_TIMESTAMP(6)),
    IF(o.sealed, 1, 0),
    LOWER(HEX(CASE WHEN o.message_id IS NOT NULL THEN NULL WHEN o.copies IS NOT NULL THEN o.id
        WHEN o.attempts = 0 AND o.unsettled = 0 THEN o.follows END))) AS CHAR) AS answer
FROM JSON_TABLE(?, '$' COLUMNS (dedup_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]', id CHAR(32) PATH '$[2]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
WHERE o.dedup_key = CAST(asked.dedup_key AS BINARY) AND o.subscriber = ''
/*!80001 FOR UPDATE OF o */ /*M! FOR UPDATE */;

-- name: replace
-- Binds `[id, version, key, payload, headers, sealed, share, expires_after_ms, on_expiry, at]`. Without `at`, the row keeps its due time.
UPDATE JSON_TABLE(?, '$' COLUMNS (m_id CHAR(32) PATH '$[0]', m_version INT PATH '$[1]',
    m_key LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]', m_payload LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[3]',
    m_headers LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[4]', m_sealed INT PATH '$[5]', m_share SMALLINT PATH '$[6]',
    m_after BIGINT PATH '$[7]', m_on_expiry VARCHAR(16) PATH '$[8]', m_at BIGINT PATH '$[9]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.m_id)
SET o.version = asked.m_version, o.`key` = asked.m_key, o.payload = asked.m_payload, o.headers = asked.m_headers,
    o.sealed = asked.m_sealed, o.share = asked.m_share,
    o.available_at = IFNULL(GREATEST(UTC_TIMESTAMP(6), TIMESTAMP'1970-01-01 00:00:00' + INTERVAL asked.m_at MICROSECOND), o.available_at),
    o.leased_until = IF(o.unsettled > 0,
        IFNULL(GREATEST(UTC_TIMESTAMP(6), TIMESTAMP'1970-01-01 00:00:00' + INTERVAL asked.m_at MICROSECOND), o.leased_until), NULL),
    o.expires_from = IF(asked.m_after IS NULL, NULL,
        IFNULL(GREATEST(UTC_TIMESTAMP(6), TIMESTAMP'1970-01-01 00:00:00' + INTERVAL asked.m_at MICROSECOND), o.available_at)),
    o.expires_after_ms = asked.m_after, o.on_expiry = asked.m_on_expiry, o.late_replacements = 1000
WHERE o.state = 'pending' AND o.attempts = 0 AND o.redrives = 0 AND o.settled_at IS NULL;

-- name: follow
-- Binds `[id, id of the earlier message or null, 1 if that message is in flight]`. See `portable/followers.rs`.
UPDATE JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]', earlier CHAR(32) PATH '$[1]', waits INT PATH '$[2]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
SET o.follows = UNHEX(asked.earlier), o.unsettled = asked.waits,
    o.leased_until = IF(asked.waits, GREATEST(UTC_TIMESTAMP(6), o.available_at), NULL)
WHERE o.state = 'pending' AND o.attempts = 0;

-- name: drop_stub
-- Binds `[id]`.
DELETE o FROM JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
WHERE o.state = 'delivered' AND o.subscriber = '';

-- name: stub_in_snapshot
-- Binds `[id]`. If the snapshot has the stub, it also has the copies. With snapshot isolation, this reads nothing.
SELECT LOWER(HEX(o.id)) AS answer FROM JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
WHERE o.state = 'delivered' AND NOT {{has_snapshot_isolation}};

-- name: free_ended
-- Binds `[[id, topic, dedup_key], ...]` of delivered rows, which the transaction has locked. Returns those whose period has ended. An UPDATE
-- could not say which rows it has changed, so `free_dedup_key` follows.
SELECT LOWER(HEX(o.id)) AS answer FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
WHERE o.state = 'delivered'
    AND IF(o.dedup_window_ms IS NULL, o.remembered_until IS NOT NULL, IFNULL(o.remembered_until, IFNULL(o.settled_at, o.created_at)
        + INTERVAL LEAST(GREATEST(o.dedup_window_ms, 0), 3155760000000) * 1000 MICROSECOND) <= UTC_TIMESTAMP(6))
/*!80001 FOR UPDATE OF o */ /*M! FOR UPDATE */;

-- name: free_dedup_key
-- Binds `[id]`.
UPDATE JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
SET o.dedup_key = NULL;

-- name: supersede
-- Binds `[id]`. Frees the dedup key, and lets the message expire, so that a relay deletes it instead of attempting it.
UPDATE JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
SET o.dedup_key = NULL, o.expires_after_ms = 0, o.on_expiry = 'delete'
WHERE o.state <> 'delivered';

-- name: waiting
-- Binds `[topic, version]`.
SELECT CAST(JSON_ARRAY(LOWER(HEX(o.id)), o.`key`, CAST(o.payload AS CHAR), CAST(o.headers AS CHAR),
    CONVERT(o.dedup_key USING utf8mb4), TIMESTAMPDIFF(MICROSECOND, o.created_at, o.available_at)) AS CHAR) AS answer
FROM JSON_TABLE(?, '$' COLUMNS (topic VARCHAR(255) PATH '$[0]', version INT PATH '$[1]')) AS asked
STRAIGHT_JOIN `outbox` AS o
WHERE CONCAT(o.topic) = asked.topic AND o.subscriber = '' AND o.version = asked.version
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
-- Binds `[id, token]`. See `keep` in the database's `settle.sql`.
UPDATE JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
SET o.fencing_token = NULL, o.state = 'delivered', o.unsettled = 0, o.leased_until = NULL, o.blocked_key = 0,
    o.settled_at = UTC_TIMESTAMP(6), o.dedup_key = IF(o.late_replacements IS NULL, o.dedup_key, NULL)
WHERE o.fencing_token = UNHEX(asked.fencing_token) AND o.state = 'processing';

-- name: settle_and_remember
-- Binds `[id, token]`. See `remember` in the database's `settle.sql`.
UPDATE JSON_TABLE(?, '$' COLUMNS (id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]')) AS asked
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(asked.id)
SET o.fencing_token = NULL, o.state = 'delivered', o.unsettled = 0, o.leased_until = NULL, o.blocked_key = 0,
    o.payload = 'null', o.headers = NULL, o.errors = '[]', o.sealed = FALSE,
    o.remembered_until = UTC_TIMESTAMP(6) + INTERVAL LEAST(GREATEST(o.dedup_window_ms, 0), 3155760000000) * 1000 MICROSECOND,
    o.settled_at = UTC_TIMESTAMP(6) + INTERVAL LEAST(GREATEST(o.dedup_window_ms, 0), 3155760000000) * 1000 MICROSECOND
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
INSERT INTO `outbox_inbox` (consumer, message, fingerprint, token)
SELECT asked.m_consumer, CAST(asked.m_message AS BINARY), asked.m_fingerprint, UNHEX(asked.m_token)
FROM JSON_TABLE(?, '$' COLUMNS (m_consumer VARCHAR(255) PATH '$[0]',
    m_message LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]', m_fingerprint VARCHAR(255) PATH '$[2]',
    m_token CHAR(32) PATH '$[3]')) AS asked
ON DUPLICATE KEY UPDATE `outbox_inbox`.consumer = `outbox_inbox`.consumer;

-- name: received
-- Binds the same as `receive`. Returns `[1 if the token matches, fingerprint, result, position]` from the current row, regardless of
-- the transaction's snapshot.
SELECT CAST(JSON_ARRAY(IF(i.token = UNHEX(asked.m_token), 1, 0), i.fingerprint, i.result, i.position) AS CHAR) AS answer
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
-- A version, which begins with ~v, never replaces a position, nor the reverse.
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

-- name: is_free
-- Binds `[consumer, message]`. Fails if another transaction has locked the row. If there is no row, this locks the gap into which other
-- consumers insert, so the caller must undo it.
SELECT 'true' AS answer
FROM JSON_TABLE(?, '$' COLUMNS (m_consumer VARCHAR(255) PATH '$[0]',
    m_message LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[1]')) AS asked
STRAIGHT_JOIN `outbox_inbox` AS i FORCE INDEX (PRIMARY)
    ON i.consumer = CONVERT(CONVERT(asked.m_consumer USING utf8mb4) USING ascii) COLLATE ascii_bin
    AND i.message = CAST(asked.m_message AS BINARY)
/*!80001 FOR SHARE OF i */ /*M! LOCK IN SHARE MODE */ NOWAIT;
