-- name: insert
-- Binds `[[id, topic, version, key, payload, headers, delay, at, dedup_key, token, lane, sealed, share, expires_after_ms, on_expiry,
-- late_replacements, dedup_window_ms], ...]`. A row is also skipped if subscribers' copies have its id, or hold its dedup key; see
-- `Envelope::has_period`.
INSERT INTO "main"."outbox"
    (id, topic, version, key, payload, headers, available_at, dedup_key, lane, sealed, share, expires_from, expires_after_ms,
        on_expiry, late_replacements, dedup_window_ms, state, settled_at)
SELECT value->>0, value->>1, value->>2, value->>3, value->>4, value->>5, due, value->>8, value->>10, value->>11, value->>12,
    iif(value->>13 IS NULL, NULL, due), value->>13, value->>14, value->>15, value->>16, <<state>>
FROM (SELECT key AS n, value, ifnull(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + (value->>6),
        max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), value->>7)) AS due
    FROM json_each(?1))
WHERE NOT EXISTS (SELECT 1 FROM "main"."outbox" INDEXED BY "outbox_copies" WHERE message_id = value->>0)
    AND (value->>16 IS NULL OR (SELECT sum(held.state <> 'dead') >= max(held.copies)
        FROM "main"."outbox" AS held INDEXED BY "outbox_dedup_keys"
        WHERE held.topic = value->>1 AND held.dedup_key = value->>8 AND held.subscriber > '') IS NOT 1)
ORDER BY n
ON CONFLICT DO NOTHING
RETURNING id AS answer;

-- name: existing
-- Binds `[[id, topic, dedup_key, 1 if the key has a period], ...]`. The CROSS JOIN makes the planner start with the requested rows.
SELECT json_array(o.id, o.topic, iif(o.subscriber = '', o.dedup_key, NULL), o.state) AS answer
FROM json_each(?1) AS message
CROSS JOIN "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1" ON o.id = message.value->>0
UNION ALL
SELECT json_array(iif(o.subscriber = '', o.id, ifnull(o.message_id, o.id)), o.topic, o.dedup_key, o.state)
FROM json_each(?1) AS message
CROSS JOIN "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1" ON o.id = (
    SELECT taken.id FROM "main"."outbox" AS taken INDEXED BY "outbox_dedup_keys"
    WHERE taken.topic = message.value->>1 AND taken.dedup_key = message.value->>2
        AND (taken.subscriber = '' OR message.value->>3 AND taken.state <> 'dead')
    ORDER BY taken.subscriber <> '', taken.state <> 'delivered' LIMIT 1);

-- name: existing_copies
-- Binds the same as `existing`, and answers in the same form with the published id.
SELECT json_array(o.message_id, o.topic, NULL, o.state) AS answer
FROM json_each(?1) AS message
CROSS JOIN "main"."outbox" AS o INDEXED BY "outbox_copies" ON o.message_id = message.value->>0;

-- name: find_by_id
-- Binds `[id]`. This is an UPDATE so that it takes the file's write lock. The reported state then stays true until the caller's
-- transaction ends.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" SET attempts = attempts WHERE id = ?1->>0
RETURNING json_array(id, state, lane, message_id, copies, attempts, unsettled, follows, late_replacements) AS answer;

-- name: find_by_dedup_key
-- Binds `[topic, dedup_key, subscriber]`.
UPDATE "main"."outbox" INDEXED BY "outbox_dedup_keys" SET attempts = attempts
WHERE topic = ?1->>0 AND dedup_key = ?1->>1 AND subscriber = ?1->>2
RETURNING json_array(id, state, lane, message_id, copies, attempts, unsettled, follows, late_replacements) AS answer;

-- name: find_copies
-- Binds `[published id]`. The preceding statement has taken the file's write lock.
SELECT json_array(id, state, lane, message_id, copies, attempts, unsettled, follows, late_replacements) AS answer
FROM "main"."outbox" INDEXED BY "outbox_copies" WHERE message_id = ?1->>0;

-- name: find_copies_by_key
-- Binds `[topic, dedup_key]`.
SELECT json_array(id, state, lane, message_id, copies, attempts, unsettled, follows, late_replacements) AS answer
FROM "main"."outbox" INDEXED BY "outbox_dedup_keys" WHERE topic = ?1->>0 AND dedup_key = ?1->>1 AND subscriber > '';

-- name: cancel
-- Binds `[id]`.
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" WHERE id = ?1->>0 AND state = 'pending'
RETURNING id AS answer;

-- name: reschedule
-- Binds `[id, delay, at]`. A row that was left unsettled becomes due by `leased_until`, so that column moves too. If the message has
-- an expiry, it counts from the new due time.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET (available_at, leased_until, expires_from) = (
    SELECT at, iif(unsettled > 0, at, NULL), iif(expires_after_ms IS NOT NULL OR instr(headers, 'outbox-expires') > 0, at, NULL)
    FROM (SELECT ifnull(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + (?1->>1),
        max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), ?1->>2)) AS at))
WHERE id = ?1->>0 AND state = 'pending'
RETURNING id AS answer;

-- name: predecessor
-- Binds `[topic, dedup_key, id]`. Only MySQL uses the id. The preceding INSERT has taken the file's write lock.
-- Returns `[id, stage, microseconds since it is due, 1 if it is sealed, the message whose copies it stands for or has replaced]`.
SELECT json_array(id,
    CASE WHEN state = 'delivered' AND late_replacements >= 1000 AND message_id IS NULL THEN 'stub'
        WHEN state = 'delivered' THEN 'delivered' WHEN state = 'dead' OR lane > 0 THEN 'other'
        WHEN state = 'processing' THEN 'running'
        WHEN attempts = 0 AND redrives = 0 AND settled_at IS NULL THEN 'untried' ELSE 'waiting' END,
    (CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) - available_at) * 1000, sealed <> 0,
    CASE WHEN message_id IS NOT NULL THEN NULL WHEN copies IS NOT NULL THEN id WHEN attempts = 0 AND unsettled = 0 THEN follows END) AS answer
FROM "main"."outbox" INDEXED BY "outbox_dedup_keys" WHERE topic = ?1->>0 AND dedup_key = ?1->>1 AND subscriber = '';

-- name: replace
-- Binds `[id, version, key, payload, headers, sealed, share, expires_after_ms, on_expiry, at]`. Without `at`, the row keeps its due time.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET version = ?1->>1, key = ?1->>2, payload = ?1->>3, headers = ?1->>4, sealed = ?1->>5, share = ?1->>6,
    available_at = ifnull(max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), ?1->>9), available_at),
    leased_until = iif(unsettled > 0, ifnull(max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), ?1->>9), leased_until), NULL),
    expires_from = iif(?1->>7 IS NULL, NULL,
        ifnull(max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), ?1->>9), available_at)),
    expires_after_ms = ?1->>7, on_expiry = ?1->>8, late_replacements = 1000
WHERE id = ?1->>0 AND state = 'pending' AND attempts = 0 AND redrives = 0 AND settled_at IS NULL
RETURNING id AS answer;

-- name: follow
-- Binds `[id, id of the earlier message or null, 1 if that message is in flight]`. See `portable/followers.rs`.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET follows = ?1->>1, unsettled = ?1->>2,
    leased_until = iif(?1->>2, max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), available_at), NULL)
WHERE id = ?1->>0 AND state = 'pending' AND attempts = 0
RETURNING id AS answer;

-- name: drop_stub
-- Binds `[id]`.
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" WHERE id = ?1->>0 AND state = 'delivered' AND subscriber = ''
RETURNING id AS answer;

-- name: free_ended
-- Binds `[[id, topic, dedup_key], ...]` of delivered rows. Frees the keys whose period has ended, and returns the ids of those rows.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" SET dedup_key = NULL
WHERE id IN (SELECT holder.id FROM json_each(?1) AS taken CROSS JOIN "main"."outbox" AS holder INDEXED BY "outbox_dedup_keys"
        ON holder.topic = taken.value->>1 AND holder.dedup_key = taken.value->>2)
    AND state = 'delivered'
    AND iif(dedup_window_ms IS NULL, remembered_until IS NOT NULL,
        ifnull(remembered_until, ifnull(settled_at, created_at) + dedup_window_ms)
            <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER))
RETURNING iif(subscriber = '', id, ifnull(message_id, id)) AS answer;

-- name: free_dedup_key
-- Binds `[id]`.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" SET dedup_key = NULL WHERE id = ?1->>0
RETURNING id AS answer;

-- name: supersede
-- Binds `[id]`. Frees the dedup key, and lets the message expire, so that a relay deletes it instead of attempting it.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" SET dedup_key = NULL, expires_after_ms = 0, on_expiry = 'delete'
WHERE id = ?1->>0 AND state <> 'delivered'
RETURNING id AS answer;

-- name: waiting
-- Binds `[topic, version]`. A new row gets a higher rowid than all existing rows, so rowids are in publishing order.
SELECT json_array(id, key, payload, headers, dedup_key, (available_at - created_at) * 1000) AS answer
FROM "main"."outbox"
WHERE topic = ?1->>0 AND subscriber = '' AND version = ?1->>1
    AND state IN ('pending', 'processing')
ORDER BY rowid;

-- name: settle
-- Binds `[id, token]`.
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id = ?1->>0 AND fencing_token = ?1->>1 AND state = 'processing'
RETURNING id AS answer;

-- name: settle_and_keep
-- Binds `[id, token]`. See `keep` in the database's `settle.sql`.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET fencing_token = NULL, state = 'delivered', unsettled = 0, leased_until = NULL, blocked_key = 0,
    settled_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER),
    dedup_key = iif(late_replacements IS NULL, dedup_key, NULL)
WHERE id = ?1->>0 AND fencing_token = ?1->>1 AND state = 'processing'
RETURNING id AS answer;

-- name: settle_and_remember
-- Binds `[id, token]`. See `remember` in the database's `settle.sql`.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET fencing_token = NULL, state = 'delivered', unsettled = 0, leased_until = NULL, blocked_key = 0,
    payload = 'null', headers = NULL, errors = '[]', sealed = 0,
    remembered_until = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + min(max(dedup_window_ms, 0), 3155760000000),
    settled_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + min(max(dedup_window_ms, 0), 3155760000000)
WHERE id = ?1->>0 AND fencing_token = ?1->>1 AND state = 'processing'
RETURNING id AS answer;

-- name: stored_spellings
-- Binds `[consumer, [message, ...]]`. Returns the messages that have a row. It is an UPDATE because a deferred transaction that
-- begins with a read can't wait for the write lock afterwards.
UPDATE "main"."outbox_inbox" SET position = position
WHERE consumer = ?1->>0 AND message IN (SELECT value FROM json_each(?1, '$[1]'))
RETURNING message AS answer;

-- name: receive
-- Binds `[consumer, message, fingerprint, token]`.
INSERT INTO "main"."outbox_inbox" (consumer, message, fingerprint) VALUES (?1->>0, ?1->>1, ?1->>2)
ON CONFLICT DO NOTHING RETURNING 'first' AS answer;

-- name: received
-- Binds the same as `receive`. Returns `[0, fingerprint, result, position]`. Only MySQL uses the first element.
SELECT json_array(0, fingerprint, result, position) AS answer FROM "main"."outbox_inbox"
WHERE consumer = ?1->>0 AND message = ?1->>1;

-- name: keep_result
-- Binds `[consumer, message, result]`.
UPDATE "main"."outbox_inbox" SET result = ?1->>2 WHERE consumer = ?1->>0 AND message = ?1->>1
RETURNING 'kept' AS answer;

-- name: advance
-- Binds `[consumer, message, position, token]`. Returns a row if this position is beyond the stored one.
-- A version, which begins with ~v, never replaces a position, nor the reverse.
INSERT INTO "main"."outbox_inbox" (consumer, message, position) VALUES (?1->>0, ?1->>1, ?1->>2)
ON CONFLICT (consumer, message) DO UPDATE SET position = excluded.position, handled_at = excluded.handled_at
WHERE position < excluded.position AND (substr(position, 1, 2) = '~v') = (substr(excluded.position, 1, 2) = '~v')
RETURNING 'newer' AS answer;

-- name: is_free
-- Always true, because SQLite has a single writer.
SELECT 'true' AS answer WHERE ?1 IS NOT NULL;
