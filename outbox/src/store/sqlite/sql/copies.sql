-- name: subscribers
SELECT topic, subscriber, since FROM "main"."outbox_subscribers"
WHERE topic = ?1 ORDER BY topic, subscriber;

-- name: keys
-- Describes the dedup keys of these messages, with a row for each earlier copy that holds the same key. The last column says whether that
-- copy is dead or past its period. Takes no locks.
SELECT o.id, o.late_replacements, o.message_id IS NULL, o.dedup_window_ms IS NOT NULL, o.follows, earlier.id, earlier.subscriber,
    earlier.state = 'dead' OR earlier.remembered_until <= {{now}}
FROM json_each(?1) AS asked
CROSS JOIN "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1" ON o.id = asked.value
LEFT JOIN "main"."outbox" AS earlier INDEXED BY "outbox_dedup_keys"
    ON earlier.topic = o.topic AND earlier.dedup_key = o.dedup_key AND earlier.subscriber <> '';

-- name: undelivered_copies
SELECT o.id, o.subscriber, o.message_id FROM json_each(?1) AS asked
CROSS JOIN "main"."outbox" AS o INDEXED BY "outbox_copies" ON o.message_id = asked.value
WHERE o.state <> 'delivered';

-- name: lock_superseded
-- Returns each copy's id, and that of the running copy: itself, or the one that it follows. The transaction has the file's write lock.
SELECT id, CASE WHEN state = 'processing' THEN id WHEN attempts = 0 AND unsettled > 0 THEN follows END
FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" WHERE id IN (SELECT value FROM json_each(?1));

-- name: follow
-- Binds `[[id of a new copy, id of a running copy], ...]`. See `followers.sql`.
UPDATE "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1"
SET follows = (SELECT value->>1 FROM json_each(?1) WHERE value->>0 = o.id), unsettled = 1, leased_until = {{now}}
WHERE o.id IN (SELECT value->>0 FROM json_each(?1)) AND o.state = 'pending' AND o.attempts = 0 AND o.lane = 0;

-- name: free_dedup_keys
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" SET dedup_key = NULL WHERE id IN (SELECT value FROM json_each(?1));

-- name: take_places
-- Binds `[[id of a new copy, id of the copy that it supersedes], ...]`. If the earlier copy still waits for its first attempt, the new one
-- gets its due time. Otherwise a key that is replaced often would never reach the front of a backlog. The expiry stays at the same moment.
UPDATE "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1"
SET available_at = place.at, expires_from = iif(o.expires_after_ms IS NULL, NULL, place.at),
    expires_after_ms = o.expires_after_ms + o.expires_from - place.at
FROM (SELECT asked.value->>0 AS copy, earlier.available_at AS at FROM json_each(?1) AS asked
    CROSS JOIN "main"."outbox" AS earlier INDEXED BY "sqlite_autoindex_outbox_1" ON earlier.id = asked.value->>1
    WHERE earlier.state = 'pending' AND earlier.attempts = 0 AND earlier.lane = 0 LIMIT -1) AS place
WHERE o.id IN (SELECT value->>0 FROM json_each(?1)) AND o.id = place.copy AND place.at < o.available_at;

-- name: drop_superseded
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1)) AND state = 'pending' AND lane = 0;

-- name: expire_superseded
-- A relay deletes an expired row instead of attempting it.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" SET expires_after_ms = 0, on_expiry = 'delete'
WHERE id IN (SELECT value FROM json_each(?1)) AND state <> 'delivered';

-- name: copy
-- Binds `copies` and `subscribers_as_of`, and then `[[id of the original, id of the copy, subscriber, 1 if it gets the key], ...]`.
-- The last parameter is false if the copies are due now, because the original's due time may be another subscriber's backoff.
-- A replay has no `copies`. A copy is skipped if its subscriber still has its id.
INSERT INTO "main"."outbox" (id, subscriber, topic, lane, version, sealed, share, seq, key, payload, headers, available_at,
    created_at, expires_from, expires_after_ms, on_expiry, message_id, copies, subscribers_as_of, dedup_key, late_replacements,
    dedup_window_ms, source, source_id)
SELECT asked.value->>1, asked.value->>2, o.topic, o.lane, o.version, o.sealed, o.share, ifnull(o.seq, o.rowid), o.key, o.payload,
    o.headers, iif(?4, o.available_at, {{now}}),
    o.created_at, o.expires_from, o.expires_after_ms, o.on_expiry, coalesce(o.message_id, o.id), ?1,
    ?2, CASE WHEN asked.value->>3 THEN o.dedup_key END, CASE WHEN asked.value->>3 THEN o.late_replacements END,
    CASE WHEN asked.value->>3 THEN o.dedup_window_ms END, o.source, o.source_id
FROM json_each(?3) AS asked
CROSS JOIN "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1" ON o.id = asked.value->>0
WHERE o.erased_at IS NULL AND o.remembered_until IS NULL
ON CONFLICT DO NOTHING;

-- name: to_stub
-- Like `remember` in `settle.sql`. A key from `replace` has no period, but `forget` in `purge.sql` leaves its stub while copies remain.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET state = 'delivered', copies = ?2, unsettled = 0, fencing_token = NULL, leased_until = NULL, retry_at = NULL,
    lane = 0, blocked_key = 0, share = 0, payload = 'null', headers = NULL, errors = '[]', sealed = 0,
    remembered_until = {{now}} + min(max(ifnull(dedup_window_ms, 0), 0), 3155760000000),
    settled_at = {{now}} + min(max(ifnull(dedup_window_ms, 0), 0), 3155760000000)
WHERE id IN (SELECT value FROM json_each(?1)) AND state = 'pending' AND subscriber = '';

-- name: to_unnamed
UPDATE "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1"
SET subscriber = '(unnamed)', blocked_key = 0, retry_at = NULL, unsettled = 0, leased_until = NULL, fencing_token = NULL,
    message_id = coalesce(o.message_id, o.id), copies = ?2, subscribers_as_of = ?3
WHERE o.id IN (SELECT value FROM json_each(?1)) AND o.state = 'pending' AND o.subscriber = '';

-- name: delete
DELETE FROM "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1"
WHERE o.id IN (SELECT value FROM json_each(?1)) AND o.state = 'pending' AND o.subscriber = '';

-- name: block
-- Moves rows to the queue of their blocked key.
UPDATE "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1" SET lane = ?2, blocked_key = ?3
WHERE o.id IN (SELECT value FROM json_each(?1)) AND o.state = 'pending' AND o.subscriber = '';
