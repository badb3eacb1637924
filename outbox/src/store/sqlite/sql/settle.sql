-- name: renew
-- Renews the rows of one claim, given as a JSON array of ids. Comparing each row with its own token would be slower.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET leased_until = {{now}} + ?3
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
-- A dedup key without a period is freed; see `Envelope::options`.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET fencing_token = NULL, state = 'delivered', unsettled = 0, leased_until = NULL, blocked_key = 0, settled_at = {{now}},
    dedup_key = iif(late_replacements IS NULL, dedup_key, NULL)
WHERE id IN (SELECT value FROM json_each(?1)) AND fencing_token = ?2 AND state = 'processing'
RETURNING id;

-- name: remember
-- Like `keep`, but removes the contents. The row stays in the unique indexes. It ages from the end of its window, so that purges pass
-- over no such rows. Plain SQL can write any window, so it is limited to 100 years.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET fencing_token = NULL, state = 'delivered', unsettled = 0, leased_until = NULL, blocked_key = 0,
    payload = 'null', headers = NULL, errors = '[]', sealed = 0,
    remembered_until = {{now}} + min(max(dedup_window_ms, 0), 3155760000000),
    settled_at = {{now}} + min(max(dedup_window_ms, 0), 3155760000000)
WHERE id IN (SELECT value FROM json_each(?1)) AND fencing_token = ?2 AND state = 'processing'
RETURNING id;

-- name: change
-- Applies one `RowChange` to the listed rows. ?3 to ?10 are its fields: `is_dead`, `is_postponed`, `attempts`, `unsettled`, `error`,
-- `due_in`, `blocked_key` and `retry_in`. ?11 is the blocked key's lane, ?12 the error without its detail, and ?13 its flag `hung`.
-- Looking up each row's own values in a JSON parameter would take quadratic time, and an UPDATE cannot fix the order of a join.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET fencing_token = NULL, state = iif(?3, 'dead', 'pending'), attempts = ifnull(?5, max(attempts - ?4, 0)), unsettled = ?6,
    leased_until = iif(?6 > 0, {{now}}, NULL), settled_at = iif(?3 OR ?4, {{now}}, settled_at),
    available_at = ifnull({{now}} + ?8, available_at), lane = ifnull(?11, lane), blocked_key = ifnull(?9, blocked_key),
    retry_at = iif(?3 OR ?9 IS NULL, retry_at, {{now}} + ?10),
    errors = CASE WHEN ?7 IS NULL THEN errors ELSE json_insert(CASE
        WHEN NOT ?4 THEN {{append_error(attempts, ?7)}}
        WHEN NOT {{ends_with_postponement(errors)}} THEN json_insert({{append_error(?5, ?7)}}, '$[#-1].postponed', json('true'))
        ELSE json_replace(errors, '$[#-1]', json_object('attempt', ?5, 'at', {{now}}, 'text', ?7, 'postponed', json('true'))) END,
        {{without_detail_path(?12)}}, ?12, iif(?13, '$[#-1].hung', '$[1000].hung'), json('true')) END
WHERE id IN (SELECT value FROM json_each(?1)) AND fencing_token = ?2 AND state = 'processing'
RETURNING id;
