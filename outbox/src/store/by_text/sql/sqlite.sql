-- name: insert
-- Binds `[[id, topic, version, key, payload, headers, delay, at, dedup_key], ...]`. `WHERE true` keeps the parser from reading
-- ON CONFLICT as a join's condition.
INSERT INTO "main"."outbox"
    (id, topic, version, key, payload, headers, available_at, dedup_key, state, settled_at)
SELECT value->>0, value->>1, value->>2, value->>3, value->>4, value->>5,
    ifnull(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + (value->>6),
        max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), value->>7)), value->>8,
            'pending', NULL
FROM json_each(?1)
WHERE true
ORDER BY key
ON CONFLICT DO NOTHING
RETURNING id AS answer;

-- name: existing
-- Binds `[[id, topic, dedup_key], ...]`. The CROSS JOIN makes the planner start with the requested rows.
SELECT json_array(o.id, o.topic, o.dedup_key, o.state) AS answer
FROM json_each(?1) AS message
CROSS JOIN "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1" ON o.id = message.value->>0
UNION ALL
SELECT json_array(o.id, o.topic, o.dedup_key, o.state)
FROM json_each(?1) AS message
CROSS JOIN "main"."outbox" AS o INDEXED BY "outbox_dedup"
    ON o.topic = message.value->>1 AND o.dedup_key = message.value->>2;

-- name: find_by_id
-- Binds `[id]`. This is an UPDATE so that it takes the file's write lock. The reported state then stays true until the caller's
-- transaction ends.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" SET attempts = attempts WHERE id = ?1->>0
RETURNING json_array(id, state, topic) AS answer;

-- name: find_by_dedup_key
-- Binds `[topic, dedup_key]`.
UPDATE "main"."outbox" INDEXED BY "outbox_dedup" SET attempts = attempts WHERE topic = ?1->>0 AND dedup_key = ?1->>1
RETURNING json_array(id, state, topic) AS answer;

-- name: cancel
-- Binds `[id]`.
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" WHERE id = ?1->>0 AND state = 'pending'
RETURNING id AS answer;

-- name: reschedule
-- Binds `[id, delay, at]`. A row that was left unsettled becomes due by `leased_until`, so that column moves too. If the message has
-- an expiry, it counts from the new due time.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET available_at = ifnull(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + (?1->>1),
    max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), ?1->>2)),
        leased_until = CASE WHEN unsettled > 0
            THEN ifnull(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + (?1->>1),
                max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), ?1->>2)) END,
        headers = iif(instr(headers, '"outbox-expires"') > 0, json_replace(headers, '$."outbox-expires"',
            (max(ifnull(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + (?1->>1),
                max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), ?1->>2)) - created_at, 0) / 1000.0)
                || '+' || substr(json_extract(headers, '$."outbox-expires"'),
                    instr(json_extract(headers, '$."outbox-expires"'), '+') + 1)), headers)
WHERE id = ?1->>0 AND state = 'pending'
RETURNING id AS answer;

-- name: predecessor
-- Binds `[topic, dedup_key]`. The preceding INSERT has taken the file's write lock. Returns
-- `[id, 1 if it was never attempted, headers, due, now]`. Both times are in microseconds since the message was published.
SELECT json_array(id, state = 'pending' AND attempts = 0 AND unsettled = 0 AND redrives = 0 AND settled_at IS NULL, headers,
    (available_at - created_at) * 1000,
    (CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) - created_at) * 1000) AS answer
FROM "main"."outbox" INDEXED BY "outbox_dedup" WHERE topic = ?1->>0 AND dedup_key = ?1->>1;

-- name: replace
-- Binds `[id, version, key, payload, headers]`.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET version = ?1->>1, key = ?1->>2, payload = ?1->>3, headers = ?1->>4
WHERE id = ?1->>0 AND state = 'pending' AND attempts = 0 AND redrives = 0 AND settled_at IS NULL
RETURNING id AS answer;

-- name: free_dedup_key
-- Binds `[id]`.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" SET dedup_key = NULL WHERE id = ?1->>0
RETURNING id AS answer;

-- name: end_replacing
-- Binds `[id, ...]`.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" SET dedup_key = NULL
WHERE id IN (SELECT value FROM json_each(?1)) AND instr(headers, '"outbox-replaces":') > 0
RETURNING id AS answer;

-- name: waiting
-- Binds `[topic, version]`. A new row gets a higher rowid than all existing rows, so rowids are in publishing order.
SELECT json_array(id, key, payload, headers, dedup_key, (available_at - created_at) * 1000) AS answer
FROM "main"."outbox"
WHERE (topic = ?1->>0 OR instr(topic, (?1->>0) || '/') = 1)
    AND (?1->>1) IN (version, CASE WHEN version BETWEEN 2140010000 AND 2141169999 THEN version % 10000 END)
    AND state IN ('pending', 'processing')
ORDER BY rowid;

-- name: settle
-- Binds `[id, token]`.
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id = ?1->>0 AND fencing_token = ?1->>1 AND state = 'processing'
RETURNING id AS answer;

-- name: settle_and_keep
-- Binds `[id, token]`.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET fencing_token = NULL, state = 'delivered', unsettled = 0, leased_until = NULL,
    settled_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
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
-- Binds the same as `receive`. Returns `[0, fingerprint, result]`. Only MySQL uses the first element.
SELECT json_array(0, fingerprint, result) AS answer FROM "main"."outbox_inbox"
WHERE consumer = ?1->>0 AND message = ?1->>1;

-- name: keep_result
-- Binds `[consumer, message, result]`.
UPDATE "main"."outbox_inbox" SET result = ?1->>2 WHERE consumer = ?1->>0 AND message = ?1->>1
RETURNING 'kept' AS answer;

-- name: advance
-- Binds `[consumer, message, position, token]`. Returns a row if this position is beyond the stored one.
INSERT INTO "main"."outbox_inbox" (consumer, message, position) VALUES (?1->>0, ?1->>1, ?1->>2)
ON CONFLICT (consumer, message) DO UPDATE SET position = excluded.position, handled_at = excluded.handled_at
WHERE position < excluded.position
RETURNING 'newer' AS answer;

-- name: is_free
-- Always true, because SQLite has a single writer.
SELECT 'true' AS answer WHERE ?1 IS NOT NULL;

-- name: subscribers
-- Binds `[topic]`.
SELECT name AS answer FROM "main"."outbox_subscribers" WHERE topic = ?1->>0 ORDER BY name;

-- name: pause
-- Binds `[topic, reason]`.
INSERT INTO "main"."outbox_paused" (topic, reason) SELECT ?1->>0, ?1->>1 WHERE true
ON CONFLICT DO NOTHING RETURNING topic AS answer;

-- name: lock_pause
-- Binds `[topic]`.
SELECT json_array(reason) AS answer FROM "main"."outbox_paused" WHERE topic = ?1->>0;

-- name: change_pause
-- Binds `[topic, reason]`.
UPDATE "main"."outbox_paused" SET reason = ?1->>1 WHERE topic = ?1->>0 RETURNING topic AS answer;

-- name: end_pause
-- Binds `[topic]`.
DELETE FROM "main"."outbox_paused" WHERE topic = ?1->>0 RETURNING topic AS answer;

-- name: end_pauses
-- Binds `[reason]`.
DELETE FROM "main"."outbox_paused" WHERE reason = ?1->>0 RETURNING topic AS answer;

-- name: wait
-- Binds `[topic/until, reason, milliseconds]`.
INSERT INTO "main"."outbox_paused" (topic, reason, paused_at)
SELECT ?1->>0, ?1->>1, CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + (?1->>2) WHERE true
ON CONFLICT (topic) DO UPDATE SET reason = excluded.reason, paused_at = excluded.paused_at
WHERE paused_at < excluded.paused_at RETURNING topic AS answer;

-- name: subscribe
-- Binds `[[topic, name], ...]`.
INSERT INTO "main"."outbox_subscribers" (topic, name) SELECT value->>0, value->>1 FROM json_each(?1) WHERE true
ON CONFLICT DO NOTHING RETURNING name AS answer;

-- name: unsubscribe
-- Binds `[topic, name]`. A null name removes all subscribers of the topic.
DELETE FROM "main"."outbox_subscribers" WHERE topic = ?1->>0 AND name = ifnull(?1->>1, name) RETURNING name AS answer;

-- name: copy
-- Binds `[[id, id of the copy, topic of the copy, message id, 1 to keep the dedup key], ...]`.
INSERT INTO "main"."outbox" (id, topic, version, key, payload, headers, available_at, created_at, dedup_key)
SELECT asked.value->>1, asked.value->>2, o.version, o.key, o.payload,
    json_set(ifnull(o.headers, '{}'), '$."outbox-message-id"', asked.value->>3), o.available_at, o.created_at,
    iif(asked.value->>4, o.dedup_key, NULL)
FROM json_each(?1) AS asked
CROSS JOIN "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1" ON o.id = asked.value->>0
WHERE true
ORDER BY asked.key
ON CONFLICT DO NOTHING RETURNING id AS answer;

-- name: drop_repeated
-- Binds `[subscriber's topic, [id, ...]]`. A subscriber that still has a message with the same dedup key does not get another one.
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1->1)) AND EXISTS (
        SELECT 1 FROM "main"."outbox" AS last INDEXED BY "outbox_dedup"
        WHERE last.topic = ?1->>0 AND last.dedup_key = "main"."outbox".dedup_key)
RETURNING id AS answer;

-- name: move_to
-- Binds `[new topic, [id, ...]]`. A row loses its dedup key if the key is already taken in the new topic.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" SET topic = ?1->>0, dedup_key = CASE WHEN EXISTS (
        SELECT 1 FROM "main"."outbox" AS last INDEXED BY "outbox_dedup"
        WHERE last.topic = ?1->>0 AND last.dedup_key = "main"."outbox".dedup_key) THEN NULL ELSE dedup_key END
WHERE id IN (SELECT value FROM json_each(?1->1)) AND (state <> 'processing'
    OR leased_until <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER))
RETURNING id AS answer;

-- name: drop_waiting
-- Binds `[id, ...]`.
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1)) AND (state = 'pending' OR (state = 'processing'
    AND leased_until <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)))
RETURNING id AS answer;

-- name: published_as
-- Binds `[since, [id, ...], until]`, in milliseconds since 1970, where `until` may be null. For each row that was published in that
-- period, returns its id and the id of the original message.
SELECT json_array(id, ifnull(json_extract(headers, '$."outbox-message-id"'), id)) AS answer
FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1->1)) AND created_at BETWEEN ?1->>0 AND ifnull(?1->>2, 9e18);

-- name: last_ticks
-- Binds `[schedule, ...]`. Returns each name, the time up to which its ticks are processed (null for a new schedule), and the current
-- time, in milliseconds since 1970. The rows of all stored schedules follow.
SELECT json_array(asked.value, duty.held_until,
    CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)) AS answer
FROM json_each(?1) AS asked
LEFT JOIN "main"."outbox_duties" AS duty ON duty.name = asked.value
UNION ALL
SELECT json_array(name, held_until, CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER))
FROM "main"."outbox_duties" WHERE name LIKE '/schedule/%' OR name LIKE '/enabled/%';

-- name: first_ticks
-- Binds `[schedule, ...]`.
INSERT INTO "main"."outbox_duties" (name, holder, held_until)
SELECT value, '00000000-0000-0000-0000-000000000000',
    CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
FROM json_each(?1) WHERE true
ON CONFLICT DO NOTHING RETURNING name AS answer;

-- name: tick
-- Binds `[schedule, from, to]`. Returns a row if no other relay has advanced the schedule in the meantime.
UPDATE "main"."outbox_duties" SET held_until = ?1->>2 WHERE name = ?1->>0 AND held_until = ?1->>1 RETURNING name AS answer;
