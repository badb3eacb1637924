-- name: renew
-- The rows of one claim, as a JSON array of ids: to compare each row with a token of its own takes twice as long.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET leased_until = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + ?3
WHERE id IN (SELECT value FROM json_each(?1)) AND token = ?2 AND state = 'processing'
RETURNING id;

-- name: kept
SELECT id, token FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1)) AND state = 'processing';

-- name: delete
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1)) AND token = ?2 AND state = 'processing'
RETURNING id;

-- name: delete_all
-- The same without RETURNING, whose rows pass one by one from SQLite's thread to the relay's.
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1)) AND token = ?2 AND state = 'processing';

-- name: keep
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET token = NULL, state = 'delivered', unsettled = 0, leased_until = NULL,
    settled_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
WHERE id IN (SELECT value FROM json_each(?1)) AND token = ?2 AND state = 'processing'
RETURNING id;

-- name: retry
-- Binds the texts and the delays by id.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET token = NULL, state = 'pending', unsettled = 0, leased_until = NULL,
    available_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
        + json_extract(?3, '$."' || id || '"'), errors = json_insert(
        CASE WHEN json_array_length(errors) >= 10 THEN json_remove(errors, '$[0]') ELSE errors END,
        '$[#]', json_object('attempt', attempts, 'at',
            CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), 'text',
            json_extract(?1, '$."' || id || '"')))
WHERE id IN (SELECT key FROM json_each(?1)) AND token = ?2 AND state = 'processing'
RETURNING id;

-- name: dead
-- Binds the texts by id.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET token = NULL, state = 'dead', unsettled = 0, leased_until = NULL,
    settled_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), errors = json_insert(
        CASE WHEN json_array_length(errors) >= 10 THEN json_remove(errors, '$[0]') ELSE errors END,
        '$[#]', json_object('attempt', attempts, 'at',
            CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), 'text',
            json_extract(?1, '$."' || id || '"')))
WHERE id IN (SELECT key FROM json_each(?1)) AND token = ?2 AND state = 'processing'
RETURNING id;

-- name: postpone
-- Binds the delays by id. Its claim has counted an attempt. Only `settled_at` still tells a replacement that the message was tried.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET token = NULL, state = 'pending', attempts = max(attempts - 1, 0), unsettled = 0, leased_until = NULL,
    settled_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER),
    available_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
        + json_extract(?1, '$."' || id || '"')
WHERE id IN (SELECT key FROM json_each(?1)) AND token = ?2 AND state = 'processing'
RETURNING id;

-- name: release
-- Binds `attempts` and `unsettled` by id. A row that had been left unsettled before goes back to whoever reclaims
-- expired leases.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET token = NULL, state = 'pending', attempts = json_extract(?1, '$."' || id || '"'),
    unsettled = json_extract(?3, '$."' || id || '"'),
    leased_until = CASE WHEN json_extract(?3, '$."' || id || '"') > 0
        THEN CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) END
WHERE id IN (SELECT key FROM json_each(?1)) AND token = ?2 AND state = 'processing'
RETURNING id;

-- name: held_up
-- Into the line of its key, at its old place. What stands first there says when it is tried again.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET topic = ?4, state = 'pending', unsettled = 0, token = NULL,
    leased_until = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + ?5, errors = json_insert(
        CASE WHEN json_array_length(errors) >= 10 THEN json_remove(errors, '$[0]') ELSE errors END,
        '$[#]', json_object('attempt', attempts, 'at',
            CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), 'text',
            ?3))
WHERE id = ?1 AND token = ?2 AND state = 'processing'
RETURNING id;

-- name: dead_in_line
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET topic = ?4, state = 'dead', unsettled = 0, token = NULL, leased_until = NULL,
    settled_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), errors = json_insert(
        CASE WHEN json_array_length(errors) >= 10 THEN json_remove(errors, '$[0]') ELSE errors END,
        '$[#]', json_object('attempt', attempts, 'at',
            CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), 'text',
            ?3))
WHERE id = ?1 AND token = ?2 AND state = 'processing'
RETURNING id;

-- name: behind
-- As if it had not been claimed, but in the line of its key.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET topic = ?4, state = 'pending', attempts = ?3, unsettled = 0, token = NULL, leased_until = NULL
WHERE id = ?1 AND token = ?2 AND state = 'processing'
RETURNING id;
