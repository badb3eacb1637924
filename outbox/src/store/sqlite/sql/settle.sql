-- name: renew
-- Renews the rows of one claim, given as a JSON array of ids. Comparing each row with its own token would be slower.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET leased_until = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + ?3
WHERE id IN (SELECT value FROM json_each(?1)) AND fencing_token = ?2 AND state = 'processing'
RETURNING id;

-- name: kept
SELECT id, fencing_token FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1)) AND state = 'processing';

-- name: delete
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1)) AND fencing_token = ?2 AND state = 'processing'
RETURNING id;

-- name: delete_all
-- Like `delete`, but without RETURNING, whose rows pass one at a time from SQLite's thread to the relay's.
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1)) AND fencing_token = ?2 AND state = 'processing';

-- name: keep
-- A delivered row blocks nothing, so it leaves its key's queue.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET fencing_token = NULL, state = 'delivered', unsettled = 0, leased_until = NULL, blocked_key = 0,
    settled_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
WHERE id IN (SELECT value FROM json_each(?1)) AND fencing_token = ?2 AND state = 'processing'
RETURNING id;

-- name: remember
-- Like `keep`, but removes the contents. The row stays in the unique indexes. It ages from the end of its window, so that purges pass
-- over no such rows. Plain SQL can write any window, so it is limited to 100 years.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET fencing_token = NULL, state = 'delivered', unsettled = 0, leased_until = NULL, blocked_key = 0,
    payload = 'null', headers = NULL, errors = '[]', sealed = 0,
    remembered_until = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + min(max(dedup_window_ms, 0), 3155760000000),
    settled_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + min(max(dedup_window_ms, 0), 3155760000000)
WHERE id IN (SELECT value FROM json_each(?1)) AND fencing_token = ?2 AND state = 'processing'
RETURNING id;

-- name: retry
-- Binds two JSON objects keyed by id: the error texts and the delays.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET fencing_token = NULL, state = 'pending', unsettled = 0, leased_until = NULL,
    available_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
        + json_extract(?3, '$."' || id || '"'), errors = json_insert(
        CASE WHEN json_array_length(errors) >= 10 THEN json_remove(errors, '$[0]') ELSE errors END,
        '$[#]', json_object('attempt', attempts, 'at',
            CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), 'text',
            json_extract(?1, '$."' || id || '"')))
WHERE id IN (SELECT key FROM json_each(?1)) AND fencing_token = ?2 AND state = 'processing'
RETURNING id;

-- name: dead
-- Binds a JSON object of error texts, keyed by id.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET fencing_token = NULL, state = 'dead', unsettled = 0, leased_until = NULL,
    settled_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), errors = json_insert(
        CASE WHEN json_array_length(errors) >= 10 THEN json_remove(errors, '$[0]') ELSE errors END,
        '$[#]', json_object('attempt', attempts, 'at',
            CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), 'text',
            json_extract(?1, '$."' || id || '"')))
WHERE id IN (SELECT key FROM json_each(?1)) AND fencing_token = ?2 AND state = 'processing'
RETURNING id;

-- name: postpone
-- Binds a JSON object of delays, keyed by id. Undoes the attempt that the claim counted. `settled_at` is then the only sign, for
-- `replace`, that the message has been tried.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET fencing_token = NULL, state = 'pending', attempts = max(attempts - 1, 0), unsettled = 0, leased_until = NULL,
    settled_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER),
    available_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
        + json_extract(?1, '$."' || id || '"')
WHERE id IN (SELECT key FROM json_each(?1)) AND fencing_token = ?2 AND state = 'processing'
RETURNING id;

-- name: release
-- Binds two JSON objects keyed by id: `attempts` and `unsettled`. A row that was already unsettled before this claim gets an expired
-- lease, so that it is reclaimed.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET fencing_token = NULL, state = 'pending', attempts = json_extract(?1, '$."' || id || '"'),
    unsettled = json_extract(?3, '$."' || id || '"'),
    leased_until = CASE WHEN json_extract(?3, '$."' || id || '"') > 0
        THEN CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) END
WHERE id IN (SELECT key FROM json_each(?1)) AND fencing_token = ?2 AND state = 'processing'
RETURNING id;

-- name: held_up
-- Moves a failed message to its key's queue, keeping its position.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET lane = ?4, blocked_key = ?5, state = 'pending', unsettled = 0, fencing_token = NULL, leased_until = NULL,
    retry_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + ?6, errors = json_insert(
        CASE WHEN json_array_length(errors) >= 10 THEN json_remove(errors, '$[0]') ELSE errors END,
        '$[#]', json_object('attempt', attempts, 'at',
            CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), 'text',
            ?3))
WHERE id = ?1 AND fencing_token = ?2 AND state = 'processing'
RETURNING id;

-- name: dead_in_line
-- ?4 and ?5 are NULL if the dead letter does not block its key.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET lane = ifnull(?4, lane), blocked_key = ifnull(?5, 0), state = 'dead', unsettled = 0, fencing_token = NULL, leased_until = NULL,
    settled_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), errors = json_insert(
        CASE WHEN json_array_length(errors) >= 10 THEN json_remove(errors, '$[0]') ELSE errors END,
        '$[#]', json_object('attempt', attempts, 'at',
            CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), 'text',
            ?3))
WHERE id = ?1 AND fencing_token = ?2 AND state = 'processing'
RETURNING id;

-- name: behind
-- Undoes the claim, and moves the message to its key's queue. The delay is NULL unless the message itself blocks the key.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET lane = ?4, blocked_key = ?5, state = 'pending', attempts = ?3, unsettled = 0, fencing_token = NULL, leased_until = NULL,
    retry_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + ?6
WHERE id = ?1 AND fencing_token = ?2 AND state = 'processing'
RETURNING id;
